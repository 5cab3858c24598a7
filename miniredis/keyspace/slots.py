"""Hash slots: Redis Cluster divides all keys into 16,384 slots, and gives each slot to one master.

A key's slot is its CRC-16 modulo 16,384.  If the key has a *hash tag*, which is some text between braces, only the tag is
hashed.  So `{user:7}:cart` and `{user:7}:orders` are always on the same node, and one transaction can change both.

A set of slots is an integer, whose bit n stands for slot n.  A loop over all slots would take milliseconds in Python, but
`&` and `|` on such integers take about a microsecond.

Source: "Redis cluster specification", Key distribution model.
"""

import re
from binascii import crc_hqx
from collections import defaultdict
from functools import lru_cache

from miniredis.keyspace.buckets import Buckets
from serving.shrinking import shrink

SLOTS = 16384
SLOT_MASK = SLOTS - 1  # `& SLOT_MASK` is `% SLOTS`
ALL_SLOTS = (1 << SLOTS) - 1
OPENING_BRACE = ord("{")


def key_slot(key: bytes) -> int:
    """Return the slot of `key`.

    >>> key_slot(b"foo"), key_slot(b"{foo}:1"), key_slot(b"{}foo")
    (12182, 12182, 9500)
    """
    if OPENING_BRACE in key:
        key = hash_tag(key) or key  # an empty tag does not count
    return crc_hqx(key, 0) & SLOT_MASK


def hash_tag(key: bytes) -> bytes:
    """Return what is between the first `{` of `key` and the next `}`, or b"" if there are no such braces."""
    _, _, after_brace = key.partition(b"{")
    tag, closing_brace, _ = after_brace.partition(b"}")
    return tag if closing_brace else b""


def slot_range(first: int, last: int) -> int:
    """Return the set of the slots from `first` to `last`."""
    return (1 << (last + 1)) - (1 << first)


def digits_of(slots: int) -> str:
    """Return a text whose character n is "1" if slot n is in the set, and otherwise "0"."""
    return f"{slots:0{SLOTS}b}"[::-1]


@lru_cache(256)
def ranges_of(slots: int) -> tuple[tuple[int, int], ...]:
    """Return the first and the last slot of each run of consecutive slots.

    >>> ranges_of(slot_range(0, 99) | 1 << 500)
    ((0, 99), (500, 500))
    """
    runs = re.finditer("1+", digits_of(slots))
    return tuple((run.start(), run.end() - 1) for run in runs)


class SlotIndex[Item]:
    """Channels or blocked clients by their slots, so that the move of one slot need not look at all of them."""

    def __init__(self) -> None:
        self._items: dict[int, dict[Item, None]] = {}

    def add(self, key: bytes, item: Item) -> None:
        """Enter `item` under the slot of `key`."""
        self._items.setdefault(key_slot(key), {})[item] = None

    def remove(self, key: bytes, item: Item) -> None:
        """Remove `item`, which was added with `key`."""
        slot = key_slot(key)
        items = self._items[slot]
        del items[item]
        if items:
            shrink(items)
        else:
            del self._items[slot]
            shrink(self._items)

    def within(self, slots: int) -> list[Item]:
        """Return the items of a set of slots."""
        found: list[Item] = []
        if self._items:
            for first, last in ranges_of(slots):
                for slot in range(first, last + 1):
                    found.extend(self._items.get(slot, ()))
        return found


class KeysBySlot(Buckets):
    """The index of a cluster node's keys, which also finds those of one slot.  A single server does not pay for that."""

    __slots__ = ("by_slot",)

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.by_slot: defaultdict[int, dict[bytes, None]] = defaultdict(dict)  # only the slots that have keys

    def add(self, key: bytes) -> None:
        Buckets.add(self, key)
        self.by_slot[key_slot(key)][key] = None

    def discard(self, key: bytes) -> None:
        Buckets.discard(self, key)
        slot = key_slot(key)
        keys = self.by_slot[slot]
        del keys[key]
        if not keys:
            del self.by_slot[slot]

    def count_in(self, slot: int) -> int:
        return len(self.by_slot.get(slot, ()))

    def some_in(self, slot: int, count: int) -> list[bytes]:
        """Return up to `count` keys of `slot`.

        A resharding deletes these keys and asks again.  An iteration would pass all their empty places each time, but
        `popitem` removes them.
        """
        keys = self.by_slot.get(slot, {})
        newest = [keys.popitem() for _ in range(min(count, len(keys)))]
        keys.update(reversed(newest))
        return [key for key, _ in newest]
