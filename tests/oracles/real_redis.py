"""Debian's redis-server as a child process, and a client that returns raw replies.

The package `redis-tools` is enough.  Its redis-check-rdb is the same program, and acts as the server when it is called
by the name redis-server.
"""

import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from tooling.processes.child import free_port

REDIS_7_4 = Path(sys.prefix) / "redis-7.4" / "bin" / "redis-server"
"""Where `make real-redis` puts conda-forge's redis-server 7.4."""
REDIS_8 = Path(sys.prefix) / "redis-8" / "bin" / "redis-server"
"""Where `make real-redis-8` puts 8.8."""


class NoRealRedis(RuntimeError):
    """Neither redis-server nor redis-tools is installed; `make peers` installs the latter."""


def binary(folder: Path) -> Path:
    """Return the path of redis-server.  If only redis-tools is installed, create a link of that name in `folder`."""
    if found := shutil.which("redis-server"):
        return Path(found)
    if found := shutil.which("redis-check-rdb"):
        link = folder / "redis-server"
        if not link.exists():
            link.symlink_to(found)
        return link
    raise NoRealRedis(NoRealRedis.__doc__)


@contextmanager
def real_redis(*options: str, folder: Path | None = None, program: Path | None = None) -> Iterator[RawClient]:
    """Run redis-server (default: Debian's) in `folder` (default: a temporary one), and yield a connected client.

    `client.port` and `client.process` allow another connection or a signal.  The server is ended by its pid.
    """
    with tempfile.TemporaryDirectory() as own:
        home = folder or Path(own)
        for _ in range(5):
            port = free_port()
            arguments = ["--port", str(port), "--dir", str(home), "--bind", "127.0.0.1", "--save", "", *options]
            process = subprocess.Popen([program or binary(Path(own)), *arguments], stdout=subprocess.PIPE, text=True)
            if (client := _connected(process, port)) is not None:
                break
            _end(process)
        else:
            raise RuntimeError("redis-server does not come up")
        client.process = process
        try:
            yield client
        finally:
            client.close()
            _end(process)


def _end(process: subprocess.Popen[str]) -> None:
    process.terminate()
    try:
        process.wait(10)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
    assert process.stdout is not None
    process.stdout.close()


def _connected(process: subprocess.Popen[str], port: int) -> RawClient | None:
    """Return a client as soon as PING is answered, or None if the process ends first because its port is taken."""
    deadline = time.monotonic() + 20
    while process.poll() is None and time.monotonic() < deadline:
        client = None
        with suppress(OSError):  # not there yet, or ending while it answered
            client = RawClient(port)
            if client.call(b"PING") == b"+PONG\r\n":
                return client
        if client is not None:
            client.close()
        time.sleep(0.01)
    return None


class RawClient:
    """Sends a request, returns the reply's bytes as they came."""

    process: subprocess.Popen[str]
    pushes = False  # whether `call` returns the pushes that come before a reply together with it

    def __init__(self, port: int) -> None:
        self.port = port
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=20)
        self.file = self.socket.makefile("rb")

    def call(self, *words: bytes) -> bytes:
        self.send(words)
        return read_through_pushes(self.file) if self.pushes else self.reply()

    def send(self, words: Sequence[bytes]) -> None:
        self.socket.sendall(request(words))

    def reply(self) -> bytes:
        """One whole reply, nested ones included."""
        return read_value(self.file)

    def close(self) -> None:
        self.file.close()
        self.socket.close()


def read_value(file: BinaryIO) -> bytes:
    line = file.readline()
    if not line:
        raise ConnectionError("the server closed the connection")
    kind, rest = line[:1], line[1:-2]
    if kind in b"$=" and rest != b"-1":
        return line + file.read(int(rest) + 2)
    if kind in b"*~>" and rest != b"-1":
        return line + b"".join(read_value(file) for _ in range(int(rest)))
    if kind in b"%|":
        whole = line + b"".join(read_value(file) for _ in range(2 * int(rest)))
        return whole + read_value(file) if kind == b"|" else whole
    return line


def read_through_pushes(file: BinaryIO) -> bytes:
    """Return the next reply, and the pushes before it."""
    values = [read_value(file)]
    while values[-1].startswith(b">"):
        values.append(read_value(file))
    return b"".join(values)


def request(words: Sequence[bytes]) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
