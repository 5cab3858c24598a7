"""Vector clocks: which writes of a key have replaced which, and which are concurrent.

    vector     {a: 3, b: 2}                     the writes that this copy has seen: a's up to 3, and b's up to 2
    siblings   (b, 2) "milk"   (a, 3) "eggs"    those that no write has replaced, each with its dot

A *dot* names one write by an actor and a counter.  The *actor* stands for the node that made the write.  A vector *covers*
the dots that it has seen.  A dot that the vector covers and that is not among the siblings has been replaced.  That one
rule decides `write` and `surviving`; the time of day takes no part.  A vector clock with dots is called a dotted version
vector.

A read gives the vector to the client, which sends it back as the *context* of its next write:

    write               its context     the siblings afterwards          the vector
    "milk" through a    {}              (a, 1) "milk"                    {a: 1}
    "eggs" through b    {}              (a, 1) "milk", (b, 2) "eggs"     {a: 1, b: 2}     its client had not seen "milk"
    "both" through a    {a: 1, b: 2}    (a, 3) "both"                    {a: 3, b: 2}     its client had read both

A new counter is one more than the highest in the vector, as in a Lamport clock.  So entries can be compared by age, and
the least recently used ones are pruned when a vector grows too long.

The idea is in the part "The rules".  The parts after it keep a vector short, and turn a copy into bytes.

Sources: Dynamo §4.4; Preguiça et al., "Dotted Version Vectors" (2010).  Next: replica.py chooses the actors.
"""

from functools import partial
from typing import NamedTuple

import msgpack

Vector = dict[int, tuple[int, int]]
"""A vector clock.  It has the entry `(counter, last_used)` for each actor.

counter      the actor's highest counter; it alone decides which dots are covered
last_used    the key's highest counter at the time when a sibling of this actor was last read or written; it decides
             which entries are pruned, and is never below `counter`

To follow the rules, read only `counter`.  The part "Pruning" says why `last_used` is needed.
"""
Dot = tuple[int, int]
"""The name of one write: its actor and its counter."""
Headers = tuple[tuple[str, str], ...]
"""The HTTP headers that are stored with a value, such as its content type."""

ACTORS_MAX = 50
"""The entries that a vector keeps besides those of its siblings.  Riak has the same number."""
UNSEEN = (0, 0)
"""The entry for an actor that a vector does not have."""
LIVE = b"v"
DELETED = b"t"
"""An encoded copy begins with LIVE or DELETED, so a deleted key is recognised without decoding."""
NIL = b"\xc0"
"""How msgpack encodes None.  replica.py looks for it, since an encoded copy without this byte has no tombstone."""


class Sibling(NamedTuple):
    """One write.  The value of a delete is None; such a sibling is called a tombstone."""

    actor: int
    counter: int
    stamp_us: int  # by the wall clock of the node that made the write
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
        _mark_as_used(context, self.siblings)  # only for pruning: no counter changes
        return context

    def last_write(self) -> "Versions":
        """Return this copy with only the sibling that is newest by the wall clock.  The others are hidden, not merged."""
        if len(self.siblings) < 2:
            return self
        newest = max(self.siblings, key=lambda each: (each.stamp_us, each.counter))
        # The client's next write replaces the hidden siblings too, so `context` protects their entries from pruning.
        return Versions(self.context(), (newest,))


NOTHING = Versions({}, ())


# The rules


def covers(vector: Vector, sibling: Sibling) -> bool:
    """Return whether `vector` has seen the write that made `sibling`."""
    counter, _ = vector.get(sibling.actor, UNSEEN)
    return counter >= sibling.counter


def join(one: Vector, other: Vector) -> Vector:
    """Return the vector that has seen all that either vector has seen."""
    joined = dict(one)
    for actor, entry in other.items():
        known = joined.setdefault(actor, entry)
        if known != entry:
            known_counter, known_last_used = known
            counter, last_used = entry
            joined[actor] = (max(known_counter, counter), max(known_last_used, last_used))
    return joined


def write(
    held: Versions, context: Vector, actor: int, stamp_us: int, headers: Headers, value: bytes | None
) -> Versions:
    """Return the copy `held` with a new sibling, which replaces exactly the siblings that `context` covers."""
    vector = join(held.vector, context)
    counter = _highest_counter(vector) + 1
    vector[actor] = (counter, counter)  # this write is also the entry's last use
    new_sibling = Sibling(actor, counter, stamp_us, headers, value)
    concurrent = [sibling for sibling in held.siblings if not covers(context, sibling)]
    return _normalised(vector, [*concurrent, new_sibling])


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
    """Return each sibling under its dot."""
    return {(sibling.actor, sibling.counter): sibling for sibling in siblings}


def _counters(vector: Vector) -> dict[int, int]:
    """Return the highest counter of each actor."""
    return {actor: counter for actor, (counter, _) in vector.items()}


def _highest_counter(vector: Vector) -> int:
    """Return the highest counter that `vector` knows of, or 0 if it is empty.

    Each `last_used` is a counter that this key has reached, and is at least the entry's own.  So the highest of them
    is the answer, even if the entry that once had it as its `counter` was pruned.
    """
    highest = 0
    for _, last_used in vector.values():
        if last_used > highest:
            highest = last_used
    return highest


