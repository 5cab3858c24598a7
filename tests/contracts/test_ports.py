"""Some servers derive a second port from the one that the user gives.  If it is taken, the refusal says what it is for."""

import socket
import subprocess

import pytest

from tooling.processes.child import PORT_TAKEN, environment, free_port, our_program

pytestmark = pytest.mark.processes

COMMANDS = {
    "metrics": "rabbit start --port 0 --management-port 0 --prometheus.tcp.port {taken} --dir {folder}",
    "cluster bus": "redis start --port {free} --cluster-enabled yes --cluster-port {taken} --dir {folder}",
    "controller": (
        "kafka start --override log.dirs={folder} --override controller.quorum.voters=1@127.0.0.1:{taken} "
        "--override listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{taken}"
    ),
}
"""The commands give both ports, because another test may have the port at a fixed distance from ours."""


@pytest.mark.parametrize("purpose", COMMANDS)
def test_the_refusal_names_the_purpose_of_a_taken_port(purpose, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as other:
        _, taken = other.getsockname()
        words = COMMANDS[purpose].format(taken=taken, free=free_port(), folder=tmp_path).split()
        command = our_program("cli.main", *words)
        ended = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=60)
    assert ended.returncode == PORT_TAKEN
    assert f"127.0.0.1:{taken} ({purpose}) is taken" in ended.stdout + ended.stderr
