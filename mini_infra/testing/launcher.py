"""The launcher: a process that imports a server once, and forks a new one for each start.

    test process ── lines of JSON on pipes ──▶ launcher ── fork ──▶ server

Most of a start is imports.  A fork skips them, so each test can have a server that no other test has touched.

The launcher also cleans up.  When the test process ends, even by SIGKILL, it kills the server and removes its folder.
"""

import ctypes
import gc
import json
import os
import select
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import NoReturn

PR_SET_PDEATHSIG = 1
DEADLINE_S = 60.0
POLL_S = 0.001
OWNER_POLL_S = 0.5


class Launcher:
    """Runs `main` in at most one child at a time.  The test process calls the public methods by name."""

    def __init__(self, main: Callable[[list[str]], int], root: Path) -> None:
        self._main, self._root = main, root
        self._pid: int | None = None

    def clear(self) -> str:
        """Kill the server, delete its data and its log, and return the path of the empty data folder."""
        self.kill()
        shutil.rmtree(self._root / "data", ignore_errors=True)
        (self._root / "data").mkdir()
        (self._root / "log").write_bytes(b"")
        return str(self._root / "data")

    def start(self, *arguments: str) -> None:
        """Start the server, and wait until it accepts clients.  Raises OSError."""
        ready = self._root / "ready"
        ready.unlink(missing_ok=True)
        self._pid = os.fork()
        if not self._pid:
            self._be_the_server([*arguments, "--ready-file", str(ready)])
        self._wait_for(ready.exists)
        if not ready.exists():
            self.kill()
            raise OSError("the server did not start")

    def pid(self) -> int | None:
        """Return the process id of the server, or None if it has ended."""
        if self._pid and os.waitid(os.P_PID, self._pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            self.kill()
        return self._pid

    def kill(self) -> None:
        """Kill the server and its children, such as a process that writes a snapshot."""
        if self._pid:
            os.kill(self._pid, signal.SIGKILL)
            with suppress(ProcessLookupError):  # the server may not have created its group yet
                os.killpg(self._pid, signal.SIGKILL)
            os.waitpid(self._pid, 0)
            self._pid = None

    def stop(self) -> None:
        """Send SIGTERM, and wait until the server has ended.  After the deadline, kill it."""
        if pid := self.pid():
            os.kill(pid, signal.SIGTERM)
            os.kill(pid, signal.SIGCONT)
            self._wait_for(lambda: False)
            self.kill()

    def pause(self) -> None:
        """Send SIGSTOP, and wait until it has taken effect.  Raises OSError."""
        os.waitid(os.P_PID, self._signal(signal.SIGSTOP), os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        """Send SIGCONT.  Raises OSError."""
        self._signal(signal.SIGCONT)

    def _signal(self, number: int) -> int:
        if (pid := self.pid()) is None:
            raise OSError("the server is not running")
        os.kill(pid, number)
        return pid

    def _wait_for(self, condition: Callable[[], bool]) -> None:
        """Wait until `condition` holds, the server ends, or the deadline passes."""
        deadline = time.monotonic() + DEADLINE_S
        while not condition() and self.pid() and time.monotonic() < deadline:
            time.sleep(POLL_S)

    def _be_the_server(self, arguments: list[str]) -> NoReturn:
        """Run the server in the forked child, which must never return into the launcher's loop."""
        try:
            os.setpgid(0, 0)
            ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
            log = os.open(self._root / "log", os.O_WRONLY | os.O_APPEND)
            for standard, replacement in enumerate((os.open(os.devnull, os.O_RDONLY), log, log)):
                os.dup2(replacement, standard)
            os._exit(self._main(arguments))
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)


def serve(launcher: Launcher, owner: int) -> None:
    """Answer requests until the process `owner` is gone.

    The end of the input is not enough as a sign, because a fork of the owner may hold the pipe open.
    """
    with open(0, "rb", buffering=0) as requests:
        while os.getppid() == owner:
            if select.select([requests], [], [], OWNER_POLL_S)[0]:
                if not (line := requests.readline()):
                    return
                number, method, *arguments = json.loads(line)
                try:
                    answer = [number, getattr(launcher, method)(*arguments), None]
                except OSError as error:
                    answer = [number, None, str(error)]
                print(json.dumps(answer), flush=True)


def main(owner: str, package: str, *preloaded: str) -> None:
    """Import the server in `package` and the modules `preloaded`, and then serve the process `owner`."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    gc.disable()
    program, *_ = map(import_module, (f"{package}.main", "uvloop", *preloaded))
    gc.freeze()  # a collection in a fork would otherwise copy every page that it looks at
    gc.enable()
    with tempfile.TemporaryDirectory(prefix=f"{package}-") as root, suppress(BrokenPipeError):
        launcher = Launcher(program.main, Path(root))
        try:
            serve(launcher, int(owner))
        finally:
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            launcher.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
