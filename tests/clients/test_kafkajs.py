"""kafkajs from npm: the stories of kafkajs/clients.js."""

import subprocess
from pathlib import Path

import pytest

from tests.clients.programs import TIMEOUT_S
from tooling.processes.kafka import Kafka

PROGRAM = str(Path(__file__).parent / "kafkajs" / "clients.js")
STORIES = ["produce-none", "produce-gzip", "produce-snappy", "idempotent", "group", "admin", "transactions"]
# kafkajs 2.2.4 sets a negative timer whenever it is not throttled, also with Apache Kafka.  Node.js warns about that.
WITHOUT_TIMER_WARNING = "--disable-warning=TimeoutNegativeWarning"


@pytest.mark.parametrize(("brokers", "copies"), [("kafka", "1"), ("three", "3")])
def test_kafkajs(request: pytest.FixtureRequest, node: str, brokers: str, copies: str):
    kafka: Kafka = request.getfixturevalue(brokers)
    command = [node, WITHOUT_TIMER_WARNING, PROGRAM, kafka.bootstrap, copies, *STORIES]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert (ended.stdout.split(), ended.stderr) == (STORIES, "")
