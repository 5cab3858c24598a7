"""The size of a key: an estimate of the bytes that it and its value take in memory.

A string is measured.  A collection cannot be measured after every write.  A sample of it will not do for `maxmemory`
either, because one large element in the sample would count thousands of times.  So the lengths of its elements are added
up once, and from then on every change updates that sum, `element_bytes`.  Without `maxmemory` the sum stays None, which
keeps writes cheap, and MEMORY USAGE and INFO take samples.

Python's overhead for each key and element is added.  Next: memory.py adds the sizes up.
"""

from itertools import islice
from sys import getsizeof
from typing import Any

from miniredis.values.hashes import Hash
from miniredis.values.sorted_sets import SortedSet
from miniredis.values.streams import Stream
from miniredis.values.strings import STRING

KEY_OVERHEAD = 150  # bytes: entries in the dicts of values, stamps and sizes, and a pointer in a bucket
EXPIRY_OVERHEAD = 90
ELEMENT_OVERHEAD = 8  # a pointer in a deque; a dict's overhead is part of its getsizeof
SCORED_OVERHEAD = 8 + 56 + 24  # of a sorted set: a pointer in the list, the pair, the score
DEADLINE_OVERHEAD = 8 + 56 + 32  # of a field that expires: a pointer in the heap, the pair, the time
BYTES_OVERHEAD = getsizeof(b"")
SAMPLES = 5
EMPTY_BYTES = 16  # the least that a server uses: `maxmemory 1` is the usual way to make an empty Redis refuse writes

# A million distinct ints would take 28 MB.  So sizes are rounded to steps of 16, and keys share these int objects.
STEPS = [step * 16 for step in range(4096)]


def size_of(key: bytes, value: Any, samples: int = SAMPLES, running: bool = False) -> int:
    """Return the bytes of `key` and `value`, rounded up to 16.

    samples  how many elements are measured if a collection has no running sum; 0 means all
    running  `maxmemory` is set: a collection starts its running sum, and a stream's sum of its groups is up to date
    """
    size = getsizeof(key) + KEY_OVERHEAD
    if isinstance(value, STRING):
        size += getsizeof(value)
    elif type(value) is Stream:
        size += value.running_size if running else value.size
    else:
        if running and value.element_bytes is None:
            value.element_bytes = _total_length(value, samples=0)
        size += collection_size(value, samples)

    step = (size + 15) // 16
    return STEPS[step] if step < len(STEPS) else step * 16


def collection_size(value: Any, samples: int) -> int:
    """Return the bytes of a collection, from its running sum or else from its first `samples` elements."""
    size: int = _total_length(value, samples) if value.element_bytes is None else value.element_bytes
    if type(value) is SortedSet:
        return size + getsizeof(value.scores) + len(value.scores) * (BYTES_OVERHEAD + SCORED_OVERHEAD)
    if type(value) is Hash:
        size += len(value) * BYTES_OVERHEAD  # a field has two strings, and the last line counts only one
        if value.deadlines:
            size += EXPIRY_OVERHEAD + getsizeof(value.deadlines) + len(value.deadlines) * DEADLINE_OVERHEAD
    return size + getsizeof(value) + len(value) * (BYTES_OVERHEAD + ELEMENT_OVERHEAD)


def _total_length(value: Any, samples: int) -> int:
    """Estimate the total length of a collection's elements from the first `samples` of them; 0 means all."""
    count = len(value)
    sampled = min(samples or count, count)
    elements = value.scores if type(value) is SortedSet else value
    length = sum(map(len, islice(elements, sampled)))
    if type(value) is Hash:
        length += sum(map(len, islice(value.values(), sampled)))
    return length * count // sampled if sampled else 0
