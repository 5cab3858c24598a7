"""Any server as a child process for the length of a block, on a free port and in a temporary folder."""

import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tooling.processes.child import PORT_TAKEN, ROOT, Child, ChildError, free_port, kept_for_a_server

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
    answers: Callable[[int], bool]  # port -> whether the server is ready for clients

    def restart(self) -> None:
        """Start the same program on the same port and files; returns when it answers."""
        self.child.start()
        self.child.wait_ready(lambda: self.answers(self.port))


@contextmanager
def running(
    name: str,
    command: Callable[[int, Path], Sequence[str]],
    answers: Callable[[int], bool],
    deadline_s: float = 20.0,
) -> Iterator[Peer]:
    """Run `command(port, directory)` for the length of a block, which begins when the child answers."""

    def on_a_kept_port(port: int, directory: Path) -> Sequence[str]:
        kept.enter_context(kept_for_a_server([port]))  # the child may be restarted after `free_port` has ended its hold
        return command(port, directory)

    with tempfile.TemporaryDirectory(prefix=f"mini-{name}-") as folder, ExitStack() as kept:
        peer = started(name, on_a_kept_port, answers, Path(folder), deadline_s)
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
            child.wait_ready(partial(answers, port), deadline_s)
            if not _has_port(child, port):  # another server may have taken it, and then the child will soon exit
                with suppress(ChildError):
                    child.wait_ready(partial(_has_port, child, port), deadline_s)
                child.wait_ready(partial(answers, port), deadline_s)
            return Peer(port, child, directory, answers)
        except ChildError:
            lost_the_port = child.exit_code == PORT_TAKEN or "Address already in use" in child.last_lines()
            child.stop()
            if not lost_the_port or attempt == ATTEMPTS:
                raise
        except BaseException:
            child.kill()
            raise
    raise AssertionError("unreachable")


def _has_port(child: Child, port: int) -> bool:
    """Return whether the child or one of its descendants is seen to have a socket on this port."""
    import psutil

    with suppress(psutil.Error):
        if pid := child.pid:
            family = [parent := psutil.Process(pid), *parent.children(recursive=True)]
            return any(port in each.laddr for process in family for each in process.net_connections("tcp"))
    return False
