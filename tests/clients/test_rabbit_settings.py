"""minirabbit knows each setting that the schemas of the installed RabbitMQ 4 and of its plugins declare."""

import re

from minirabbit.settings.options import OPTIONS
from tooling.processes.rabbit import RABBITMQ_4

SCHEMAS = "lib/rabbitmq/plugins/*/priv/schema/*.schema"
"""This leaves out cuttlefish's schema for Erlang's VM.  RabbitMQ itself refuses its `nodename` and `distributed_cookie`."""
MAPPING = re.compile(r'^\s*\{\s*mapping\s*,\s*"([^"]+)"', re.MULTILINE)
"""The beginning of a setting's declaration.  In its name, `$word` stands for any word."""


def test_every_setting_in_the_schemas_of_rabbitmq_is_known():
    schemas = RABBITMQ_4.parents[1].glob(SCHEMAS)
    names = {name for schema in schemas for name in MAPPING.findall(schema.read_text())}
    assert len(names) > 800, "the schemas have moved, or have another syntax"
    assert sorted(name for name in names if OPTIONS.find(name.replace("$", "")) is None) == []
