"""Sets: a dict whose values are all None.

Python's own set is not used, because it orders bytes by a hash that differs per process.  A simulation could not be
replayed with it.  A dict keeps the order of insertion, as a listpack does.

`encoding` is the one that Redis would use, and as in Redis it never changes back:

    intset       while every member spells an integer, and there are at most `set-max-intset-entries`
    listpack     up to `set-max-listpack-entries` members, none longer than `set-max-listpack-value`
    hashtable    after

An intset is kept sorted by Redis, so it replies in numeric order; here it is sorted when somebody asks for it whole.

Source: Redis 7.2 `t_set.c`, setTypeAddAux.
"""

from collections.abc import Iterable, Sequence
from itertools import filterfalse

from miniredis.numbers import parse_integer
from miniredis.settings.typed_settings import RedisSettings
from miniredis.values.indexed_dict import IndexedDict


class Set(IndexedDict[None]):
    """The members, in the order of insertion.  For an intset, `members` returns them in numeric order."""

    __slots__ = ()

    def __init__(self, members: Iterable[bytes] = ()) -> None:
        super().__init__(dict.fromkeys(members))
        self.encoding = "intset"
        self.index = self.element_bytes = None

    # -- changing -----------------------------------------------------------------------------------------------

    def make_room(self, members: Sequence[bytes], settings: RedisSettings) -> None:
        """Choose the encoding of an empty set, or convert where Redis would, before `members` come in.

        The guess is that all of them are new, so that a set that will be large is never packed first.
        """
        count = len(members)
        if not self:
            if count <= settings.set_max_intset_entries and parse_integer(members[0]) is not None:
                self.encoding = "intset"
            elif count <= settings.set_max_listpack_entries:
                self.encoding = "listpack"
            else:
                self.encoding = "hashtable"
        elif self.encoding != "hashtable":
            limit = settings.set_max_intset_entries if self.encoding == "intset" else settings.set_max_listpack_entries
            if count > limit:
                self.encoding = "hashtable"

    def add(self, members: Iterable[bytes], settings: RedisSettings) -> int:
        """Add `members`, converting where Redis would, and return how many are new."""
        before = len(self)
        if self.element_bytes is not None:
            members = dict.fromkeys(filterfalse(self.__contains__, members))  # only the new ones, and each once
            self.element_bytes += sum(map(len, members))

        # A small set takes the members one by one, because each may convert it.
        if self.encoding != "hashtable":
            members = iter(members)  # the loop leaves the rest of them when the set has become a hashtable
            for member in members:
                if member not in self:
                    self._convert_for(member, settings)
                    self[member] = None
                    if self.encoding == "intset" and len(self) > settings.set_max_intset_entries:
                        self.encoding = "hashtable"
                    if self.encoding == "hashtable":
                        break

        if self.encoding == "hashtable":
            self.update(dict.fromkeys(members))
            if self.index is not None:
                self._index_newest(self.index, len(self) - before)
        return len(self) - before

    def _convert_for(self, member: bytes, settings: RedisSettings) -> None:
        """Convert an intset or a listpack where Redis would, before `member` is added, which is new."""
        if self.encoding == "intset":
            if parse_integer(member) is not None:
                return
            self._unpack_integers()
            longest = max(map(len, self), default=0)
        else:
            longest = 0
        few = len(self) < settings.set_max_listpack_entries
        short = max(longest, len(member)) <= settings.set_max_listpack_value
        self.encoding = "listpack" if few and short else "hashtable"

    def become_intset(self, settings: RedisSettings) -> None:
        """Convert to an intset if the members allow it.  SINTERSTORE does this with its result."""
        if len(self) > settings.set_max_intset_entries:
            return
        if all(parse_integer(member) is not None for member in self):
            self.encoding = "intset"

    def _unpack_integers(self) -> None:
        """Sort the members numerically, because an intset becomes a listpack in that order."""
        members = sorted(self, key=int)
        self.clear()
        self.update(dict.fromkeys(members))

    # -- reading ------------------------------------------------------------------------------------------------

    def members(self) -> Sequence[bytes]:
        """Return all members, in Redis's order if the encoding has a fixed one."""
        return sorted(self, key=int) if self.encoding == "intset" else list(self)
