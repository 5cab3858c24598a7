"""The stored responses, and the count of their memory.  If room is needed, the least recently used one is evicted (LRU).

A body uses memory from the first byte that is fetched until the last byte is sent to a slow client, which may be long after
its eviction.  So a body counts its users, and its bytes are given back only when the last one lets go.
"""

import re
from collections import OrderedDict
from collections.abc import Hashable
from dataclasses import dataclass
from typing import NamedTuple

from ..wire.heads import ResponseHead
from .freshness import Freshness
from .variants import Names, variant_of

# What Python's objects need for an entry, a field and a text, beyond the characters.  A test measures the sum.
ENTRY_BYTES = 1400
FIELD_BYTES = 260
TEXT_BYTES = 60

HEAD_COPIES = 3
"""The text of a head is in its `fields`, in its `values`, and in the entry's last hit."""
VARIANTS_MAX = 32
"""The most responses that are kept for one URL, since a request is compared with each."""
UNSHARED_MAX = 1024


@dataclass(slots=True, eq=False)
class Content:
    """The body of a response, which may still be arriving."""

    data: bytes | bytearray
    length: int | None  # None until the end, if the backend has not announced it
    is_whole: bool = False
    counted: int = 0  # bytes of the store's size that belong to it
    users: int = 1  # its fetch, its entries, and the deliveries that read it


class Hit(NamedTuple):
    """The head that an entry was last served with.  fast/repeated_hits.py reuses it for like requests at the same age."""

    age: int
    names: re.Pattern[bytes]  # finds the fields of a request that the cache reads
    sample: list[tuple[bytes, bytes]]  # what `names` has found in the request
    head: ResponseHead


@dataclass(slots=True, eq=False)
class Entry:
    """One response, and the requests that it belongs to.  variants.py explains the first four attributes."""

    url: bytes
    scope: Hashable  # the rest of the cache key, such as the route and the pool
    varies_by: Names
    variant: dict[bytes, bytes]
    head: ResponseHead
    content: Content
    freshness: Freshness
    requested_at: float  # when its fetch began, by the steady clock, which counts a laptop's sleep
    born_at: float  # when its age was 0, by the steady clock
    born_at_wall: float  # the same moment by the wall clock
    counted: int = 0  # bytes of the store's size that belong to it, without its body
    hit: Hit | None = None

    def age(self, now: float, wall: float) -> float:
        """Return the age in seconds.  The wall clock can be set back, and the steady one may miss the pause of a VM."""
        steady = now - self.born_at
        by_wall = wall - self.born_at_wall
        return steady if steady > by_wall else by_wall

    def matches(self, scope: Hashable, lines: bytes) -> bool:
        """Return whether a request for the entry's URL, with this scope and these field lines, may get this response."""
        return self.scope == scope and self.variant == variant_of(lines, self.varies_by)


class Store[Fetch]:
    """One cache of at most `size` bytes.  It only holds the fetches (fetch.py), and calls none of them.

    entries    for each URL, its responses, of which at most one matches any request
    fetches    for each URL, the fetches whose responses may still be stored
    orphans    the fetches that all their clients have left
    unshared   hashes of the URLs whose responses could not be shared, so that later requests do not wait for each other
    """

    def __init__(self, size: int, max_object: int) -> None:
        self.size = size
        self.max_object = max_object
        self.used = 0  # bytes
        self.evictions = 0
        self.entries: dict[bytes, list[Entry]] = {}
        self.fetches: dict[bytes, dict[Fetch, None]] = {}
        self.orphans: set[Fetch] = set()
        self.unshared: dict[int, None] = {}
        self._by_use: OrderedDict[Entry, None] = OrderedDict()  # the least recently used one is first
        self._entry_bytes = 0  # the part of `used` that evictions would give back, sooner or later

    def __len__(self) -> int:
        return len(self._by_use)

    def find(self, url: bytes, scope: Hashable, lines: bytes) -> Entry | None:
        """Return the response that matches a request, fresh or not."""
        for entry in self.entries.get(url, ()):
            if entry.matches(scope, lines):
                self._by_use.move_to_end(entry)
                return entry
        return None

    def add(self, entry: Entry) -> None:
        """Store a whole response, unless one that it would replace was asked for later.

        It replaces the response of its variant, and all that have another Vary, since a request could match those too.
        """
        siblings = [each for each in self.entries.get(entry.url, ()) if each.scope == entry.scope]
        replaced = [each for each in siblings if each.varies_by != entry.varies_by or each.variant == entry.variant]
        if any(each.requested_at > entry.requested_at for each in replaced):
            return
        for each in replaced:
            self.remove(each)

        variants = self.entries.get(entry.url, [])
        if len(variants) >= VARIANTS_MAX:
            self.remove(variants[0])  # the oldest

        size = _size_of(entry)
        if self._reserve(size):
            entry.counted = size
            entry.content.users += 1
            self._entry_bytes += size + entry.content.counted
            self._by_use[entry] = None
            self.entries.setdefault(entry.url, []).append(entry)

    def remove(self, entry: Entry) -> None:
        """Forget a response, if it is still stored."""
        if entry in self._by_use:
            del self._by_use[entry]
            self.entries[entry.url].remove(entry)
            if not self.entries[entry.url]:
                del self.entries[entry.url]
            self.used -= entry.counted
            self._entry_bytes -= entry.counted + entry.content.counted
            self.release(entry.content)

    def invalidate(self, url: bytes) -> int:
        """Forget all responses for `url`, and return their number.  Those that are on their way are out of date too."""
        self.fetches.pop(url, None)
        entries = list(self.entries.get(url, ()))
        for entry in entries:
            self.remove(entry)
        return len(entries)

    def close(self) -> None:
        """Forget everything, and store nothing from now on."""
        self.entries = {}
        self.fetches = {}
        self._by_use = OrderedDict()
        self.size = 0
        self._entry_bytes = 0

    def stop_sharing(self, url: bytes) -> None:
        """Let no request wait for another one's fetch of `url`, until a response for it is worth waiting for."""
        self.unshared[hash(url)] = None
        if len(self.unshared) > UNSHARED_MAX:
            oldest = next(iter(self.unshared))
            del self.unshared[oldest]

    # Memory

    def grow(self, content: Content, length: int) -> bool:
        """Make room for a body of `length` bytes that is being fetched, and return whether there is room."""
        if length > self.max_object or not self._reserve(length - content.counted):
            return False
        content.counted = length
        return True

    def release(self, content: Content) -> None:
        """Note that one user of a body is done with it."""
        content.users -= 1
        if not content.users:
            self.used -= content.counted
            content.data = b""
            content.counted = 0

    def _reserve(self, size: int) -> bool:
        """Count `size` more bytes, and evict what is in their way.  Returns False if bodies in transit leave no room."""
        while self.used + size > self.size:
            in_transit = self.used - self._entry_bytes
            if in_transit + size > self.size:
                return False
            least_recently_used = next(iter(self._by_use))
            self.remove(least_recently_used)
            self.evictions += 1
        self.used += size
        return True


def _size_of(entry: Entry) -> int:
    """Return the memory of an entry without its body.  Clients choose the length of the URL, the scope and the variant."""
    key = [entry.url, repr(entry.scope), *entry.varies_by, *entry.variant, *entry.variant.values()]
    key_bytes = sum(TEXT_BYTES + len(text) for text in key)

    head = [(b"", entry.head.reason), *entry.head.fields]
    head_text_bytes = sum(len(name) + len(value) for name, value in head)
    head_bytes = FIELD_BYTES * len(head) + HEAD_COPIES * head_text_bytes
    return ENTRY_BYTES + key_bytes + head_bytes
