"""A server on the event loop of a test.  It leaves the current folder, signals, logging and garbage collection alone."""

import asyncio
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from importlib import import_module
from importlib.util import find_spec
from random import Random
from types import ModuleType
from typing import Any

from mini_infra import PARTS
from mini_infra.testing.server import ServerError

NEEDED = (
    "durable",
    "hashring",
    "kvstore",
    "lb",
    "minikafka",
    "minirabbit",
    "miniredis",
    "raft",
    "ratelimit",
    "serving",
)

IMPORTED_LATE = {
    "minirabbit": ("minirabbit.management.site", "minirabbit.management.metrics"),
    "ratelimit": ("ratelimit.redis_store",),
}
"""Modules that a running server may import, when `_our_packages` is no longer in effect."""

_hidden: dict[str, ModuleType] = {}
"""Our modules whose names belong to the user's project.  They are in `sys.modules` only during `_our_packages`."""


@asynccontextmanager
async def running(package: str, preloaded: Sequence[str], arguments: Sequence[str]) -> AsyncIterator[None]:
    """Run the server in `package` for the length of a block.  Raises ServerError if it does not start."""
    with _our_packages():
        from serving.config import SettingError
        from serving.listener import ListenError
        from serving.program import Process, StartError, load
        from serving.readers import read_arguments

        main, *_ = map(import_module, (f"{package}.main", *preloaded, *IMPORTED_LATE.get(package, ())))
        try:
            given = read_arguments(arguments)
            process = Process(load(main.PROGRAM, given, {}), given.config_file or "")
            server = _redis(process) if package == "miniredis" else main.build(process)
        except (SettingError, StartError) as error:
            raise ServerError(f"{package}: {error}") from None
    if package == "minikafka":
        server.on_ready = lambda: None  # the program would freeze the garbage collector here
    try:
        try:
            await server.start()
        except (ListenError, StartError) as error:
            raise ServerError(f"{package}: {error}") from None
        yield
    finally:
        await server.stop()
        await process.background.stop()


def _redis(process: Any) -> Any:
    """Return a miniredis that neither forks nor changes the current folder, as its program would."""
    from durable.real_disk import RealDisk
    from miniredis.persistence.snapshotter import StepSnapshotter
    from miniredis.server import Server
    from serving.clock import SystemClock

    disk, settings = RealDisk(), process.settings
    settings.appendonly = False  # nothing restarts this server
    snapshotter = StepSnapshotter(disk, asyncio.get_running_loop().call_later)
    return Server(
        settings,
        clock=SystemClock(),
        random=Random(),
        disk=disk,
        snapshotter=snapshotter,
        background=process.background,
    )


@contextmanager
def _our_packages() -> Iterator[None]:
    """Make imports find our packages during a block, even if the project has its own `serving` or `ratelimit`."""
    taken = {name for name in NEEDED if getattr(find_spec(name), "origin", "") != str(PARTS / name / "__init__.py")}

    def take_out() -> dict[str, ModuleType]:
        return {name: sys.modules.pop(name) for name in list(sys.modules) if name.partition(".")[0] in taken}

    theirs = take_out()
    sys.modules.update(_hidden)
    sys.path.insert(0, str(PARTS))
    try:
        yield
    finally:
        sys.path.remove(str(PARTS))
        _hidden.update(take_out())
        sys.modules.update(theirs)