# Pruning
#
# Here is why pruning goes by `last_used`, in a vector with room for three entries:
#
#     {a: (1, 1), b: (2, 2), c: (3, 3)}    the siblings are (a, 1) and (c, 3)
#     {a: (1, 3), b: (2, 2), c: (3, 3)}    a client reads them, which counts as a use of a and c
#     {a: (1, 3), c: (3, 3), d: (4, 4)}    it replaces them through d, and b is pruned
#
# By its counter, a would have been pruned.  But only a's entry proves that (a, 1) was replaced, so a replica that still
# holds that sibling would bring it back.


def _mark_as_used(vector: Vector, siblings: tuple[Sibling, ...]) -> int:
    """Set `last_used` of each sibling's actor to the highest counter of `vector`, and return that counter.

    After a write has replaced a sibling, only the entry of that sibling's actor proves it.  If that entry were old, the
    same write could prune it, and another replica could bring the sibling back.
    """
    highest = _highest_counter(vector)
    for actor, _counter, _stamp_us, _headers, _value in siblings:  # `overwrite` passes plain tuples
        counter, _ = vector[actor]
        vector[actor] = (counter, highest)
    return highest


def _pruned(vector: Vector, siblings: list[Sibling]) -> Vector:
    """Return the ACTORS_MAX most recently used entries, and those of the siblings' actors."""
    oldest_first = sorted((last_used, actor) for actor, (_, last_used) in vector.items())
    kept = [actor for _, actor in oldest_first[-ACTORS_MAX:]]
    kept += [sibling.actor for sibling in siblings]  # a vector must cover the dots of its own copy
    return {actor: vector[actor] for actor in kept}


def _normalised(vector: Vector, siblings: list[Sibling]) -> Versions:
    """Prune the vector and sort both parts, so that equal copies have equal bytes on all nodes."""
    if len(vector) > ACTORS_MAX:
        vector = _pruned(vector, siblings)
    if len(siblings) > 1:
        siblings.sort(key=lambda sibling: (sibling.counter, sibling.actor))
    if len(vector) > 1:
        vector = dict(sorted(vector.items()))
    return _as_versions((vector, tuple(siblings)))


# Encoded copies:  | LIVE or DELETED, one byte | msgpack of [vector, siblings] |

# `_as_sibling(fields)` is a faster `Sibling(*fields)`, and `_as_versions(fields)` a faster `Versions(*fields)`.
_as_sibling = partial(tuple.__new__, Sibling)
_as_versions = partial(tuple.__new__, Versions)
_pack = msgpack.Packer().pack


def encode(versions: Versions) -> bytes:
    """Return a copy as it is stored and sent.  NOTHING is no bytes."""
    if not versions.siblings:
        return b""
    packed: bytes = _pack(versions)
    kind = LIVE if versions.exists else DELETED
    return kind + packed


def decode(copy: bytes) -> Versions:
    """Return the versions in the bytes that `encode` has made."""
    if not copy:
        return NOTHING
    vector, siblings = msgpack.unpackb(copy[1:], use_list=False, strict_map_key=False)
    return _as_versions((vector, tuple(map(_as_sibling, siblings))))


def merge_encoded(one: bytes, other: bytes) -> bytes:
    """Return the merge of two encoded copies.  They are decoded only if they differ."""
    if one == other or not other:
        return one
    if not one:
        return other
    return encode(merge(decode(one), decode(other)))


def may_have_siblings(start: bytes) -> bool:
    """Return False if the first bytes of an encoded copy show that it has only one sibling."""
    unpacker = msgpack.Unpacker(max_buffer_size=len(start) + 1)  # never 0, which would mean no limit
    unpacker.feed(start[1:])
    try:
        unpacker.read_array_header()  # of [vector, siblings]
        unpacker.skip()  # the vector
        sibling_count: int = unpacker.read_array_header()
    except (msgpack.OutOfData, ValueError):
        return True
    return sibling_count != 1


def without_deleted_values(copy: bytes) -> bytes:
    """Return an encoded copy without its values if its last write is a delete, and otherwise unchanged.

    The vector still covers those values, so every node that merges the result drops them too.
    """
    held = decode(copy)
    if not held.exists or held.last_write().exists:
        return copy
    tombstones = tuple(sibling for sibling in held.siblings if sibling.value is None)
    return encode(Versions(held.vector, tombstones))


# The fast path for a write that keeps no siblings


def overwrite(copy: bytes, context: Vector, actor: int, stamp_us: int, headers: Headers, value: bytes | None) -> bytes:
    """Return an encoded copy whose only sibling is new.  It replaces all of `copy`, and all that `context` covers.

    Every SET comes here, so no Versions are built.  The result is the same as that of:

        held = decode(copy)
        encode(write(held, join(held.context(), context), actor, stamp_us, headers, value))
    """
    vector: Vector
    if copy:
        vector, siblings = msgpack.unpackb(copy[1:], use_list=False, strict_map_key=False)
    else:
        vector = {}
        siblings = ()

    # The new vector covers the old siblings, the client's context, and the new dot.
    highest = _mark_as_used(vector, siblings)
    if context:
        vector = join(vector, context)
        highest = max(highest, _highest_counter(context))
    has_same_actors = not context and actor in vector
    counter = highest + 1
    vector[actor] = (counter, counter)
    sibling = (actor, counter, stamp_us, headers, value)

    # The stored vector was sorted.  With the same actors it still is, and a short one needs no pruning.
    if has_same_actors and len(vector) <= ACTORS_MAX:
        packed: bytes = _pack((vector, (sibling,)))
    else:
        packed = _pack(_normalised(vector, [_as_sibling(sibling)]))
    kind = DELETED if value is None else LIVE
    return kind + packed
