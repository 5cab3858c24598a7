"""A failed start can name the processes that use its folder."""

import subprocess
import sys

import pytest

from tooling.processes.holders import holders_of

WAYS = {
    "has a file open": ("file = open('log', 'w')", True),
    "works there and listens": ("import socket; server = socket.create_server(('127.0.0.1', 0))", True),
    "only works there, as a shell does": ("pass", False),
}


@pytest.mark.processes
@pytest.mark.parametrize("way", WAYS)
def test_a_process_is_named_if_it_uses_the_folder(tmp_path, way):
    code, is_named = WAYS[way]
    command = [sys.executable, "-c", f"{code}; print(flush=True); import sys; sys.stdin.read()"]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        assert list(holders_of(tmp_path)) == [process.pid] * is_named
