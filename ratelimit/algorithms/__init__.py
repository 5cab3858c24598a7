"""The textbook's algorithms, and what they have in common.

Read plain.py: it has each rule in a few lines.  The stores run these fast versions of them, which you may skip:

    gcra                    one timestamp per key: when the token bucket would be full again
    token_bucket            tokens come in at a steady rate, a hit takes one
    leaking_bucket          hits pour in, leak out at a steady rate, and may not spill; as a meter or as a queue
    fixed_window            a counter that begins again at every full minute
    sliding_window_log      the moments of all hits of the last minute
    sliding_window_counter  two counters, the older one fading away

The first three, given the same R, P and B, admit exactly the same hits: three ways to look at one thing.

A fast version is a pure function of a key's state, the time, and the hit's cost.  The state is one integer, packed with
shifts.  That takes a third of the memory of a tuple, and the garbage collector need not visit it.  Only the log uses an
array.  The state of an unknown key is None.  A denied hit changes nothing, unless the algorithm's module says so.
`new_decision((...))` is a faster way to write `Decision(...)`, and `-(-a // b)` divides and rounds up.

**A clock that goes back** by a period or less is held where it was.  If it goes back further, the state is forgotten.
Otherwise, correcting a clock that was a year ahead would lock everybody out for a year.  Only GCRA cannot hold the clock,
so a step back drains its bucket: see gcra.py.

Each algorithm exists in Python (`gcra.py`) and, for Redis, in Lua (`gcra.lua`).
"""

from collections.abc import Callable

from ..limit import Limit
from .base import Algorithm
from .fixed_window import FixedWindow
from .gcra import GCRA
from .leaking_bucket import LeakingBucket
from .nothing import Nothing
from .sliding_window_counter import SlidingWindowCounter
from .sliding_window_log import SlidingWindowLog
from .stored_token_bucket import StoredTokenBucket

ALGORITHMS: dict[str, type[Algorithm]] = {
    "gcra": GCRA,
    "token_bucket": StoredTokenBucket,
    "leaking_bucket": LeakingBucket,
    "fixed_window": FixedWindow,
    "sliding_window_log": SlidingWindowLog,
    "sliding_window_counter": SlidingWindowCounter,
}


def algorithm(limit: Limit) -> Algorithm:
    """Return the algorithm that decides for `limit`."""
    kind: Callable[[Limit], Algorithm] = ALGORITHMS[limit.algorithm] if limit.rate else Nothing
    return kind(limit)
