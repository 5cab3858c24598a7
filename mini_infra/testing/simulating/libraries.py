"""What client libraries need in the simulation, and which of them cannot work there.

A library is changed right after its import, and only in the worker.
"""

import asyncio
import logging
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial, reduce
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, NoReturn

from mini_infra.testing.simulating import identity
from mini_infra.testing.simulating.refusals import NO_DATABASE, USE_CHAOS, refuse
from mini_infra.testing.simulating.sqlite_thread import without_thread


def _inline(original: Any) -> Any:
    """anyio has threads of its own, in which FastAPI runs `def` endpoints."""
    return staticmethod(lambda function, args, *_, **__: asyncio.to_thread(function, *args))


def _readable(original: Any) -> Any:
    """httpcore polls the descriptor of an idle connection, to see whether the server has closed it."""
    return lambda sock: bool(sock.received) if hasattr(sock, "received") else original(sock)


def _stamped(original: Any) -> Any:
    """aiokafka's compiled code would give a record the machine's time."""

    def append(self: object, *, timestamp: int | None, **record: object) -> Any:
        return original(self, timestamp=int(time.time() * 1000) if timestamp is None else timestamp, **record)

    return append


def _numbered(original: Any) -> Any:
    """aio-pika keeps collections of callbacks in sets, and hashes them by `id`.  hashes.py has replaced the default."""
    return object.__hash__


def _resolver(original: Any) -> Any:
    """aiohttp prefers aiodns, which would ask the real DNS."""
    return sys.modules["aiohttp.resolver"].ThreadedResolver


def _real_process(original: Any) -> Any:
    """psutil would not find a host's simulated process id."""
    return lambda self, pid=None: original(
        self, identity.real_pid() if pid is None or pid >= identity.FIRST_PID else pid
    )


def _loguru(original: Any) -> Any:
    """The story sees only the records that `logging` makes.  loguru passes a record of its own to each handler."""
    last = None

    def emit(self: object, record: dict[str, Any], *args: object, **options: object) -> Any:
        nonlocal last
        if record is not last:
            last, place = record, (record["file"].path, record["line"])
            logging.getLogRecordFactory()(
                "loguru", record["level"].no, *place, record["message"], (), record["exception"]
            )
        return original(self, record, *args, **options)

    return emit


def _structlog(original: Any) -> Any:
    """structlog bypasses `logging` too, unless it is configured to use it."""

    def process(self: Any, method_name: str, event: object, event_kw: dict[str, Any]) -> Any:
        level = logging.getLevelNamesMapping().get(method_name.upper().replace("EXCEPTION", "ERROR"), 0)
        if level >= logging.WARNING and not isinstance(self._logger, logging.Logger):
            values = [f"{name}={value!r}" for name, value in event_kw.items() if name != "exc_info"]
            error = sys.exc_info() if event_kw.get("exc_info") and sys.exception() else None
            logging.getLogRecordFactory()("structlog", level, str(event), 0, " ".join([str(event), *values]), (), error)
        return original(self, method_name, event, event_kw)

    return process


def _no_postgresql(original: Any) -> Any:
    """asyncpg would only fail to connect, and the application would try again forever."""
    return lambda *args, **options: refuse("asyncpg", f"{NO_DATABASE}\n{USE_CHAOS}")


SHIMS: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "anyio._backends._asyncio": ("AsyncIOBackend.run_sync_in_worker_thread", _inline),
    "httpcore._backends.anyio": ("is_socket_readable", _readable),
    "aiokafka.producer.message_accumulator": ("BatchBuilder.append", _stamped),
    "aio_pika.tools": ("CallbackCollection.__hash__", _numbered),
    "aiohttp.resolver": ("DefaultResolver", _resolver),
    "psutil": ("Process.__init__", _real_process),
    "loguru._handler": ("Handler.emit", _loguru),
    "structlog._base": ("BoundLoggerBase._process_event", _structlog),
    "aiosqlite.core": ("Connection.__init__", without_thread),
    "asyncpg.connect_utils": ("_connect", _no_postgresql),
}
"""For a module, a name in it, and the function that returns what takes its place."""

