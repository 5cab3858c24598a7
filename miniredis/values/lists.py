"""Lists, stored in a deque.  Like Redis's quicklist, a deque is a chain of blocks (of 64 elements), fast at both ends.

Redis keeps a short list as a *listpack*, which is one string of bytes, and a long one as a chain of such *nodes*.

`encoding` is what Redis would call it: `listpack` while the whole list fits `list-max-listpack-size`, then `quicklist`.  It
is a `listpack` again when the list has shrunk to half of that setting, so that a list on the border does not flip at every
push.  `packed_size` is the size that the listpack would have, in bytes.  It becomes None when the list grows long, and is
measured again when it is needed.

Redis looks at its nodes when it converts back: a list whose last few elements happen to lie in two of them stays a
quicklist a little longer than here.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from itertools import islice

from miniredis.rdb import listpack, quicklist
from miniredis.settings.typed_settings import RedisSettings

ENTRY_MIN = 2  # bytes that an element takes at least
POP_COST = 2  # to pop an element costs more than to copy so many
SKIPPED_MAX = 64  # elements that a slice walks past; for more, turning the deque is faster


class List(deque[bytes]):
    """The elements, head first."""

    __slots__ = ("element_bytes", "encoding", "packed_size")

    def __init__(self, elements: Iterable[bytes] = ()) -> None:
        super().__init__(elements)
        self.encoding = "listpack"
        self.packed_size: int | None = listpack.EMPTY_SIZE if not self else None
        self.element_bytes: int | None = None  # the total length of the elements; see keyspace/sizes.py

    @classmethod
    def from_chain(cls, elements: Sequence[bytes], settings: RedisSettings) -> List:
        """Build a list as Redis builds a quicklist.  The result is a listpack if all elements fit into one node."""
        made = cls(elements)
        bytes_max, count_max = quicklist.limits(settings.list_max_listpack_size)
        size = listpack.EMPTY_SIZE
        for number, element in enumerate(elements):
            expected = size + len(element) + quicklist.ESTIMATED_OVERHEAD
            is_full = count_max is not None and number >= count_max
            if number > 0 and (is_full or expected > bytes_max):  # a node always takes its first element
                made.encoding = "quicklist"
                return made
            size += listpack.entry_size(element)
        made.packed_size = size
        return made

    def slice(self, start: int, stop: int) -> list[bytes]:
        """Return the elements from position `start` up to `stop`.  A deque itself cannot be sliced."""
        if start <= SKIPPED_MAX:
            return list(islice(self, start, stop))

        # To turn the deque like a ring only moves pointers, and takes the shorter way.  It would end an iteration over
        # the list, but none outlasts its command: a snapshot reads in a forked process, or reads everything at once.
        self.rotate(-start)
        try:
            return list(islice(self, stop - start))
        finally:
            self.rotate(start)

    def keep(self, start: int, stop: int, settings: RedisSettings) -> None:
        """Remove all elements but those from position `start` up to `stop`, and convert back where Redis would."""
        kept_count = stop - start
        removed_count = len(self) - kept_count
        if removed_count * POP_COST <= kept_count:
            removed = [self.pop() for _ in range(len(self) - stop)]
            if start:
                removed += [self.popleft() for _ in range(start)]
            self.give_back(removed, settings)
            return

        # So much goes that it is faster to refill the list, and to measure it again.
        kept = self.slice(start, stop)
        self.clear()
        self.extend(kept)
        self.packed_size = None
        if self.element_bytes is not None:
            self.element_bytes = sum(map(len, kept))
        self.give_back((), settings)

    def make_room(self, added: Iterable[bytes], settings: RedisSettings) -> None:
        """Update the sizes, and convert where Redis would.  Call this before the elements are added."""
        if self.element_bytes is not None:
            added = tuple(added)  # an iterator could be read only once
            self.element_bytes += sum(map(len, added))
        if self.encoding != "listpack":
            if self.packed_size is not None:
                self.packed_size += sum(map(listpack.entry_size, added))
            return
        added = list(added)
        bytes_max, count_max = quicklist.limits(settings.list_max_listpack_size)
        size = self._size()

        # Redis counts the bytes of the new elements without their headers.
        too_large = size + sum(map(len, added)) > bytes_max
        too_many = count_max is not None and len(self) + len(added) > count_max
        if too_large or too_many:
            self.encoding = "quicklist"
            self.packed_size = None
        else:
            self.packed_size = size + sum(map(listpack.entry_size, added))

    def give_back(self, removed: Iterable[bytes], settings: RedisSettings) -> None:
        """Update the sizes, and convert back where Redis would.  Call this after the elements were removed."""
        if self.element_bytes is not None:
            removed = tuple(removed)  # an iterator could be read only once
            self.element_bytes -= sum(map(len, removed))
        if self.packed_size is not None:
            self.packed_size -= sum(map(listpack.entry_size, removed))
        if self.encoding == "listpack":
            return

        # Convert back at half of the limit, which is either a size or a count.
        bytes_max, count_max = quicklist.limits(settings.list_max_listpack_size)
        if count_max is None:
            bytes_max //= 2
        elif len(self) > count_max // 2:
            return
        may_fit = len(self) * ENTRY_MIN <= bytes_max  # a long list need not be measured
        if may_fit and self._size() <= bytes_max:
            self.encoding = "listpack"

    def _size(self) -> int:
        if self.packed_size is None:
            self.packed_size = listpack.size_of(self)
        return self.packed_size
