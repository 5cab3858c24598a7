"""Building values from the elements in a file.  Duplicates are refused, and the encoding is chosen.

A file may come from a server with other settings.  So the encoding follows from the limits of this server, as if the
elements were added one by one.  As in Redis, there are two exceptions.  A packed value is unpacked only if it has too
many elements, not if one is too long.  And a list of several nodes stays a quicklist.

A small value is made in one step.  A large one grows in many, so that clients are served in between.
"""

import math
from collections.abc import Iterable, Sequence

from miniredis.numbers import parse_integer
from miniredis.rdb import listpack, quicklist
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.format import Limits
from miniredis.values.hashes import DEADLINE_MAX_MS, Hash
from miniredis.values.lists import List
from miniredis.values.sets import Set
from miniredis.values.sorted_sets import SortedSet


def make_list(elements: list[bytes], limits: Limits, *, chained: bool = False) -> List:
    """Build a list.  If it is `chained` (read from several nodes), it stays a quicklist however short it is."""
    value = List(elements)
    bytes_max, count_max = quicklist.limits(limits.list_max_listpack_size)
    small = (
        not chained
        and (count_max is None or len(elements) <= count_max)
        and len(elements) <= bytes_max // 2  # an entry takes two bytes at least
        and _fits_listpack(elements, bytes_max)
    )
    value.encoding = "listpack" if small else "quicklist"
    return value


def _fits_listpack(elements: list[bytes], bytes_max: int) -> bool:
    """Return whether a listpack of `elements` has at most `bytes_max`.  An estimate is enough for most lists."""
    at_most = listpack.EMPTY_SIZE + sum(map(len, elements)) + listpack.OVERHEAD_MAX * len(elements)
    return at_most <= bytes_max or listpack.size_of(elements) <= bytes_max


def make_set(members: list[bytes], limits: Limits, *, packed: bool = False) -> Set:
    """Build a set.  If it is `packed` (read from a listpack), it stays so unless it has too many members."""
    value = Set(members)
    if len(value) != len(members):
        raise Corrupt("a set with the same member twice", 0)
    value.encoding = _set_encoding(members, limits, packed)
    return value


def _set_encoding(members: list[bytes], limits: Limits, packed: bool) -> str:
    if packed:
        return "listpack" if len(members) <= limits.set_max_listpack_entries else "hashtable"
    if len(members) > limits.set_max_intset_entries:  # then Redis builds a hash table from the start
        return "hashtable"
    if all(parse_integer(member) is not None for member in members):
        return "intset"
    few = len(members) <= limits.set_max_listpack_entries
    return "listpack" if few and _longest(members) <= limits.set_max_listpack_value else "hashtable"


def make_hash(items: list[bytes], limits: Limits, *, packed: bool = False) -> Hash:
    """Build a hash from `items`, which alternates fields and values."""
    if len(items) % 2:
        raise Corrupt("a hash whose last field has no value", 0)
    words = iter(items)
    value = Hash(zip(words, words))  # noqa: B905  the length is even, and the keyword would slow a start
    if len(value) * 2 != len(items):
        raise Corrupt("a hash with the same field twice", 0)
    small = len(value) <= limits.hash_max_listpack_entries
    if small and not packed:
        small = _longest(items) <= limits.hash_max_listpack_value
    value.encoding = "listpack" if small else "hashtable"
    return value


def make_expiring_hash(items: list[bytes], deadlines: Sequence[int], limits: Limits, *, packed: bool = False) -> Hash:
    """Build a hash as `make_hash` does.  `deadlines` has one for each field, in ms since 1970; 0 means never."""
    value = make_hash(items, limits, packed=packed)
    value.make_room_for_deadlines()
    pairs = list(zip(value, deadlines, strict=True))
    if packed:
        pairs.reverse()  # of equal deadlines, the one that is set last comes first
    _let_expire(value, pairs)
    return value


def _let_expire(value: Hash, deadlines: Iterable[tuple[bytes, int]]) -> None:
    for field, at_ms in deadlines:
        if not 0 <= at_ms <= DEADLINE_MAX_MS:
            raise Corrupt(f"a field that expires at {at_ms}", 0)
        if at_ms:
            value.let_expire(field, at_ms)


def make_sorted_set(pairs: list[tuple[bytes, float]], limits: Limits, *, packed: bool = False) -> SortedSet:
    """Build a sorted set from pairs of a member and its score."""
    for _, score in pairs:
        if math.isnan(score):
            raise Corrupt("a score that is not a number", 0)
    small = len(pairs) <= limits.zset_max_listpack_entries
    if small and not packed:
        members = [member for member, _ in pairs]
        small = _longest(members) <= limits.zset_max_listpack_value

    if small and not packed:  # a new listpack keeps whole scores as integers, so -0 becomes 0
        pairs = [(member, score + 0.0) for member, score in pairs]
    value = SortedSet(pairs)
    if len(value) != len(pairs):
        raise Corrupt("a sorted set with the same member twice", 0)
    value.encoding = "listpack" if small else "skiplist"
    return value


def _longest(texts: list[bytes]) -> int:
    return max(map(len, texts), default=0)


# Large values


def grow_set(value: Set, members: list[bytes]) -> None:
    """Add some members to a set that is too large for a packed encoding."""
    expected = len(value) + len(members)
    value.encoding = "hashtable"
    value.update(dict.fromkeys(members))
    if len(value) != expected:
        raise Corrupt("a set with the same member twice", 0)


def grow_hash(value: Hash, items: list[bytes], deadlines: Sequence[int] = ()) -> None:
    """Add some fields to a hash that is too large for a listpack.  The arguments are those of `make_expiring_hash`."""
    expected = len(value) + len(items) // 2
    value.encoding = "hashtable"
    value.update(zip(items[::2], items[1::2], strict=True))
    if len(value) != expected:
        raise Corrupt("a hash with the same field twice", 0)
    _let_expire(value, zip(items[::2], deadlines, strict=False))


def grow_sorted_set(value: SortedSet, pairs: list[tuple[bytes, float]]) -> None:
    """Add some members to a sorted set that is too large for a listpack."""
    value.encoding = "skiplist"
    for member, score in pairs:
        if math.isnan(score):
            raise Corrupt("a score that is not a number", 0)
        if member in value.scores:
            raise Corrupt("a sorted set with the same member twice", 0)
        value.add(member, score)
