"""How often Python's garbage collector runs in a server.

The collector looks for reference cycles whenever the number of objects has grown by a threshold, and nobody is served
while it looks.  Requests and messages have no cycles, so by default it looks far too often: a pipeline in miniredis is a
tenth faster with these thresholds.  But each look must also be short.  A look at a million new messages takes 200 ms.
"""

import gc

YOUNG_OBJECTS = 40_000
YOUNG_LOOKS = 1
"""The objects that have survived a look are checked once more after this many further looks, while they are still few."""
MIDDLE_LOOKS = 1000
"""All objects are checked after this many of those second checks."""


def collect_seldom(shorter: int = 1) -> None:
    """Set the thresholds of this process.

    shorter   a server that keeps objects for each request looks at new objects this many times as often, and so more briefly
    """
    gc.set_threshold(YOUNG_OBJECTS // shorter, YOUNG_LOOKS, MIDDLE_LOOKS * shorter)
