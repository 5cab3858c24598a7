"""`mini simulate`: one command for each testbed in testbeds/."""

from typing import Any

import click

from cli.words import Group
from testbeds import simulate_redis
from testbeds.simulate_idempotency import idempotency
from testbeds.simulate_kafka import kafka
from testbeds.simulate_kv import kv
from testbeds.simulate_lb import lb
from testbeds.simulate_rabbit import rabbit
from testbeds.simulate_raft import raft
from testbeds.simulate_ratelimit import ratelimit
from testbeds.simulate_redis import redis


@click.group(cls=Group, commands=[redis, raft, kafka, rabbit, kv, lb, ratelimit, idempotency])
def simulate() -> None:
    """Run a server in the simulator, with virtual time, crashes and power failures."""


def __getattr__(name: str) -> Any:
    """Return a name of the Redis testbed, which programs may import from this module too."""
    return getattr(simulate_redis, name)
