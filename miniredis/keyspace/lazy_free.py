"""UNLINK frees a large collection over many turns, so that other clients do not wait for it.

Python frees all elements at the moment when their collection is dropped.  So a timer keeps the collection, and takes
some elements out in each turn.  A stream is still freed at once.
"""

from collections.abc import Callable
from typing import Any

from miniredis.values.hashes import Hash
from miniredis.values.lists import List
from miniredis.values.sets import Set
from miniredis.values.sorted_sets import SortedSet

AT_ONCE_MAX = 50_000  # a collection with more elements is freed in steps
STEPS = 100  # the number is fixed, so that the freeing keeps up with a client that unlinks very large values


def free_lazily(value: Any, call_later: Callable[[float, Callable[[], None]], object]) -> None:
    """Empty `value` over the next turns if it is a large collection.  No key may hold it any more."""
    if type(value) not in (List, Set, Hash, SortedSet) or len(value) <= AT_ONCE_MAX:
        return

    def step(parts: list[Any], steps_left: int) -> None:
        for part in parts:
            pop = part.popitem if isinstance(part, dict) else part.pop
            for _ in range(len(part) // steps_left):
                pop()
        if steps_left > 1:
            call_later(0, lambda: step(parts, steps_left - 1))

    call_later(0, lambda: step(_parts(value), STEPS))


def _parts(value: Any) -> list[Any]:
    """Return the containers that hold the elements of a collection."""
    parts = [value.scores, value.order] if type(value) is SortedSet else [value]
    if type(value) is not List and value.index:
        parts.append(value.index.lists)
    if type(value) is Hash and value.deadlines:
        parts += value.deadlines.parts
    return parts
