"""Dotted version vectors: which writes of a key have replaced which, and which are concurrent.

    vector     {a: 3, b: 2}                     the writes that this copy has seen: a's up to 3, and b's up to 2
    siblings   (b, 2) "milk"   (a, 3) "eggs"    those that no write has replaced, each with its dot

A dot names one write: the actor that made it, and a counter.  A dot that the vector covers and that is not among the
siblings has been replaced.  That one rule decides `write` and `surviving`; no clock takes part.

A counter is one more than the highest in the vector, as in a Lamport clock.  So entries can be compared by age, and the
oldest are pruned.

Sources: Dynamo §4.4; Preguiça et al., "Dotted Version Vectors" (2010).  Next: replica.py chooses the actors.
"""

from functools import partial
from typing import NamedTuple

import msgpack

Vector = dict[int, tuple[int, int]]
"""Two numbers for each actor, such as `a: (3, 5)`.  The first is a's highest counter, and only it decides what is covered.

The second says when a sibling of a was last read or written: when the key's counter was 5.  It is never below the first.
"""
Dot = tuple[int, int]
"""The name of one write: its actor and its counter."""
Headers = tuple[tuple[str, str], ...]

ACTORS_MAX = 50
"""The entries that a vector keeps besides those of its siblings.  Riak has the same number."""
UNSEEN = (0, 0)
LIVE, DELETED = b"v", b"t"
"""The first byte of an encoded copy.  It identifies a deleted key without decoding."""
NIL = b"\xc0"
"""How msgpack encodes None.  An encoded copy without this byte has no tombstone."""


class Sibling(NamedTuple):
    """One write.  The value of a delete is None; such a sibling is called a tombstone."""

    actor: int
    counter: int
    stamp_us: int
    headers: Headers
    value: bytes | None


class Versions(NamedTuple):
    """One copy of a key.  It is never changed; `write` and `merge` return a new one."""

    vector: Vector
    siblings: tuple[Sibling, ...]

    @property
    def exists(self) -> bool:
        """Whether any sibling has a value."""
        for sibling in self.siblings:  # noqa: SIM110  every write asks this, and a generator takes four times as long
            if sibling.value is not None:
                return True
        return False

    def context(self) -> Vector:
        """Return the context of a write that replaces all these siblings."""
        context = self.vector.copy()
        _mark_as_used(context, self.siblings)
        return context

    def last_write(self) -> "Versions":
        """Return this copy with only the sibling that is newest by the wall clock.  The others are hidden, not merged."""
        if len(self.siblings) < 2:
            return self
        newest = max(self.siblings, key=lambda each: (each.stamp_us, each.counter))
        return Versions(self.context(), (newest,))


NOTHING = Versions({}, ())


def covers(vector: Vector, sibling: Sibling) -> bool:
    """Return whether `vector` has seen the write that made `sibling`."""
    return vector.get(sibling.actor, UNSEEN)[0] >= sibling.counter


def join(one: Vector, other: Vector) -> Vector:
    """Return the vector that has seen all that either vector has seen."""
    joined = dict(one)
    for actor, entry in other.items():
        known = joined.setdefault(actor, entry)
        if known != entry:
            joined[actor] = (max(known[0], entry[0]), max(known[1], entry[1]))
    return joined


def write(
    held: Versions, context: Vector, actor: int, stamp_us: int, headers: Headers, value: bytes | None
) -> Versions:
    """Return `held` with a new sibling, which replaces exactly the siblings that `context` covers."""
    vector = join(held.vector, context)
    counter = _latest(vector) + 1
    vector[actor] = (counter, counter)
    concurrent = [sibling for sibling in held.siblings if not covers(context, sibling)]
    return _normalised(vector, [*concurrent, Sibling(actor, counter, stamp_us, headers, value)])


def surviving(dots: set[Dot], seen: dict[int, int], other_dots: set[Dot], other_seen: dict[int, int]) -> set[Dot]:
    """Return the dots of the siblings that stay when two copies meet.

    Each copy holds some dots, and has seen each actor's writes up to a counter.  A dot stays unless the other copy has
    seen it and no longer holds it.
    """
    in_both = dots & other_dots
    new_to_other = {(actor, counter) for actor, counter in dots if counter > other_seen.get(actor, 0)}
    new_to_this = {(actor, counter) for actor, counter in other_dots if counter > seen.get(actor, 0)}
    return in_both | new_to_other | new_to_this


def merge(one: Versions, other: Versions) -> Versions:
    """Return what two copies know together: the siblings that survive, and all that either copy has seen."""
    ours = _by_dot(one.siblings)
    theirs = _by_dot(other.siblings)
    dots = surviving(set(ours), _counters(one.vector), set(theirs), _counters(other.vector))
    siblings = [ours.get(dot) or theirs[dot] for dot in dots]
    return _normalised(join(one.vector, other.vector), siblings)


