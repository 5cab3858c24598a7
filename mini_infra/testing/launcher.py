"""The launcher: a process that imports a server once, and forks a new one for each start.

    test process ── remote.py ──▶ launcher ── fork ──▶ server, or each node of a cluster

It is a fork server (tooling/processes/forker.py), so each test can have a server that no other test has touched.  On macOS,
where a fork may crash unless it calls exec, each fork becomes a new Python.

The launcher also cleans up.  When the test process ends, even by SIGKILL, it kills the servers and removes their folders.
"""

import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import NoReturn

from mini_infra.our_packages import our_packages
from mini_infra.testing.clock import clocks_in
from mini_infra.testing.remote import answer_requests

with our_packages():  # a test's process may import this module too, and may have its own `tooling`
    from durable.system import throwaway_data
    from serving.advancing import jumps
    from serving.program import before_waiting_for_peers
    from serving.system import FORKS_ARE_SAFE
    from tooling.processes.forker import fork, preload
    from tooling.processes.lifeline import Lifeline
    from tooling.processes.private_options import as_variables, take_options

DEADLINE_S = 60.0
POLL_S = 0.001
AS_SERVER = "--as-server"
PEERS_TIMEOUT_S = 1.0
"""How long a start waits for a server that lacks its peers.  The test may start those only afterwards."""


class Launcher:
    """Runs `main` in at most one child at a time.  The test process calls the public methods by name."""

    deadline_s = DEADLINE_S

    def __init__(self, main: Callable[[list[str]], int], root: Path) -> None:
        self._main = main
        self._root = root
        self._pid: int | None = None
        self._lifeline: Lifeline | None = None
        self._paused = False
        self.nodes: dict[str, Launcher] = {}

    def node(self, name: str) -> Launcher:
        """Return the launcher of one node.  Each node has its own process and its own folder."""
        return self.nodes.setdefault(name, Launcher(self._main, self._root / name))

    def clear(self) -> str:
        """Kill the server, delete its data and its log, and return the path of the empty data folder."""
        self.kill()
        shutil.rmtree(self._root / "data", ignore_errors=True)
        (self._root / "data").mkdir(parents=True)
        (self._root / "log").write_bytes(b"")
        return str(self._root / "data")

    def start(self, *arguments: str) -> None:
        """Start the server, and wait until it accepts clients.  Raises OSError."""
        self.fork(*arguments)
        self.wait_ready()

    def fork(self, *arguments: str) -> None:
        """Start the server without waiting for it.  The nodes of a cluster become ready only together."""
        ready = self._root / "ready"
        ready.unlink(missing_ok=True)
        (self._root / "started").unlink(missing_ok=True)
        self._lifeline = Lifeline(signal.SIGKILL)
        self._pid = fork(self._root / "log", self._lifeline)
        self._paused = False
        if not self._pid:
            self._be_the_server([*arguments, "--ready-file", str(ready)])

    def wait_ready(self) -> None:
        """Wait until the server accepts clients, or lacks nothing but its peers.  Raises OSError."""
        ready = self._root / "ready"
        started = self._root / "started"
        self._wait_for(lambda: ready.exists() or started.exists())
        if not (started.exists() and self.survives_a_moment()) and not ready.exists():
            too_late = f" within {self.deadline_s:g} s" if self.pid() else ""
            self.kill()
            raise OSError(f"the server did not start{too_late}")

    def survives_a_moment(self) -> bool:
        """Wait until the server is ready, but PEERS_TIMEOUT_S at most, and return whether it still runs."""
        ready = self._root / "ready"
        deadline = time.monotonic() + PEERS_TIMEOUT_S
        self._wait_for(lambda: ready.exists() or time.monotonic() > deadline)
        return bool(self.pid())

    def is_awake(self) -> bool:
        """Return whether the server runs and is not paused."""
        return bool(self.pid()) and not self._paused

    def pid(self) -> int | None:
        """Return the process id of the server, or None if it has ended."""
        self._wait(os.WNOHANG)
        return self._pid

    def kill(self) -> None:
        """Kill the server and its children, such as a process that writes a snapshot."""
        if self._pid:
            os.kill(self._pid, signal.SIGKILL)
            self._wait(0)

    def stop(self) -> None:
        """Send SIGTERM, and wait until the server has ended.  After the deadline, kill it."""
        if pid := self.pid():
            os.kill(pid, signal.SIGTERM)
            os.kill(pid, signal.SIGCONT)
            self._wait_for(lambda: False)
            self.kill()

    def pause(self) -> None:
        """Send SIGSTOP, and wait until it has taken effect.  Raises OSError."""
        self._signal(signal.SIGSTOP)
        if not self._paused:  # the kernel reports a pause only once
            self._wait(os.WUNTRACED)
        self._paused = True

    def resume(self) -> None:
        """Send SIGCONT.  Raises OSError."""
        self._signal(signal.SIGCONT)
        self._paused = False

    def _signal(self, number: int) -> None:
        if (pid := self.pid()) is None:
            raise OSError("the server is not running")
        os.kill(pid, number)

    def _wait(self, options: int) -> None:
        """Call waitpid with `options`.  If the server has ended, kill its children and forget it."""
        if self._pid:
            changed, status = os.waitpid(self._pid, options)
            if changed and not os.WIFSTOPPED(status):
                with suppress(ProcessLookupError, PermissionError):  # usually no child is left
                    os.killpg(self._pid, signal.SIGKILL)
                self._pid = None
                if self._lifeline:
                    self._lifeline.close()

    def _wait_for(self, condition: Callable[[], bool]) -> None:
        """Wait until `condition` holds, the server ends, or the deadline passes."""
        deadline = time.monotonic() + self.deadline_s
        while not condition() and self.pid() and time.monotonic() < deadline:
            time.sleep(POLL_S)

    def _be_the_server(self, arguments: list[str]) -> NoReturn:
        """Run the server in the forked child, which must never return into the launcher's loop."""
        try:
            before_waiting_for_peers.append((self._root / "started").touch)
            jumps.extend(clocks_in(self._root))
            with throwaway_data():
                os._exit(self._main(arguments))
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)


