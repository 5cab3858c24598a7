"""A server on the event loop of a test.  It leaves the current folder, signals, logging and garbage collection alone."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from importlib import import_module
from random import Random
from typing import Any

from mini_infra.our_packages import our_packages
from mini_infra.testing.server import ServerError

IMPORTED_LATE = {
    "minirabbit": ("minirabbit.management.site", "minirabbit.management.metrics"),
    "ratelimit": ("ratelimit.stores.redis",),
}
"""Modules that a running server may import, when `our_packages` is no longer in effect."""


@asynccontextmanager
async def running(package: str, preloaded: Sequence[str], arguments: Sequence[str]) -> AsyncIterator[None]:
    """Run the server in `package` for the length of a block.  Raises ServerError if it does not start."""
    with our_packages():
        from durable.system import throwaway_data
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
    with throwaway_data():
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

    disk = RealDisk()
    settings = process.settings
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
