"""How often Python's garbage collector runs in a server.

The collector looks for reference cycles whenever the number of objects has grown by a threshold, and nobody is served
while it looks.  Requests and messages have no cycles, so by default it looks far too often: a pipeline in miniredis is a
tenth faster with these thresholds.  But each look must also be short.  A look at a million new messages takes 200 ms.

Connections and queues do have cycles.  If one has lived through a few looks, only a look at all objects frees it, and
gigabytes of them could pile up until then.  So they are counted when they end, and bring that look forward.

The thresholds and that count know only objects, and a buffer of many megabytes is one object.  So whatever ends must
drop its buffers itself, or break its cycles.
"""

import gc
import sys

YOUNG_OBJECTS = 40_000
YOUNG_LOOKS = 1
"""The objects that have survived a look are checked once more after this many further looks, while they are still few."""
MIDDLE_LOOKS = 1000
"""All objects are checked after this many of those second checks."""
COUNTED_AT_ONCE = 1000
"""The heap is measured whenever so many more connections and queues have ended."""
BLOCKS_EACH = 100
"""About the most blocks of memory that one of them leaves behind."""

_ended = 0  # since the last look at all objects
_least_blocks = 0  # the smallest heap since then; 0 in a process that is not a server


def collect_seldom(shorter: int = 1) -> None:
    """Set the thresholds of this process.

    shorter   a server that keeps objects for each request looks at new objects this many times as often, and so more briefly
    """
    global _least_blocks
    gc.set_threshold(YOUNG_OBJECTS // shorter, YOUNG_LOOKS, MIDDLE_LOOKS * shorter)
    _least_blocks = sys.getallocatedblocks()


def count_ended() -> None:
    """Count a connection or a queue that has ended.  Look at all objects if such garbage may have doubled the heap."""
    global _ended, _least_blocks
    _ended += 1
    if _ended % COUNTED_AT_ONCE or not _least_blocks:
        return
    blocks = sys.getallocatedblocks()
    _least_blocks = min(_least_blocks, blocks)
    growth = blocks - _least_blocks
    garbage_max = min(growth, _ended * BLOCKS_EACH)
    if garbage_max > blocks // 2:
        gc.collect()
        _ended = 0
        _least_blocks = sys.getallocatedblocks()


def without_traceback[Error: BaseException](error: Error) -> Error:
    """Return an expected error so that it can be kept as a value, such as a reply.  A bug must keep its traceback.

    A traceback refers to the running functions, with all their variables.  If one of those holds the error, that is a
    cycle, and the whole request waits for the collector.  The errors that led to this one have tracebacks too.
    """
    error.__cause__ = None
    error.__context__ = None
    return error.with_traceback(None)
