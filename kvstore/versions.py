"""Vector clocks: which writes of a key have replaced which, and which are concurrent.

    vector     {a: 3, b: 2}                     the writes that this copy has seen: a's up to 3, and b's up to 2
    siblings   (b, 2) "milk"   (a, 3) "eggs"    those that no write has replaced, each with its dot

A *dot* names one write by an actor and a counter.  The *actor* stands for the node that made the write.  A vector *covers*
the dots that it has seen.  A dot that the vector covers and that is not among the siblings has been replaced.  That one
rule decides `write` and `surviving`; the time of day takes no part.  A vector clock with dots is called a dotted version
vector.

A read gives the vector to the client, which sends it back as the *context* of its next write.  In this example, each
write has reached both nodes before the next one is made:

    write               its context     the siblings afterwards          the vector
    "milk" through a    {}              (a, 1) "milk"                    {a: 1}
    "eggs" through b    {}              (a, 1) "milk", (b, 2) "eggs"     {a: 1, b: 2}     its client had not read "milk"
    "both" through a    {a: 1, b: 2}    (a, 3) "both"                    {a: 3, b: 2}     its client had read both

A new counter is one more than the highest in the vector, as in a Lamport clock.

Sources: Dynamo §4.4; Preguiça et al., "Dotted Version Vectors" (2010).  Next: replica.py chooses the actors,
pruning.py keeps a vector short, and encoding.py turns a copy into bytes.
"""

from functools import partial
from typing import NamedTuple

from .pruning import (
    ACTORS_MAX,
    Entry,
    counter_of,
    counters,
    highest_counter,
    later_entry,
    mark_as_used,
    new_entry,
    pruned,
)

Vector = dict[int, Entry]
"""A vector clock.  Each actor's entry holds its counter, and an age that only pruning looks at."""
Dot = tuple[int, int]
"""The name of one write: its actor and its counter."""
Headers = tuple[tuple[str, str], ...]
"""The HTTP headers that are stored with a value, such as its content type."""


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
        mark_as_used(context, self.siblings)  # keeps these siblings' entries from being pruned; no counter changes
        return context

    def last_write(self) -> Versions:
        """Return this copy with only the sibling that is newest by the wall clock.  The others are hidden, not merged."""
        if len(self.siblings) < 2:
            return self
        newest = max(self.siblings, key=lambda each: (each.stamp_us, each.counter))
        # The context still covers the hidden siblings, so the client's next write replaces them too.
        return Versions(self.context(), (newest,))


NOTHING = Versions({}, ())
"""The copy of a key that was never written."""
as_versions = partial(tuple.__new__, Versions)
"""A faster `Versions(*fields)`."""


def covers(vector: Vector, sibling: Sibling) -> bool:
    """Return whether `vector` has seen the write that made `sibling`."""
    return counter_of(vector, sibling.actor) >= sibling.counter


def join(one: Vector, other: Vector) -> Vector:
    """Return the vector that has seen all that either vector has seen."""
    joined = dict(one)
    for actor, entry in other.items():
        known = joined.setdefault(actor, entry)
        if known != entry:
            joined[actor] = later_entry(known, entry)  # it has the higher of the two counters
    return joined


def write(
    held: Versions, context: Vector, actor: int, stamp_us: int, headers: Headers, value: bytes | None
) -> Versions:
    """Return the copy `held` with a new sibling, which replaces exactly the siblings that `context` covers."""
    vector = join(held.vector, context)
    counter = highest_counter(vector) + 1
    vector[actor] = new_entry(counter)
    new_sibling = Sibling(actor, counter, stamp_us, headers, value)
    concurrent = [sibling for sibling in held.siblings if not covers(context, sibling)]
    return normalised(vector, [*concurrent, new_sibling])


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
    dots = surviving(set(ours), counters(one.vector), set(theirs), counters(other.vector))
    siblings = [ours.get(dot) or theirs[dot] for dot in dots]
    return normalised(join(one.vector, other.vector), siblings)


def _by_dot(siblings: tuple[Sibling, ...]) -> dict[Dot, Sibling]:
    """Return each sibling under its dot."""
    return {(sibling.actor, sibling.counter): sibling for sibling in siblings}


def normalised(vector: Vector, siblings: list[Sibling]) -> Versions:
    """Prune the vector and sort both parts, so that equal copies have equal bytes on all nodes."""
    if len(vector) > ACTORS_MAX:
        vector = pruned(vector, siblings)
    if len(siblings) > 1:
        siblings.sort(key=lambda sibling: (sibling.counter, sibling.actor))
    if len(vector) > 1:
        vector = dict(sorted(vector.items()))
    return as_versions((vector, tuple(siblings)))
