"""The balancer's side of service discovery: a task for each pool polls its file or registry, and reports each change."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from contextlib import aclosing
from random import Random

from ratelimit.config.watched_file import SETTLE_MS
from serving.background import isolated
from serving.clock import RunningTime

from ..config.configuration import Files
from ..config.values import RegistryUrl
from ..frontend import Shared
from ..pool import Pool
from .file import Backends, BackendsFile
from .leases import Leases
from .registry import Registry, RegistryDown, registry_at

logger = logging.getLogger("lb")

POLL_SECONDS = 0.5
PAUSE_SECONDS_MAX = 0.75
"""If the balancer itself is frozen, the clock of the leases (leases.py) advances by at most this much."""


class Discovery:
    """Follows the lists of backends of all pools.  `found` puts a new list into a pool."""

    def __init__(
        self, shared: Shared, files: Files, random: Random, found: Callable[[Pool, Backends], Awaitable[None]]
    ) -> None:
        self._shared = shared
        self._files = files
        self._random = random
        self._found = found
        self._leases: dict[str, Leases] = {}  # by the names of the pools; they outlive a reload
        self._clock = RunningTime(shared.now, PAUSE_SECONDS_MAX)
        self._tasks: list[asyncio.Task[None]] = []
        self.registry_errors: dict[str, str] = {}  # why the registry of a pool counts as down

    async def registered(self, name: str, url: RegistryUrl) -> Backends:
        """Return the backends that have registered for a pool.  The registry is asked only if the pool is new."""
        if name not in self._leases:
            self._leases[name] = Leases()
            async with aclosing(registry_at(url, name, self._random)) as registry:
                await self._poll(name, registry)
        return self._leases[name].backends()

    def follow(self, pools: Iterable[Pool]) -> None:
        """Follow the lists of exactly these pools from now on, as their settings say."""
        for task in self._tasks:
            task.cancel()
        self._tasks = []

        start = self._shared.background.start
        with_registry = set()
        for pool in pools:
            url = pool.settings.registry
            path = pool.settings.backends_file
            if url is not None:
                self._tasks.append(start(self._follow_registry(pool, url), f"following {url}"))
                with_registry.add(pool.name)
            elif path is not None:
                self._tasks.append(start(self._follow_file(pool, path), f"following {path}"))

        for name in self._leases.keys() - with_registry:
            del self._leases[name]
            self.registry_errors.pop(name, None)

    async def _follow_file(self, pool: Pool, path: str) -> None:
        """Report each good version of a pool's file, until this task is cancelled."""
        versions: list[Backends] = []  # the file's callback cannot await, so it leaves its result here
        file = BackendsFile(path, self._files, lambda: int(self._shared.now() * 1000), versions.append)
        while True:
            await asyncio.sleep(max(file.wait_ms, SETTLE_MS) / 1000)
            with isolated("following a file of backends"):
                file.follow()
                if versions:
                    await self._found(pool, versions.pop())

    async def _follow_registry(self, pool: Pool, url: RegistryUrl) -> None:
        """Poll a pool's registry and report each change of its backends, until this task is cancelled."""
        reported: object = None
        async with aclosing(registry_at(url, pool.name, self._random)) as registry:
            while True:
                with isolated("following a registry"):
                    await self._poll(pool.name, registry)
                    backends = self._leases[pool.name].backends()
                    listed = [(each, each.inherits_weight) for each in backends]  # `==` ignores that field
                    if listed != reported:
                        await self._found(pool, backends)
                        reported = listed
                await asyncio.sleep(POLL_SECONDS)

    async def _poll(self, name: str, registry: Registry) -> None:
        """Read the registry once, and tell the leases of the pool what it holds, or that it is down."""
        leases = self._leases[name]
        requested_at = self._clock.read()
        try:
            entries = await registry.read()
            # A registry that can be read but not written looks as if all backends had died.  So the balancer writes too.
            await registry.delete(leases.obsolete(entries, requested_at))
        except RegistryDown as error:
            leases.registry_failed()
            if name not in self.registry_errors:
                text = "The registry of %s is down, so no backend is removed: %s"
                logger.warning(text, name, error, extra={"event": "registry"})
            self.registry_errors[name] = str(error)
            return

        if self.registry_errors.pop(name, None) is not None:
            logger.info("The registry of %s is back", name, extra={"event": "registry"})
        if registry.has_reconnected():  # it may have restarted between two polls
            leases.registry_failed()
        leases.update(entries, requested_at, self._clock.read())
