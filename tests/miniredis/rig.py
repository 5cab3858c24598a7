"""A real server's start, and its answers to inline commands."""

import socket
import subprocess
from pathlib import Path

from tooling.processes.child import free_port, our_program

ROOT = Path(__file__).parents[2]


def started(*arguments: str) -> tuple[int, str]:
    """(exit code, all that was printed) of a start that fails."""
    command = our_program("cli.main", "redis", "start", "--port", str(free_port()), *arguments)
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=30)
    return done.returncode, done.stdout + done.stderr


def said(port, *lines):
    """What a server on `port` answers to inline commands, to the end: the last of `lines` closes the connection."""
    with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
        connection.sendall(b"".join(line.encode() + b"\r\n" for line in lines))
        pieces = []
        while piece := connection.recv(65536):
            pieces.append(piece)
        return b"".join(pieces)
