"""The backend's side of a registry: `mini lb register` sends heartbeats, and deregisters the backend when it exits."""

import asyncio
import logging
from contextlib import suppress

from ..config.pools import BackendSettings
from .entries import Entry
from .registry import Registry, RegistryDown

logger = logging.getLogger("lb")

BEATS_PER_LEASE = 4
RETRY_SECONDS = 0.2
GOODBYE_ATTEMPTS = 3


async def keep_listed(registry: Registry, backend: BackendSettings, lease_seconds: int, stop: asyncio.Event) -> None:
    """Send heartbeats until `stop` is set, and then a last one that ends the lease.  A registry that is down is awaited."""
    address = str(backend.address)
    counter: int | None = None
    is_listed: bool | None = None  # None before the first attempt; only a change is logged
    while not stop.is_set():
        try:
            if counter is None:  # go on from the counter of an earlier run, since the higher one wins a merge
                entries = await registry.read()
                earlier = entries.get(address)
                counter = earlier.counter if earlier else 0
            counter += 1
            await registry.put(address, Entry(backend, counter, lease_seconds))
        except RegistryDown as error:
            if is_listed is not False:
                logger.warning("The registry cannot be used, and is tried again until it can: %s", error)
            is_listed = False
        else:
            if not is_listed:
                logger.info("%s is listed in %s at %s", address, registry.key, registry.url)
            is_listed = True

        pause_seconds = lease_seconds / BEATS_PER_LEASE if is_listed else RETRY_SECONDS
        with suppress(TimeoutError):
            async with asyncio.timeout(pause_seconds):
                await stop.wait()

    if counter is not None:
        await _deregister(registry, address, Entry(backend, counter + 1, lease_seconds=0))


async def _deregister(registry: Registry, address: str, entry: Entry) -> None:
    """Write the last entry of a backend.  A further attempt goes to a new connection, or to the registry's next node."""
    for attempts_left in reversed(range(GOODBYE_ATTEMPTS)):
        try:
            await registry.put(address, entry)
        except RegistryDown as error:
            if not attempts_left:
                logger.warning("%s stays listed until its lease ends, since the registry is down: %s", address, error)
        else:
            logger.info("%s has left", address)
            return
