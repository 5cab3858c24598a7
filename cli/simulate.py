"""`mini simulate`: one command for each folder in lab/faults/."""

from typing import Any

import click

from cli.words import Group
from lab.faults.idempotency.simulated import idempotency
from lab.faults.kafka.simulated import kafka
from lab.faults.kv.simulated import kv
from lab.faults.lb.simulated import lb
from lab.faults.rabbit.simulated import rabbit
from lab.faults.raft.simulated import raft
from lab.faults.ratelimit.simulated import ratelimit
from lab.faults.redis import simulated as simulate_redis
from lab.faults.redis.simulated import redis


@click.group(cls=Group, commands=[redis, raft, kafka, rabbit, kv, lb, ratelimit, idempotency])
def simulate() -> None:
    """Run a server in the simulator, with virtual time, crashes and power failures."""


def __getattr__(name: str) -> Any:
    """Return a name of the Redis testbed, which programs may import from this module too."""
    return getattr(simulate_redis, name)
