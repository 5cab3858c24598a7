"""`mini redis sentinel` as a process: its file, and its port."""

import socket
import stat
import subprocess

import pytest

from tests.contracts.access_control.ports import Port, from_a_page
from tests.waiting import until
from tooling.processes.child import free_port, our_program
from tooling.processes.peer import running
from tooling.processes.redis import redis_answers

SENTINEL = our_program("cli.main", "redis", "sentinel")


@pytest.mark.processes
def test_a_sentinel_does_not_start_without_a_file():
    ended = subprocess.run([*SENTINEL, "--port", str(free_port())], capture_output=True, text=True, timeout=60)
    assert ended.returncode == 1 and "keeps its state in its file" in ended.stdout


@pytest.mark.processes
def test_the_file_is_private_and_the_port_keeps_web_pages_out():
    def command(port, folder):
        (folder / "sentinel.conf").write_text("sentinel sentinel-pass secret\n")
        return [*SENTINEL, str(folder / "sentinel.conf"), "--port", str(port)]

    with running("sentinel", command, redis_answers) as peer:
        assert stat.S_IMODE((peer.directory / "sentinel.conf").stat().st_mode) == 0o600
        Port(peer.port, has_tls=False).exchange(from_a_page("POST", "/", body=b"SHUTDOWN\r\n"))
        assert redis_answers(peer.port)
        with socket.create_connection(("127.0.0.1", peer.port), 60) as connection:
            connection.sendall(b"SHUTDOWN\r\n")
            assert connection.recv(100) == b""
        until(lambda: peer.child.exit_code == 0)
