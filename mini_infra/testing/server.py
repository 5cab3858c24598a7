"""What all servers for tests have in common: ports, a temporary folder, and ways to break them.

The processes belong to the launcher (launcher.py).  servers.py says how each kind of server is started.
"""

import socket
import sys
import tempfile
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, ClassVar, Self

from mini_infra.our_packages import our_module
from mini_infra.testing.link import Link
from mini_infra.testing.remote import Remote

Settings = Mapping[str, object]
"""Options by the names that `mini SERVER start --help` lists, without the leading dashes."""

EVERY_ADDRESS = ("", "*", "0.0.0.0", "::", "::*")


class ServerError(Exception):
    """A server could not do what was asked.  The text ends with the last lines of its log."""


class Server(ABC):
    """A server in a process of its own, on free ports of the loopback.

    `with` starts it, and in the end kills it and removes its data.  The address stays the same across restarts.

    link    put a relay between the server and its clients, so that `link` can break their connections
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
    _how_to_link = "pass link=True"  # the fixtures have other advice

    def __init__(self, settings: Settings | None = None, *, link: bool = False, real: bool = False) -> None:
        self.settings = dict(settings or {})
        self.has_link = link
        self.real = real and bool(self.engine)
        self.name = self.engine if self.real else self.package
        self._reserved: dict[str, int] = {}
        self._holding: list[socket.socket] = []
        program = ("real.py", self.package) if self.real else ("launcher.py", self.package, *self.preloaded)
        self._launcher = Remote(*program)
        self._network = Remote("network.py")
        self._supervisor: Remote | None = None  # during a chaos test, it holds the relay for clients
        self._is_in_cluster = False
        self._wait_after_restart: Callable[[], None] = self._wait_ready  # a cluster replaces this

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name}>"

    @property
    def port(self) -> int:
        """The port for clients."""
        return int(self.address.rpartition(":")[2])

    @property
    def address(self) -> str:
        """The host and the port, as in `127.0.0.1:40123`."""
        given = self._given_address()
        return self._resolved(given.rpartition(":")[2] if self.has_link else given, "clients")  # a relay is on `host`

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

    @property
    def link(self) -> Link:
        """The link between the server and its clients, to break it.  Raises ServerError if it was not asked for."""
        if not self.has_link:
            raise ServerError(f"{self.name} has no relay: {self._how_to_link}")
        return Link(self.name, self._ask_link)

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
        self._network.close()
        self._release_ports()

    @asynccontextmanager
    async def in_process(self) -> AsyncIterator[str]:
        """Run the server on the caller's event loop instead of in a process, and yield its `url`.  Raises ServerError.

        Only asynchronous clients can use it from that loop, and it cannot be killed or paused.
        """
        from mini_infra.testing.embedded import running

        if self.real or self.has_link:
            raise ServerError(f"{self.name} cannot run in this process with `real` or `link`")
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
        self._set_running(False)

    def stop(self) -> None:
        """Shut the server down gracefully, with SIGTERM."""
        self._ask("stop")
        self._set_running(False)

    def restart(self) -> None:
        """Kill the server if it runs, and start it again with its data and its `settings`.  Raises ServerError."""
        self.kill()
        self._fork()
        self._wait_after_restart()

    def pause(self) -> None:
        """Freeze the server with SIGSTOP.  Its connections stay open, but nothing is answered."""
        self._ask("pause")

    def resume(self) -> None:
        """Let a paused server continue."""
        self._ask("resume")

    # -- ports and arguments ------------------------------------------------------------------------------------------

    @abstractmethod
    def _defaults(self) -> Settings:
        """Return the settings that put the server on its ports and into its folder."""

    def _given_address(self) -> str:
        """Return the address for clients as the test's `settings` give it: `host:port`, a part of it, or ""."""
        return ""

    def _moved_to(self, port: int) -> Settings:
        """Return the settings that make the server listen on `port`, while its clients go to the relay at `address`."""
        raise ServerError(f"{self.name} cannot be put behind a relay")

    def _own_port(self) -> int:
        """Return the port on which the server itself listens for clients."""
        return self._port("behind the relay") if self.has_link else self.port

    def _resolved(self, given: object, purpose: str) -> str:
        """Return the `host:port` that reaches the address `given`.  If that has no port, ours for `purpose` is taken."""
        host, _, port = str(given).rpartition(":")
        host = host.strip("[]")
        if host in EVERY_ADDRESS:
            host = self.host
        elif ":" in host:
            host = f"[{host}]"
        if port and not (port.isdecimal() and int(port)):
            raise ServerError(f"{self.name} has no address for {purpose}, because its settings give the port {port}")
        return f"{host}:{port or self._port(purpose)}"

    def _arguments(self) -> list[str]:
        """Return the command line of the server."""
        moved = self._moved_to(self._own_port()) if self.has_link else {}
        return self._words({"drain-seconds": 0, **self._defaults(), **self.settings, **moved})

    @classmethod
    def _words(cls, settings: Settings) -> list[str]:
        """Return settings as arguments.  A setting whose value is a list is repeated for each item."""
        words = []
        for name, value in settings.items():
            items = value if isinstance(value, list | tuple) else [value]
            for item in items:
                words += [f"--{name}", cls.booleans[item] if isinstance(item, bool) else str(item)]
        return words

    def _port(self, purpose: str) -> int:
        """Return the port for `purpose`, which the kernel chooses at the first call.

        A socket that is bound and does not listen reserves the port.  The server can still listen on it, but Linux hands
        it to no other test, even while the server is dead.  Other systems would refuse the server too, so there the
        port is only held back for a minute.
        """
        if purpose not in self._reserved and sys.platform != "linux":
            self._reserved[purpose] = our_module("tooling.processes.child").free_port(0, self.host)
        if purpose not in self._reserved:
            reserved = socket.socket()
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind((self.host, 0))
            self._reserved[purpose] = reserved.getsockname()[1]
            self._holding.append(reserved)
        return self._reserved[purpose]

    def _release_ports(self) -> None:
        self._reserved.clear()
        while self._holding:
            self._holding.pop().close()

    # -- the launcher and the network ---------------------------------------------------------------------------------

    def _join(self, name: str, owner: Server) -> None:
        """Become the node `name` of a cluster, which uses the launcher and the network of `owner`."""
        self.name, self._launcher, self._network, self._is_in_cluster = name, owner._launcher, owner._network, True

    def _open(self, network: bool) -> None:
        """Start the launcher, and the network if it is wanted.  Raises SkipTest if a real engine is missing."""
        if self.real:
            our_module("mini_infra.testing.real").skip_if_missing(self.package)
        self._launcher.open()
        if network:
            self._network.open()

    def _clear(self) -> None:
        """Kill the server, remove its relay, and give it an empty folder."""
        self._open(network=self.has_link)
        self.folder = Path(self._ask("clear"))
        if self._network.is_open:
            self._ask_network("remove_relay", self.name)

    def _fork(self) -> None:
        """Start the server, without waiting until it is ready."""
        if self.has_link:
            self._ask_link("add_relay", self.name, self.port, self._own_port())
        self._set_running(True)
        arguments = self._arguments()
        if self.real:  # real.py must know where to ask whether the engine is ready
            arguments.insert(0, f"{self.host}:{self._own_port()}" if self.has_link else self.address)
        self._ask("fork", *arguments)

    def _wait_ready(self) -> None:
        try:
            self._ask("wait_ready")
        except ServerError:
            self._set_running(False)
            raise

    def _set_running(self, running: bool) -> None:
        if self._network.is_open:
            self._ask_network("set_running", self.name, running)
        if self._supervisor:
            self._ask_link("set_running", self.name, running)

    def _hand_relay_to(self, supervisor: Remote) -> None:
        """Move the relay for clients into the supervisor of a chaos test.  Its open connections are reset."""
        self._ask_link("remove_relay", self.name)
        self._supervisor = supervisor
        self._ask_link("add_relay", self.name, self.port, self._own_port())
        self._set_running(bool(self.pid))

    def _ask_link(self, method: str, *arguments: object) -> Any:
        """Call a method of the process that holds the relay for clients, and return its result."""
        return (self._supervisor.ask if self._supervisor else self._ask_network)(method, *arguments)

    def _ask(self, method: str, *arguments: object) -> Any:
        """Call a method of the launcher, and return its result.  Raises ServerError."""
        try:
            return self._launcher.ask(self.name, method, *arguments)
        except OSError as error:
            raise ServerError("\n".join([f"{self.name}: {error}", *self.log.splitlines()[-10:]])) from None

    def _ask_network(self, method: str, *arguments: object) -> Any:
        """Call a method of the network, and return its result.  Raises ServerError."""
        try:
            return self._network.ask(method, *arguments)
        except OSError as error:
            raise ServerError(f"the relays of {self.name}: {error}") from None
