"""What all servers for tests have in common: ports, a temporary folder, and ways to break them.

The processes belong to the launcher (launcher.py).  servers.py says how each kind of server is started.
"""

import socket
import sys
import tempfile
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, ClassVar, Self

from mini_infra.our_packages import our_packages
from mini_infra.testing.remote import Remote

Settings = Mapping[str, object]
"""Options by the names that `mini SERVER start --help` lists, without the leading dashes."""

EVERY_ADDRESS = ("", "*", "0.0.0.0", "::", "::*")


class ServerError(Exception):
    """A server could not do what was asked.  The text ends with the last lines of its log."""


class Server(ABC):
    """A server in a process of its own, on free ports of the loopback.

    `with` starts it, and in the end kills it and removes its data.  The address stays the same across restarts.

    real    run the real engine in place of ours, if this kind of server has one.  If the engine is not installed, the
            start raises unittest.SkipTest, so that pytest and unittest skip the test
    """

    host = "127.0.0.1"
    package: ClassVar[str]
    engine: ClassVar[str] = ""  # the name of the real server, if real.py can start it
    url_format: ClassVar[str] = "http://{}"
    booleans: ClassVar[tuple[str, str]] = ("false", "true")  # how the server's settings spell them
    preloaded: ClassVar[tuple[str, ...]] = ()  # modules that the server would import during each start
    folder: Path  # holds the server's data, from the start on

    def __init__(self, settings: Settings | None = None, *, real: bool = False) -> None:
        self.settings = dict(settings or {})
        self.real = real and bool(self.engine)
        self.name = self.engine if self.real else self.package
        self._reserved: dict[str, int] = {}
        self._holding: list[socket.socket] = []
        self._launcher = (
            Remote("real.py", self.package) if self.real else Remote("launcher.py", self.package, *self.preloaded)
        )

    @property
    def port(self) -> int:
        """The port for clients."""
        return int(self.address.rpartition(":")[2])

    @property
    def address(self) -> str:
        """The host and the port, as in `127.0.0.1:40123`."""
        return self._resolved(self._given_address(), "clients")

    @property
    def url(self) -> str:
        """The address in the form that the server's clients expect."""
        return self.url_format.format(self.address)

    @property
    def pid(self) -> int | None:
        """The process id of the server, or None if it is not running."""
        return self._ask("pid") if self._launcher.is_open else None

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
        self._clear()
        self.restart()

    def close(self) -> None:
        """Kill the server, remove its data, and release its ports."""
        self._launcher.close()
        self._release_ports()

    @asynccontextmanager
    async def in_process(self) -> AsyncIterator[str]:
        """Run the server on the caller's event loop instead of in a process, and yield its `url`.  Raises ServerError.

        Only asynchronous clients can use it from that loop, and it cannot be killed or paused.
        """
        from mini_infra.testing.embedded import running

        if self.real:
            raise ServerError(f"{self.name} cannot run in this process")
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
        self._fork()
        self._ask("wait_ready")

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

    def _given_address(self) -> str:
        """Return the address for clients as the test's `settings` give it: `host:port`, a part of it, or ""."""
        return ""

    def _resolved(self, given: object, purpose: str) -> str:
        """Return the `host:port` that reaches the address `given`.  If that has no port, ours for `purpose` is taken."""
        host, _, port = str(given).rpartition(":")
        host = self.host if (host := host.strip("[]")) in EVERY_ADDRESS else f"[{host}]" if ":" in host else host
        if port and not (port.isdecimal() and int(port)):
            raise ServerError(f"{self.name} has no address for {purpose}, because its settings give the port {port}")
        return f"{host}:{port or self._port(purpose)}"

    def _clear(self) -> None:
        """Kill the server, and give it an empty folder."""
        if self.real:
            with our_packages():
                from mini_infra.testing.real import skip_if_missing
            skip_if_missing(self.package)
        self._launcher.open()
        self.folder = Path(self._ask("clear"))

    def _fork(self) -> None:
        """Start the server, without waiting until it is ready."""
        self._ask("fork", *([self.address] if self.real else []), *self._arguments())

    def _arguments(self) -> list[str]:
        """Return the command line of the server.  A setting whose value is a list is repeated for each item."""
        words = []
        for name, value in {"drain-seconds": 0, **self._defaults(), **self.settings}.items():
            for item in value if isinstance(value, list | tuple) else [value]:
                words += [f"--{name}", self.booleans[item] if isinstance(item, bool) else str(item)]
        return words

    def _port(self, purpose: str) -> int:
        """Return the port for `purpose`, which the kernel chooses at the first call.

        A socket that is bound and does not listen reserves the port.  The server can still listen on it, but Linux hands
        it to no other test, even while the server is dead.  Other systems would refuse the server too, so there the
        port is not held.
        """
        if purpose not in self._reserved:
            reserved = socket.socket()
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind((self.host, 0))
            self._reserved[purpose] = reserved.getsockname()[1]
            self._holding.append(reserved)
            if sys.platform != "linux":
                reserved.close()
        return self._reserved[purpose]

    def _release_ports(self) -> None:
        self._reserved.clear()
        while self._holding:
            self._holding.pop().close()

    def _ask(self, method: str, *arguments: str) -> Any:
        """Call a method of the launcher, and return its result.  Raises ServerError."""
        try:
            return self._launcher.ask(self.name, method, *arguments)
        except OSError as error:
            raise ServerError("\n".join([f"{self.name}: {error}", *self.log.splitlines()[-10:]])) from None
