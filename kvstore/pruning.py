"""The entries of a vector clock, and pruning, which keeps it short: the least recently used entries are dropped.

Read versions.py first.  A vector has the entry `(counter, last_used)` for each actor.  `last_used` is the key's highest
counter at the time when a sibling of that actor was last read or written.  It is never below `counter`.

Here is why pruning goes by `last_used`, in a vector with room for three entries:

    {a: (1, 1), b: (2, 2), c: (3, 3)}    the siblings are (a, 1) and (c, 3)
    {a: (1, 3), b: (2, 2), c: (3, 3)}    a client reads them, which counts as a use of a and c
    {a: (1, 3), c: (3, 3), d: (4, 4)}    it replaces them through d, and b is pruned

By its counter, a would have been pruned.  But only a's entry proves that (a, 1) was replaced, so a replica that still
holds that sibling would bring it back.
"""

from collections.abc import Iterable

Entry = tuple[int, int]
"""What a vector holds for one actor: `(counter, last_used)`."""
Entries = dict[int, Entry]
"""The entries of a vector clock, by actor."""
Siblings = Iterable[tuple[int, int, int, object, object]]
"""The siblings of a copy.  Only the first field of each matters here, which is its actor."""

ACTORS_MAX = 50
"""The entries that a vector keeps besides those of its siblings.  Riak has the same number."""


def new_entry(counter: int) -> Entry:
    """Return the entry of an actor that has just written with `counter`."""
    last_used = counter  # the counters of a key are also the clock by which its entries age
    return counter, last_used


def later_entry(one: Entry, other: Entry) -> Entry:
    """Return what two entries of one actor know together."""
    counter, last_used = one
    other_counter, other_last_used = other
    return max(counter, other_counter), max(last_used, other_last_used)


def counter_of(vector: Entries, actor: int) -> int:
    """Return the counter of `actor`, or 0 if `vector` has no entry for it."""
    counter, _last_used = vector.get(actor, (0, 0))
    return counter


def counters(vector: Entries) -> dict[int, int]:
    """Return the counter of each actor."""
    return {actor: counter for actor, (counter, _last_used) in vector.items()}


def highest_counter(vector: Entries) -> int:
    """Return the highest counter that `vector` knows of, or 0 if it is empty.

    Each `last_used` is a counter that this key has reached, and is at least the entry's own.  So the highest of them
    is the answer, even if the entry that once had it as its `counter` was pruned.
    """
    highest = 0
    for _, last_used in vector.values():
        if last_used > highest:
            highest = last_used
    return highest


def mark_as_used(vector: Entries, siblings: Siblings) -> int:
    """Set `last_used` of each sibling's actor to the highest counter of `vector`, and return that counter.

    After a write has replaced a sibling, only the entry of that sibling's actor proves it.  If that entry were old, the
    same write could prune it, and another replica could bring the sibling back.
    """
    highest = highest_counter(vector)
    for actor, _counter, _stamp_us, _headers, _value in siblings:
        counter, _ = vector[actor]
        vector[actor] = (counter, highest)
    return highest


def pruned(vector: Entries, siblings: Siblings) -> Entries:
    """Return the ACTORS_MAX most recently used entries, and those of the siblings' actors."""
    oldest_first = sorted((last_used, actor) for actor, (_, last_used) in vector.items())
    kept = [actor for _, actor in oldest_first[-ACTORS_MAX:]]
    kept += [actor for actor, *_ in siblings]  # a vector must cover the dots of its own copy
    return {actor: vector[actor] for actor in kept}
