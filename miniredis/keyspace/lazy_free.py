"""Lazy freeing: a large value or a flushed database is freed over many turns, so that other clients do not wait for it.

Python frees all elements at the moment when their collection is dropped.  So a queue keeps the collection, and a timer
takes some elements out in each turn.  Redis has a thread for this.

Clients can make garbage faster than the timer frees it, and no timer runs within a transaction or a script.  So the queue
has a limit.  While it is full, values are freed at once, and the client that makes the garbage pays for it.  The queue
thus holds at most BACKLOG_MAX bytes and what one command has removed.

Source: Redis 7.2 `lazyfree.c`.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import copy
from typing import Any, NamedTuple

from miniredis.keyspace.sizes import size_of
from miniredis.keyspace.slots import KeysBySlot
from miniredis.monitoring.stats import Stats
from miniredis.values.hashes import Hash
from miniredis.values.lists import List
from miniredis.values.sorted_sets import SortedSet
from miniredis.values.streams import Stream
from miniredis.values.strings import STRING

Database = Any  # of database.py, whose import would put this module into the engine's import cycle

AT_ONCE_MAX = 50_000  # a value with more elements is worth queueing
BACKLOG_MAX = 16 * 1024 * 1024  # bytes at which the queue is full
STEP = 2_000  # elements that are freed in one turn


class Job(NamedTuple):
    """One value or one database in the queue."""

    steps: Iterator[int]  # each `next` frees some elements, and says how many
    objects: int  # as INFO counts them: one for a value, and one for each key of a database
    size: int  # bytes


class LazyFree:
    """The one queue of all that is freed later.  Its timer runs whenever it has a job."""

    def __init__(self, call_later: Callable[[float, Callable[[], None]], object], stats: Stats) -> None:
        self.call_later = call_later
        self.stats = stats
        self._jobs: deque[Job] = deque()
        self._size = 0

    @property
    def pending_objects(self) -> int:
        return sum(job.objects for job in self._jobs)

    def add(self, values: Iterable[Any]) -> None:
        """Free the large ones among `values` later, unless the queue is full.  The keyspace must drop all of them."""
        if self._size < BACKLOG_MAX:
            for value in values:
                if _length(value) > AT_ONCE_MAX:
                    steps = _empty(_parts(value))
                    self._queue(Job(steps, objects=1, size=size_of(b"", value)))

    def flush(self, databases: Sequence[Database]) -> int:
        """Remove all keys of `databases`, and return their number.  They are freed later, unless the queue is full."""
        if self._size < BACKLOG_MAX:
            for database in databases:
                if len(database):
                    steps = _empty_database(copy(database))  # the copy keeps the old tables when `clear` replaces them
                    # Measuring all keys would take long, so any database fills the queue.
                    self._queue(Job(steps, objects=len(database), size=BACKLOG_MAX))
        return sum(database.clear() for database in databases)

    def _queue(self, job: Job) -> None:
        if not self._jobs:
            self.call_later(0, self._free_some)
        self._jobs.append(job)
        self._size += job.size

    def _free_some(self) -> None:
        """Free about STEP elements, and leave the rest to the next turn."""
        freed = 0
        while self._jobs:
            for count in self._jobs[0].steps:
                freed += count
                if freed >= STEP:
                    self.call_later(0, self._free_some)
                    return
            job = self._jobs.popleft()
            self._size -= job.size
            self.stats.lazyfreed_objects += job.objects


def _length(value: Any) -> int:
    """Return the number of elements that are freed with `value`."""
    if isinstance(value, STRING):
        return 1
    if type(value) is Stream:
        length = 1 + value.length
        for group in value.groups.values():
            length += 1 + len(group.pending) + len(group.consumers)
        return length
    return len(value)


def _parts(value: Any) -> Iterator[Any]:
    """Yield the containers that hold the elements of a collection."""
    if type(value) is Stream:
        yield value.blocks
        for group in value.groups.values():
            yield group.pending_ids
            yield from map(group.ids_of, group.consumers.values())
            yield group.pending
            yield group.consumers
        yield value.groups
        return

    if type(value) is not List and value.index:
        yield from value.index.parts
    if type(value) is Hash and value.deadlines:
        yield from value.deadlines.parts
    if type(value) is SortedSet:
        yield value.scores
        yield value.order
    else:
        yield value


def _empty(parts: Iterable[Any]) -> Iterator[int]:
    """Take up to STEP elements out of `parts` at each `next`, and yield their number."""
    for part in parts:
        pop = part.popitem if isinstance(part, dict) else part.pop
        while len(part) > STEP:
            for _ in range(STEP):
                pop()
            yield STEP
        rest = len(part)
        part.clear()
        yield rest + 1  # with the container itself


def _empty_database(database: Database) -> Iterator[int]:
    """Free the keys and values of `database`, some at each `next`, and yield the number of freed elements."""
    yield from _empty([*database.keys.parts, *database.expiring.parts, *database.expiring_hashes.parts])
    if isinstance(database.keys, KeysBySlot):
        yield from _empty(database.keys.by_slot.values())
    for shard in database.all_shards:
        yield from _empty([shard.expires, shard.touched, shard.sizes])
        while shard.values:
            _, value = shard.values.popitem()
            length = _length(value)
            if length > STEP:
                yield from _empty(_parts(value))
            else:
                yield length