def serve(launcher: Launcher, owner: int) -> None:
    """Answer requests until the process `owner` is gone.  A request names a node, and a method of its launcher."""
    answer_requests(owner, lambda node, method, *arguments: getattr(launcher.node(node), method)(*arguments))


def launch(program: Callable[[list[str]], int], package: str, owner: int) -> None:
    """Fork `program` whenever the process `owner` asks for it.  In the end, kill the servers and remove their folders."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with tempfile.TemporaryDirectory(prefix=f"{package}-") as root:
        launcher = Launcher(program, Path(root))
        try:
            serve(launcher, owner)
        finally:
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            for node in launcher.nodes.values():
                node.kill()


def main(owner: str, package: str, *preloaded: str) -> None:
    """Import the server in `package` and the modules `preloaded`, and then serve the process `owner`."""
    if FORKS_ARE_SAFE:
        preload((f"{package}.main", "uvloop", *preloaded))
        launch(import_module(f"{package}.main").main, package, int(owner))
    else:
        launch(partial(_become_new_python, package), package, int(owner))


def _become_new_python(package: str, arguments: list[str]) -> NoReturn:
    """Replace this fork by a Python that calls `_run_as_server`.  The process list does not show `arguments`."""
    command = [sys.executable, "-P", "-u", __file__, AS_SERVER, package]
    os.execve(sys.executable, command, os.environ | as_variables(arguments))


def _run_as_server(package: str, *arguments: str) -> NoReturn:
    """Import the server in `package`, and run it as a fork would.  The last argument is its ready file."""
    Launcher(import_module(f"{package}.main").main, Path(arguments[-1]).parent)._be_the_server(list(arguments))


if __name__ == "__main__":
    if sys.argv[1] == AS_SERVER:
        _run_as_server(*sys.argv[2:], *take_options())
    main(*sys.argv[1:])
