"""amqplib from npm, the client of RabbitMQ's tutorials for Node.js: the stories of amqplib/clients.js."""

import subprocess
from pathlib import Path

from tests.clients.programs import TIMEOUT_S
from tooling.processes.rabbit import mini_rabbit

PROGRAM = str(Path(__file__).parent / "amqplib" / "clients.js")
STORIES = ["work", "confirms", "errors"]


def test_amqplib(node: str):
    with mini_rabbit() as peer:
        command = [node, PROGRAM, f"amqp://guest:guest@127.0.0.1:{peer.port}", *STORIES]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert (ended.stdout.split(), ended.stderr) == (STORIES, "")
