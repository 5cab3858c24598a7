"""Redis servers as child processes, each on a free port and in a temporary folder.

    with redis_server("--appendonly", "yes") as peer:
        redis_benchmark(peer.port)

Debian's redis-tools is enough, and it installs no service.  Its `redis-check-rdb` is the same binary as `redis-server`,
and acts as the server if it is called through a link of that name.

    redis_server   the original                       fakeredis_server   fakeredis' TcpFakeServer, a thread per client
    mini_redis     ours, `mini redis start`           floor_server       lab/bench/redis/floor.py
"""

import atexit
import os
import shutil
import socket
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from lab.processes.child import PORT_TAKEN, ROOT, Child, ChildError, free_port, our_program

ATTEMPTS = 5  # another program can take a free port before the child binds it


class PeerMissing(Exception):
    """A program that is not installed; the text says how to get it."""


def how_to_get(target: str, command: str) -> str:
    """Return advice for a missing program: a target of make in a checkout, and `command` where mini is installed."""
    return f"`make {target}` installs it" if (ROOT / "Makefile").exists() else f"get it with: {command}"


@dataclass(frozen=True)
class Peer:
    """A running server: where it listens, what it is, where its files lie."""

    port: int
    child: Child
    directory: Path

    def restart(self) -> None:
        """Start the same program on the same port and files; returns when it answers."""
        self.child.start()
        self.child.wait_ready(lambda: redis_answers(self.port))


def redis_answers(port: int, host: str = "127.0.0.1", patience_s: float = 0.5) -> bool:
    """Return whether a Redis on that port is ready for commands.  One that is still loading is not."""
    try:
        with socket.create_connection((host, port), timeout=patience_s) as connection:
            connection.sendall(b"*1\r\n$4\r\nPING\r\n")
            return connection.recv(64).startswith((b"+PONG", b"-NOAUTH"))
    except OSError:
        return False


def redis_server_binary() -> str:
    """Return the path of redis-server, or of a temporary link of that name.  Raises PeerMissing."""
    if found := shutil.which("redis-server"):
        return found
    if twin := shutil.which("redis-check-rdb"):
        folder = Path(tempfile.mkdtemp(prefix="mini-peers-"))
        atexit.register(shutil.rmtree, folder, ignore_errors=True)
        link = folder / "redis-server"
        link.symlink_to(os.path.realpath(twin))
        return str(link)
    raise PeerMissing(f"redis-server is not here; {how_to_get('peers', 'apt-get install redis-tools')}")


def tool(name: str) -> str:
    """Return the path of a program such as redis-cli.  Raises PeerMissing."""
    if found := shutil.which(name):
        return found
    raise PeerMissing(f"{name} is not here; {how_to_get('peers', 'apt-get install redis-tools')}")


def mini_redis_command(*directives: str) -> list[str]:
    """Return the command that runs miniredis with these directives."""
    return our_program("cli.main", "redis", "start", *directives)


@contextmanager
def running(
    name: str,
    command: Callable[[int, Path], Sequence[str]],
    answers: Callable[[int], bool] = redis_answers,
    deadline_s: float = 20.0,
) -> Iterator[Peer]:
    """Run `command(port, directory)` for the length of a block, which begins when the child answers."""
    with tempfile.TemporaryDirectory(prefix=f"mini-{name}-") as folder:
        directory = Path(folder)
        peer = started(name, command, answers, directory, deadline_s)
        try:
            yield peer
        finally:
            peer.child.stop()


def started(
    name: str,
    command: Callable[[int, Path], Sequence[str]],
    answers: Callable[[int], bool],
    directory: Path,
    deadline_s: float,
) -> Peer:
    """Start a child on a free port, and wait until it answers.  If the port was taken first, try another."""
    for attempt in range(1, ATTEMPTS + 1):
        port = free_port()
        child = Child(name, command(port, directory), directory / f"{name}.log")
        child.start()
        try:
            child.wait_ready(lambda port=port: answers(port), deadline_s)  # type: ignore[misc]
            return Peer(port, child, directory)
        except ChildError:
            lost_the_port = child.exit_code == PORT_TAKEN or "Address already in use" in child.last_lines()
            child.stop()
            if not lost_the_port or attempt == ATTEMPTS:
                raise
        except BaseException:
            child.kill()
            raise
    raise AssertionError("unreachable")


@contextmanager
def redis_server(*directives: str, save: str = "") -> Iterator[Peer]:
    """Run Debian's redis-server.  It saves snapshots only if `save` names save points."""
    binary = redis_server_binary()

    def command(port: int, directory: Path) -> list[str]:
        return [binary, "--port", str(port), "--dir", str(directory), "--save", save, *directives]

    with running("redis-server", command) as peer:
        yield peer


@contextmanager
def mini_redis(*directives: str, save: str = "") -> Iterator[Peer]:
    """Run miniredis.  It saves snapshots only if `save` names save points."""

    def command(port: int, directory: Path) -> list[str]:
        return mini_redis_command("--port", str(port), "--dir", str(directory), "--save", save, *directives)

    with running("mini-redis", command) as peer:
        yield peer


@contextmanager
def fakeredis_server() -> Iterator[Peer]:
    """Run fakeredis behind a real socket."""
    program = (
        "import sys; from fakeredis import TcpFakeServer; "
        "TcpFakeServer(('127.0.0.1', int(sys.argv[1])), server_type='redis').serve_forever()"
    )
    with running("fakeredis", lambda port, _: [sys.executable, "-P", "-c", program, str(port)]) as peer:
        yield peer


@contextmanager
def floor_server() -> Iterator[Peer]:
    """Run the floor of the Redis benchmark."""
    with running("floor", lambda port, _: our_program("lab.bench.redis.floor", str(port))) as peer:
        yield peer


def redis_command(port: int, directory: Path) -> list[str]:
    """Return the command of miniredis in `mini up`, with an append-only file that is synced every second."""
    durability = ("--appendonly", "yes", "--appendfsync", "everysec")
    return mini_redis_command("--port", str(port), "--dir", str(directory), *durability)
