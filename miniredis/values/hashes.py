"""Hashes: a dict of fields.

`encoding` is the one that Redis would use, and as in Redis it never changes back.  It is `listpack` while there are at
most `hash-max-listpack-entries` fields and no field or value is longer than `hash-max-listpack-value`.  After that it
is `hashtable`.  A listpack becomes a `listpackex` when it gets room for the deadlines of its fields.
A *listpack* is Redis's compact form of a small collection: all elements in one string of bytes.

Next: keyspace/field_expiry.py, which says when an expired field is removed.

Source: Redis 7.2 `t_hash.c`, hashTypeTryConversion and hashTypeSet.
"""

from collections.abc import Iterable, Mapping, Sequence

from miniredis.keyspace.rules import is_expired
from miniredis.settings.typed_settings import RedisSettings
from miniredis.values.deadlines import Deadlines
from miniredis.values.indexed_dict import IndexedDict
from serving.shrinking import CHECKED_LENGTHS, shrink

DEADLINE_MAX_MS = 2**46 - 1
"""The latest deadline that Redis accepts for a field.  It is in the year 4199."""


class Hash(IndexedDict[bytes]):
    """A dict from fields to values, in the order of insertion.  Only the methods of this class may change it."""

    __slots__ = ("deadlines",)

    def __init__(self, pairs: Mapping[bytes, bytes] | Iterable[tuple[bytes, bytes]] = ()) -> None:
        super().__init__(pairs)
        self.encoding = "listpack"
        self.index = self.element_bytes = None
        self.deadlines: Deadlines | None = None  # only while a field has one

    def put(self, words: Sequence[bytes], settings: RedisSettings) -> int:
        """Set fields, and return how many are new.  `words` alternates fields and values.  Converts where Redis would.

        A field keeps its deadline.
        """
        before = len(self)
        if self.encoding != "hashtable":
            self._make_room(words, settings)

        if self.element_bytes is not None:  # the total length is being tracked, so each field must be measured
            for at in range(0, len(words), 2):
                field = words[at]
                value = words[at + 1]
                if field in self:
                    self.element_bytes += len(value) - len(self[field])
                else:
                    self.element_bytes += len(field) + len(value)
                self[field] = value
        elif len(words) == 2:  # the fast path for one field
            field, value = words
            self[field] = value
        else:
            self.update(zip(words[::2], words[1::2], strict=True))

        if self.index is not None:
            self._index_newest(self.index, len(self) - before)
        if len(self) > settings.hash_max_listpack_entries:
            self.encoding = "hashtable"
        return len(self) - before

    def _make_room(self, words: Sequence[bytes], settings: RedisSettings) -> None:
        """Convert as if all the fields were new, so that a hash that will be large is never packed first."""
        longest = settings.hash_max_listpack_value
        if len(words) == 2:
            field, value = words
            if len(field) > longest or len(value) > longest:
                self.encoding = "hashtable"
        elif len(words) > 2 * settings.hash_max_listpack_entries or max(map(len, words)) > longest:
            self.encoding = "hashtable"

    def remove(self, key: bytes) -> bool:
        """Remove the field `key` with its deadline, and return whether it existed."""
        value = self.pop(key, None)  # a call of IndexedDict's method would slow every HDEL
        if value is None:
            return False
        if self.element_bytes is not None:
            self.element_bytes -= len(key) + len(value)
        if len(self) in CHECKED_LENGTHS:  # a dict does not give memory back by itself
            shrink(self)
        if self.index is not None:
            self.index.discard(key)
        if self.deadlines:
            self._drop_deadline(key)
        return True

    def copy(self) -> Hash:
        """Return an equal hash that shares nothing that can change."""
        copy = Hash(self)
        copy.encoding = self.encoding
        copy.index = self.index.copy() if self.index else None
        copy.deadlines = Deadlines(self.deadlines.items()) if self.deadlines else None
        return copy

    # -- deadlines --------------------------------------------------------------------------------------------------

    def deadline(self, field: bytes) -> int | None:
        """Return when `field` expires, in ms since 1970, or None if it never does."""
        return self.deadlines.get(field) if self.deadlines else None

    def make_room_for_deadlines(self) -> None:
        if self.encoding == "listpack":
            self.encoding = "listpackex"

    def let_expire(self, field: bytes, at_ms: int) -> None:
        """Let `field`, which must exist, expire at `at_ms`."""
        if self.deadlines is None:
            self.deadlines = Deadlines()
        self.deadlines.set(field, max(at_ms, 1))  # in a snapshot, 0 means never

    def persist(self, field: bytes) -> bool:
        """Remove the deadline of `field`, and return whether it had one.  The field then comes last."""
        if not self._drop_deadline(field):
            return False
        self[field] = self.pop(field)
        return True

    def remove_expired(self, now_ms: int, most: int) -> list[bytes]:
        """Remove up to `most` fields that have expired by `now_ms`, the earliest first, and return them."""
        removed: list[bytes] = []
        while len(removed) < most and self.deadlines:
            at_ms, field = self.deadlines.earliest()
            if not is_expired(at_ms, now_ms):
                break
            self.remove(field)
            removed.append(field)
        return removed

    def _drop_deadline(self, field: bytes) -> bool:
        if not self.deadlines or not self.deadlines.discard(field):
            return False
        if not self.deadlines:
            self.deadlines = None
        return True

    def in_order(self) -> Iterable[bytes]:
        """Return the fields in Redis's order.  A `listpackex` begins with those that expire, the earliest first."""
        deadlines = self.deadlines
        if not deadlines or self.encoding == "hashtable":
            return self
        expiring = sorted(reversed(deadlines), key=deadlines.__getitem__)  # of equal ones, the last set comes first
        persistent = [field for field in self if field not in deadlines]
        return expiring + persistent
