"""The two service registries: Redis and the key-value store.  Both are reached by the Redis protocol.

    redis://HOST          one hash, `lb:pool:NAME`, with a field for each backend
    kv://HOST,HOST,...    one key of the same name in the key-value store, with a line for each backend

The key-value store is a distributed hash table: the key's hash decides which nodes hold the list, and any node finds them.
It has no atomic step, so two heartbeats at the same time leave two versions of the list.  A reader merges them: of each
backend, the entry with the highest counter counts.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from random import Random
from typing import Any

from ratelimit.stores.redis_connection import ReplyError
from ratelimit.stores.redis_link import SILENCE_TIMES, RedisLink, StoreUnavailable
from serving.resolver import create_connection

from ..config.pools import BACKENDS_MAX
from ..config.values import RegistryUrl
from .entries import Entry, read_entry

logger = logging.getLogger("lb")

TIMEOUT_MS = 1000
_SLOW_TIMEOUT_MS = SILENCE_TIMES * TIMEOUT_MS
"""The timeout for a node whose last call was slow.  After this time, a link gives up a silent connection."""
ENTRIES_MAX = 10 * BACKENDS_MAX
MISTAKES_LOGGED_MAX = 3


class RegistryDown(Exception):
    """The registry has not answered, or has refused a command."""


class Registry(ABC):
    """The entries of one pool.  After a failure, the next node of the URL is asked."""

    def __init__(self, url: RegistryUrl, pool: str, random: Random) -> None:
        self.url = url
        self.key = f"lb:pool:{pool}"
        self._links = deque(
            RedisLink(node, timeout_ms=TIMEOUT_MS, random=random, dial=create_connection) for node in url.nodes
        )
        self._slow_links: set[RedisLink] = set()  # those whose last call took more than half of TIMEOUT_MS
        self._dials = 0  # how often all links had connected at the last `has_reconnected`
        self._mistakes: dict[bytes, str] = {}  # what was wrong with each invalid entry at the last read

    @abstractmethod
    async def read(self) -> dict[str, Entry]:
        """Return the entries by their addresses.  Raises RegistryDown."""

    @abstractmethod
    async def put(self, address: str, entry: Entry) -> None:
        """Add or replace one entry.  Raises RegistryDown."""

    @abstractmethod
    async def delete(self, addresses: Sequence[str]) -> None:
        """Delete entries.  It writes even if there are none, so it fails if a heartbeat would.  Raises RegistryDown."""

    def has_reconnected(self) -> bool:
        """Return whether a connection was replaced since the last call.  The registry may have restarted then."""
        before = self._dials
        self._dials = sum(link.dials for link in self._links)
        return 0 < before < self._dials

    async def aclose(self) -> None:
        """Close all connections."""
        for link in self._links:
            await link.close()

    async def _call(self, *words: str | bytes) -> Any:
        """Send a command to the current node, and return its reply.  Raises RegistryDown, and then moves to the next."""
        link = self._links[0]
        try:
            return await self._call_with_timeout(link, words)
        except (StoreUnavailable, ReplyError) as error:
            if str(error).startswith("READONLY"):  # a master that was demoted: the name may lead to its successor
                link.redial(str(error))
            self._links.rotate(-1)
            raise RegistryDown(str(error).removeprefix("Redis at ")) from None

    async def _call_with_timeout(self, link: RedisLink, words: Sequence[str | bytes]) -> Any:
        """Send a command to one node.  A node that is slow but connected gets more time, or no reply would ever count."""
        is_slow = link in self._slow_links and link.connected
        link.use_timeout(_SLOW_TIMEOUT_MS if is_slow else TIMEOUT_MS)
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            return await link.call(*words)
        finally:
            took_ms = 1000 * (loop.time() - began)
            if took_ms > TIMEOUT_MS / 2:
                self._slow_links.add(link)
            else:
                self._slow_links.discard(link)

    def _merged(self, pairs: Iterable[tuple[bytes, bytes]]) -> dict[str, Entry]:
        """Return the newest entry of each address.  An entry with a mistake is left out, and is logged once."""
        entries: dict[str, Entry] = {}
        logged = self._mistakes
        self._mistakes = {}
        for field, text in islice(pairs, ENTRIES_MAX):
            try:
                address = field.decode()
                entry = read_entry(address, text.decode())
            except ValueError as error:
                self._mistakes[field] = str(error)
                continue
            if address not in entries or entry.counter > entries[address].counter:
                entries[address] = entry

        new_mistakes = self._mistakes.keys() - logged.keys()
        for field in islice(new_mistakes, MISTAKES_LOGGED_MAX):
            logger.warning("The entry %.80r of %s is left out: %.200r", field, self.key, self._mistakes[field])
        return entries


class InRedis(Registry):
    """A registry in one hash of a Redis."""

    async def read(self) -> dict[str, Entry]:
        words = await self._call("HGETALL", self.key)
        addresses = words[::2]  # fields and values alternate
        texts = words[1::2]
        return self._merged(zip(addresses, texts, strict=True))

    async def put(self, address: str, entry: Entry) -> None:
        await self._call("HSET", self.key, address, str(entry))

    async def delete(self, addresses: Sequence[str]) -> None:
        # The SET only tests whether a heartbeat could be written.  HDEL cannot tell, since a full Redis still allows it.
        await self._call("SET", f"{self.key}:writable", "yes", "EX", "60")
        if addresses:
            await self._call("HDEL", self.key, *addresses)


class InKeyValueStore(Registry):
    """A registry in one key of the key-value store.

    It asks for a majority of the key's owners, with PR and PW (primary reads and writes).  Otherwise both sides of a split
    would go on with lists of their own, and the balancer would take the backends of the other side for dead.
    """

    async def read(self) -> dict[str, Entry]:
        _, entries = await self._get()
        return entries

    async def put(self, address: str, entry: Entry) -> None:
        context, entries = await self._get()
        await self._replace(context, entries | {address: entry})

    async def delete(self, addresses: Sequence[str]) -> None:
        context, entries = await self._get()
        await self._replace(context, {address: entries[address] for address in entries if address not in addresses})

    async def _get(self) -> tuple[bytes, dict[str, Entry]]:
        """Return the causal context of the key, and the merged entries of all its siblings."""
        context, siblings = await self._call("KV.GET", self.key, "PR", "quorum")
        lines = (line.partition(b" ") for sibling in siblings for line in sibling.splitlines())
        return context, self._merged((address, text) for address, _, text in lines)

    async def _replace(self, context: bytes, entries: Mapping[str, Entry]) -> None:
        """Replace the versions that were read with `context`.  One that was written since then stays as a sibling."""
        lines = "".join(f"{address} {entry}\n" for address, entry in entries.items())
        await self._call("KV.PUT", self.key, lines, context, "PW", "quorum")


def registry_at(url: RegistryUrl, pool: str, random: Random) -> Registry:
    """Return the registry of `pool`.  It connects at its first use."""
    registry_type = InKeyValueStore if url.is_kv else InRedis
    return registry_type(url, pool, random)
