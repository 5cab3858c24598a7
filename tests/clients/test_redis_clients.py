"""node-redis and BullMQ from npm: the stories of redis/clients.js."""

import subprocess
from pathlib import Path

import pytest

from tests.clients.programs import TIMEOUT_S
from tooling.processes.redis import mini_redis

PROGRAM = str(Path(__file__).parent / "redis" / "clients.js")
STORIES = ["node-redis-streams", "node-redis-functions-and-users", "node-redis-cache",
           "bullmq-priorities-delays-and-retries", "bullmq-flows-and-schedulers"]  # fmt: skip


@pytest.mark.parametrize("story", STORIES)
def test_a_client_for_node_works(story: str):
    with mini_redis() as peer:
        ended = subprocess.run(
            ["node", PROGRAM, str(peer.port), story], capture_output=True, text=True, timeout=TIMEOUT_S
        )
    assert (ended.stdout, ended.stderr) == (story, "")