CLIENTS_IN_C = {
    "confluent_kafka.cimpl": ("Producer Consumer _AdminClientImpl", "Use aiokafka."),
    "psycopg": ("connect Connection.connect AsyncConnection.connect", NO_DATABASE),
    "psycopg2": ("connect", NO_DATABASE),
    "MySQLdb": ("connect Connect Connection", NO_DATABASE),
    "grpc": ("insecure_channel secure_channel server", "Use grpclib."),
    "grpc.aio": ("insecure_channel secure_channel server", "Use grpclib."),
    "pycares": ("Channel", "Let asyncio resolve the names."),
    "pycurl": ("Curl", "Use httpx or aiohttp."),
    "zmq": ("Context.socket", "Use asyncio's streams."),
    "uvloop": ("run new_event_loop", "Await your coroutine: the simulation is the event loop."),
}
"""For a module whose sockets Python cannot see, the names that open them, and the workaround."""

IMPORTED_LATE = {
    "httpx": "httpcore h11",
    "anyio": "anyio._backends._asyncio",
    "sqlalchemy.ext.asyncio": "aiosqlite sqlalchemy.dialects.sqlite",
    "uvicorn": "uvicorn.protocols.http.auto uvicorn.protocols.websockets.auto uvicorn.lifespan.on",
}
"""What a library imports at its first use.  The worker does that once, and not in each run."""


class AfterImport:
    """The first finder that Python asks.  It lets the others find a module, and changes that when it has been executed."""

    def find_spec(self, name: str, path: Any = None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in SHIMS and name not in CLIENTS_IN_C:
            return None
        finders = [each for each in sys.meta_path if each is not self and hasattr(each, "find_spec")]
        spec = next(filter(None, (finder.find_spec(name, path, target) for finder in finders)), None)
        if spec and spec.loader:
            spec.loader = ChangingLoader(spec.loader)  # type: ignore[assignment]
        return spec


class ChangingLoader:
    """Stands in for a module's loader."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        self._loader.exec_module(module)
        _change(module)


@cache
def _change(module: ModuleType) -> None:
    if module.__name__ in SHIMS:
        _replace(module, *SHIMS[module.__name__])
    else:
        names, way_out = CLIENTS_IN_C[module.__name__]
        for name in names.split():
            _replace(module, name, partial(_refusing, module.__name__.partition(".")[0], way_out))


def install() -> None:
    """Put our finder first.  Call this again when pytest has put its own there, which finds the modules of plugins."""
    sys.meta_path[:] = [AfterImport(), *(each for each in sys.meta_path if not isinstance(each, AfterImport))]
    for name in sorted(sys.modules.keys() & {*SHIMS, *CLIENTS_IN_C}):
        _change(sys.modules[name])


def import_late_modules() -> None:
    """Import what the imported libraries would import at their first use."""
    for library, modules in IMPORTED_LATE.items():
        if library in sys.modules:
            for module in modules.split():
                with suppress(Exception):  # a run that needs the module meets the error itself
                    import_module(module)


def check_shims() -> None:
    """Refuse a library in which the module of a shim is gone, since that shim would silently never be applied."""
    for module, (name, _) in SHIMS.items():
        if module.partition(".")[0] in sys.modules and module not in sys.modules:
            try:
                import_module(module)
            except ModuleNotFoundError as error:
                if f"{module}.".startswith(f"{error.name}."):
                    _refuse_version(module, name)


def _replace(module: ModuleType, name: str, replacement_of: Callable[[Any], Any]) -> None:
    *owners, last = name.split(".")
    try:
        owner = reduce(getattr, owners, module)
        original = getattr(owner, last)
    except AttributeError:
        _refuse_version(module.__name__, name)
    setattr(owner, last, replacement_of(original))


def _refuse_version(module: str, name: str) -> NoReturn:
    library = module.partition(".")[0]
    way_out = f"It lacks {module}.{name}, which mini must replace.  Install another version of {library}, or of mini."
    refuse(f"This version of {library}", way_out)


def _refusing(library: str, way_out: str, original: Any) -> Any:
    """Return a class or a function that refuses each call.  A class stays a class, because others inherit from it."""

    def refused(*args: object, **options: object) -> NoReturn:
        refuse(library, f"Its sockets are in C, and would reach the real network.  {way_out}\n{USE_CHAOS}")

    if isinstance(original, type):
        with suppress(TypeError):  # some classes in C allow no subclass
            return type(original)(original.__name__, (original,), {"__new__": refused})
    return refused