def _by_dot(siblings: tuple[Sibling, ...]) -> dict[Dot, Sibling]:
    return {sibling[:2]: sibling for sibling in siblings}  # the first two fields are the dot


def _counters(vector: Vector) -> dict[int, int]:
    return {actor: entry[0] for actor, entry in vector.items()}


def _latest(vector: Vector) -> int:
    """Return the highest counter that `vector` knows of.  The second number of an entry is the higher one."""
    latest = 0
    for _, used in vector.values():
        if used > latest:
            latest = used
    return latest


def _mark_as_used(vector: Vector, siblings: tuple[Sibling, ...]) -> int:
    """Mark the entries of the siblings' actors as just used, and return the highest counter of `vector`.

    Without the mark, the write that replaces an old sibling could prune the entry that says so.
    """
    latest = _latest(vector)
    for actor, _, _, _, _ in siblings:
        vector[actor] = (vector[actor][0], latest)
    return latest


def _normalised(vector: Vector, siblings: list[Sibling]) -> Versions:
    """Prune the vector and sort both parts, so that equal copies have equal bytes on all nodes."""
    if len(vector) > ACTORS_MAX:
        newest = sorted(vector, key=lambda actor: (vector[actor][1], actor))[-ACTORS_MAX:]
        vector = {actor: vector[actor] for actor in (*newest, *(sibling.actor for sibling in siblings))}
    if len(siblings) > 1:
        siblings.sort(key=lambda sibling: (sibling.counter, sibling.actor))
    if len(vector) > 1:
        vector = dict(sorted(vector.items()))
    return _as_versions((vector, tuple(siblings)))


# These do what `_make` of a NamedTuple does, without a call in Python.
_as_sibling = partial(tuple.__new__, Sibling)
_as_versions = partial(tuple.__new__, Versions)
_pack = msgpack.Packer().pack


def encode(versions: Versions) -> bytes:
    """Return a copy as it is stored and sent.  NOTHING is no bytes."""
    if not versions.siblings:
        return b""
    packed: bytes = _pack(versions)
    return (LIVE if versions.exists else DELETED) + packed


def decode(copy: bytes) -> Versions:
    """Return the versions in the bytes that `encode` has made."""
    if not copy:
        return NOTHING
    vector, siblings = msgpack.unpackb(copy[1:], use_list=False, strict_map_key=False)
    return _as_versions((vector, tuple(map(_as_sibling, siblings))))


def merge_encoded(one: bytes, other: bytes) -> bytes:
    """Return the merge of two encoded copies.  They are decoded only if they differ."""
    if one == other or not one or not other:
        return one or other
    return encode(merge(decode(one), decode(other)))


def may_have_siblings(start: bytes) -> bool:
    """Return False if the first bytes of an encoded copy show that it has only one sibling."""
    unpacker = msgpack.Unpacker(max_buffer_size=len(start) + 1)
    unpacker.feed(start[1:])
    try:
        unpacker.read_array_header()
        unpacker.skip()  # the vector
        return bool(unpacker.read_array_header() != 1)
    except (msgpack.OutOfData, ValueError):
        return True


def without_deleted_values(copy: bytes) -> bytes:
    """Return an encoded copy without its values if its last write is a delete, and otherwise unchanged.

    The vector still covers those values, so every node that merges the result drops them too.
    """
    held = decode(copy)
    if not held.exists or held.last_write().exists:
        return copy
    return encode(Versions(held.vector, tuple(sibling for sibling in held.siblings if sibling.value is None)))


def overwrite(copy: bytes, context: Vector, actor: int, stamp_us: int, headers: Headers, value: bytes | None) -> bytes:
    """Return an encoded copy whose only sibling is new.  It replaces all of `copy`, and all that `context` covers.

    The result is that of `write` with the copy's own context added.  Every SET comes here, so no Versions are built.
    """
    vector: Vector
    if copy:
        vector, siblings = msgpack.unpackb(copy[1:], use_list=False, strict_map_key=False)
    else:
        vector = {}
        siblings = ()
    latest = _mark_as_used(vector, siblings)
    if context:
        vector = join(vector, context)
        latest = max(latest, _latest(context))
    stays_normalised = not context and actor in vector and len(vector) <= ACTORS_MAX
    vector[actor] = (latest + 1, latest + 1)
    sibling = (actor, latest + 1, stamp_us, headers, value)
    if stays_normalised:
        packed: bytes = _pack((vector, (sibling,)))
    else:
        packed = _pack(_normalised(vector, [_as_sibling(sibling)]))
    kind = DELETED if value is None else LIVE
    return kind + packed
