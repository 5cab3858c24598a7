"""RabbitMQ's own Java client: the stories of RabbitClients.java."""

import subprocess
from pathlib import Path

from tests.clients.programs import TIMEOUT_S
from tooling.processes.rabbit import mini_rabbit

HERE = Path(__file__).parent
STORIES = ["topics", "rpc", "errors", "transactions"]


def test_the_java_client_of_rabbitmq():
    with mini_rabbit() as peer:
        url = f"amqp://guest:guest@127.0.0.1:{peer.port}"
        command = ["java", "-cp", f"{HERE}/amqp-client/jars/*", str(HERE / "RabbitClients.java"), url, *STORIES]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert (ended.stdout.split(), ended.stderr) == (STORIES, "")
