"""What all servers for tests have in common: ports, a temporary folder, and ways to break them.

The processes belong to the launcher (launcher.py).  servers.py says how each kind of server is started.
"""

import itertools
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, ClassVar, Self

from mini_infra import PARTS, REAL_SERVERS_VARIABLES

Settings = Mapping[str, object]
"""Options by the names that `mini SERVER start --help` lists, without the leading dashes."""


class ServerError(Exception):
    """A server could not do what was asked.  The text ends with the last lines of its log."""


class Server(ABC):
    """A server in a process of its own, on free ports of the loopback.

    `with` starts it, and in the end kills it and removes its data.  The address stays the same across restarts.
    """

    host = "127.0.0.1"
    package: ClassVar[str]
    url_format: ClassVar[str] = "http://{}"
    preloaded: ClassVar[tuple[str, ...]] = ()  # modules that the server would import during each start
    folder: Path  # holds the server's data, from the start on

    def __init__(self, settings: Settings | None = None) -> None:
        self.settings = dict(settings or {})
        self._reserved: dict[str, socket.socket] = {}
        self._launcher: subprocess.Popen[bytes] | None = None
        self._numbers, self._lock = itertools.count(), threading.Lock()

    @property
    def port(self) -> int:
        """The port for clients."""
        return self._port("clients")

    @property
    def address(self) -> str:
        """The host and the port, as in `127.0.0.1:40123`."""
        return f"{self.host}:{self.port}"

    @property
    def url(self) -> str:
        """The address in the form that the server's clients expect."""
        return self.url_format.format(self.address)

    @property
    def pid(self) -> int | None:
        """The process id of the server, or None if it is not running."""
        return self._ask("pid") if self._launcher else None

    @property
    def log(self) -> str:
        """What the server has printed since its first start or its last `reset`."""
        with suppress(AttributeError, OSError):
            return self.folder.with_name("log").read_text(errors="replace")
        return ""

    # -- starting and ending ------------------------------------------------------------------------------------------

    def __enter__(self) -> Self:
        try:
            self.reset()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def reset(self) -> None:
        """Start a new server without any data, in place of the present one.  Raises ServerError."""
        if self._launcher is None or self._launcher.poll() is not None:
            self._launcher = self._start_launcher()
        self.folder = Path(self._ask("clear"))
        self.restart()

    def close(self) -> None:
        """Kill the server, remove its data, and release its ports."""
        if launcher := self._launcher:
            self._launcher = None
            launcher.terminate()
            launcher.communicate()
        self._release_ports()

    @asynccontextmanager
    async def in_process(self) -> AsyncIterator[str]:
        """Run the server on the caller's event loop instead of in a process, and yield its `url`.  Raises ServerError.

        Only asynchronous clients can use it from that loop, and it cannot be killed or paused.
        """
        from mini_infra.testing.embedded import running

        try:
            with tempfile.TemporaryDirectory(prefix=f"{self.package}-") as folder:
                self.folder = Path(folder, "data")
                self.folder.mkdir()
                async with running(self.package, self.preloaded, self._arguments()):
                    yield self.url
        finally:
            self._release_ports()

    # -- faults -------------------------------------------------------------------------------------------------------

    def kill(self) -> None:
        """End the server with SIGKILL.  Its connections break, and new ones are refused."""
        self._ask("kill")

    def stop(self) -> None:
        """End the server in order, with SIGTERM."""
        self._ask("stop")

    def restart(self) -> None:
        """Kill the server if it runs, and start it again with its data and its `settings`.  Raises ServerError."""
        self.kill()
        self._ask("start", *self._arguments())

    def pause(self) -> None:
        """Freeze the server with SIGSTOP.  Its connections stay open, but nothing is answered."""
        self._ask("pause")

    def resume(self) -> None:
        """Let a paused server continue."""
        self._ask("resume")

    # -- ports, arguments and the launcher ----------------------------------------------------------------------------

    @abstractmethod
    def _defaults(self) -> Settings:
        """Return the settings that put the server on its ports and into its folder."""

    def _arguments(self) -> list[str]:
        """Return the command line of the server.  A setting whose value is a list is repeated for each item."""
        words = []
        for name, value in {"drain-seconds": 0, **self._defaults(), **self.settings}.items():
            for item in value if isinstance(value, list | tuple) else [value]:
                words += [f"--{name}", str(item)]
        return words

    def _port(self, purpose: str) -> int:
        """Return the port for `purpose`, which the kernel chooses at the first call.

        A socket that is bound and does not listen reserves the port.  The server can still listen on it, but Linux hands
        it to no other test, even while the server is dead.
        """
        if purpose not in self._reserved:
            reserved = self._reserved[purpose] = socket.socket()
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind((self.host, 0))
        return int(self._reserved[purpose].getsockname()[1])

    def _release_ports(self) -> None:
        while self._reserved:
            self._reserved.popitem()[1].close()

    def _start_launcher(self) -> subprocess.Popen[bytes]:
        # A developer's MINI_REDIS_REQUIREPASS is meant for another server.  Our packages must win over the project's.
        foreign = ("MINI_", *REAL_SERVERS_VARIABLES)
        environment = {name: value for name, value in os.environ.items() if not name.startswith(foreign)}
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, [str(PARTS), os.environ.get("PYTHONPATH")]))
        program = str(Path(__file__).with_name("launcher.py"))
        return subprocess.Popen(
            [sys.executable, "-P", "-u", program, str(os.getpid()), self.package, *self.preloaded],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=environment,
            start_new_session=True,  # it must survive a signal to the tests' process group, to clean up
        )

    def _ask(self, method: str, *arguments: str) -> Any:
        """Call a method of the launcher, and return its result.  Raises ServerError."""
        if self._launcher is None:
            raise ServerError(f"{self.package} has no process: start it with `with`")
        assert self._launcher.stdin and self._launcher.stdout
        with self._lock, suppress(BrokenPipeError):
            asked = next(self._numbers)
            self._launcher.stdin.write(json.dumps([asked, method, *arguments]).encode() + b"\n")
            self._launcher.stdin.flush()
            for number, result, error in map(json.loads, self._launcher.stdout):
                if number != asked:
                    continue  # the answer to a call that a test's timeout has interrupted
                if error:
                    raise ServerError("\n".join([f"{self.package}: {error}", *self.log.splitlines()[-10:]]))
                return result
        raise ServerError(f"the launcher of {self.package} has ended with exit code {self._launcher.wait()}")
