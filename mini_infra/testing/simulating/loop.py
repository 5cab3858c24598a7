"""The simulated event loop, with what other people's libraries need beyond our servers."""

import asyncio
from collections.abc import Callable
from contextvars import Context
from typing import Any, NoReturn

from mini_infra.testing.simulating import identity
from mini_infra.testing.simulating.refusals import PROCESS, refuse
from simulation.loop import UNSUPPORTED, SimulatedLoop
from simulation.process import RUNNING, Process
from simulation.tasks import Timer

DELAY_MIN_S = 1e-6
TLS = "TLS", "Connect without it: redis://, amqp://, http:// and PLAINTEXT."
ONLY_TCP = "Only TCP is simulated.  Use a host and a port with asyncio's streams or protocols."


class ApplicationLoop(SimulatedLoop):
    """A loop that refuses with the user's line where SimulatedLoop raises NotImplementedError."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._connected: dict[object, Any] = {}  # the transport behind each socket that `sock_connect` has got
        self.on_started: Callable[[asyncio.Future[Any]], None] = lambda future: None

    def create_task(self, *args: Any, **options: Any) -> Any:
        self.on_started(task := super().create_task(*args, **options))
        return task

    def run_in_executor(self, *args: Any, **options: Any) -> Any:  # type: ignore[override]
        self.on_started(future := super().run_in_executor(*args, **options))
        return future

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Timer:
        """Let some time pass even for a delay of 0.  aiokafka waits for 0 s again and again until the clock has moved."""
        return self.call_at(self._time + max(delay, DELAY_MIN_S), callback, *args, context=context)

    def time(self) -> float:
        """Return the time of the world, since all clocks are right here."""
        return self._time

    def forget(self, process: Process) -> None:
        """Also keep the tasks that were made without `create_task`, so that their `finally` blocks never run."""
        self.remains += identity.real_tasks(self)
        super().forget(process)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Collect an error.  One that a finalizer reports for a killed host is ignored."""
        if RUNNING.get() or "Unclosed" not in context.get("message", ""):
            super().call_exception_handler(context)

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> list[Any]:
        return await super().getaddrinfo(host.decode() if isinstance(host, bytes) else host, port)

    async def sock_connect(self, sock: Any, address: Any) -> None:
        """Connect in the place of `sock`, which aiohttp then hands to `create_connection`."""
        self._connected[sock], _ = await super().create_connection(Waiting, *address[:2])

    async def create_connection(  # type: ignore[override]
        self, protocol_factory: Callable[[], asyncio.BaseProtocol], host: Any = None, port: Any = None, **options: Any
    ) -> tuple[asyncio.Transport, asyncio.BaseProtocol]:
        sock = options.get("sock")
        _check({**options, "sock": sock not in self._connected and sock})
        if not sock:
            return await super().create_connection(protocol_factory, host, port)
        transport = self._connected.pop(sock)
        protocol = protocol_factory()
        sock.close()
        waiting = transport.get_protocol()
        transport.start(protocol)
        waiting.hand_over(protocol)
        return transport, protocol

    async def create_server(self, *args: Any, **options: Any) -> asyncio.AbstractServer:  # type: ignore[override]
        _check(options)
        return await super().create_server(*args, **options)


class Waiting(asyncio.Protocol):
    """Holds a connection until its real protocol comes, and keeps what happens meanwhile."""

    def __init__(self) -> None:
        self._events: list[tuple[str, tuple[object, ...]]] = []

    def data_received(self, data: bytes) -> None:
        self._events.append(("data_received", (data,)))

    def connection_lost(self, error: Exception | None) -> None:
        self._events.append(("connection_lost", (error,)))

    def hand_over(self, protocol: asyncio.BaseProtocol) -> None:
        for method, args in self._events:
            getattr(protocol, method)(*args)


def _check(options: dict[str, Any]) -> None:
    if options.get("ssl"):
        refuse(*TLS)
    if options.get("sock"):
        refuse("A socket of the machine", ONLY_TCP)


def _refusing(name: str) -> Callable[..., NoReturn]:
    if name.startswith("subprocess"):
        what = PROCESS
    elif name == "start_tls":
        what = TLS
    else:
        what = (f"loop.{name}", ONLY_TCP)
    return lambda *args, **options: refuse(*what)


for _name in set(UNSUPPORTED.split()) - set(vars(ApplicationLoop)):
    setattr(ApplicationLoop, _name, _refusing(_name))
