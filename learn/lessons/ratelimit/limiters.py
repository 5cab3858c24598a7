"""`mini learn limiters`: the same requests go through every rate limiter of ratelimit/algorithms/plain.py."""

from collections.abc import Iterator, Sequence
from math import ceil

from ratelimit.algorithms import plain
from ratelimit.limit import Limit

from ..picture import Part, Strips, Tone
from .played import most_within

LIMIT = Limit(5, 20_000)
PERIOD_S = LIMIT.per_ms // 1000
SECONDS = 50
AROUND_THE_EDGE = range(PERIOD_S - LIMIT.rate, PERIOD_S + LIMIT.rate)
LEGEND: dict[str, tuple[Tone, str]] = {
    "+": ("green", "admitted"),
    "x": ("red", "denied"),
    ">": ("blue", "leaves the queue"),
    "1": ("grey", ""),
    "2": ("sky", ""),
    "3": ("grey", ""),
}

OPENING = f"""\
The limit is {LIMIT}.  Every algorithm gets the same requests.

A column is one second, and the first row numbers the fixed windows.  The
peak of a row is the most requests that passed in any {PERIOD_S} seconds.  The
leaking queue admits what the leaking bucket admits, so its row shows when
those requests leave the queue."""
AFTER_THE_BURST = """\
The fixed window admits twice its limit, because it starts again at the edge.
The log never goes over the limit, and the counter comes close to that.  The
buckets spend what they have saved, and then what they gain during the burst."""
CLOSING = """\
In the long run, the counter admits one request less per window than the rest.
The fixed window and the log admit in bunches, and the others evenly.  The
token bucket, the leaking bucket and GCRA admit exactly the same requests.
Only the queue never lets a burst reach the application.

For other traffic and other limits, try `mini ratelimit plot --help`."""


def passing_times(arrivals_ms: Sequence[int]) -> dict[str, list[int]]:
    """Return, for each algorithm, the times at which it lets requests pass."""
    rate = LIMIT.rate
    per_ms = LIMIT.per_ms
    burst = LIMIT.capacity
    admits = {
        "fixed window": plain.FixedWindow(rate, per_ms).admits,
        "sliding log": plain.SlidingWindowLog(rate, per_ms).admits,
        "sliding counter": plain.SlidingWindowCounter(rate, per_ms).admits,
        "token bucket": plain.TokenBucket(rate, per_ms, burst).admits,
        "leaking bucket": plain.LeakingBucket(rate, per_ms, burst).admits,
    }
    passed = {name: list(filter(rule, arrivals_ms)) for name, rule in admits.items()}
    queue = plain.LeakingBucket(rate, per_ms, burst)
    passed["leaking queue"] = [now_ms + ceil(queue.delay_ms) for now_ms in arrivals_ms if queue.admits(now_ms)]
    passed["GCRA"] = list(filter(plain.GCRA(rate, per_ms, burst).admits, arrivals_ms))
    return passed


def strips(title: str, arrivals_s: Sequence[int]) -> Strips:
    """Send a request to each algorithm in each of these seconds, and return the picture of the decisions."""
    rows = {"window": "".join(str(1 + second // PERIOD_S) for second in range(SECONDS))}
    notes = {}
    arrivals_ms = [1000 * second for second in arrivals_s]
    for name, passed in passing_times(arrivals_ms).items():
        if name == "leaking queue":
            letters = dict.fromkeys(passed, ">")
        else:
            letters = dict.fromkeys(arrivals_ms, "x") | dict.fromkeys(passed, "+")
        rows[name] = "".join(letters.get(1000 * second, " ") for second in range(SECONDS))
        notes[name] = f"peak {most_within(passed, LIMIT.per_ms)[0]}"
    return Strips(title, rows, LEGEND, ["0 s", f"{SECONDS // 2} s", f"{SECONDS} s"], notes)


def lesson() -> Iterator[Part]:
    """Play a burst at the edge of a window, and then a caller that never pauses."""
    yield OPENING
    yield strips(f"A burst of {len(AROUND_THE_EDGE)} requests around the edge of a window", AROUND_THE_EDGE)
    yield AFTER_THE_BURST
    yield strips("A caller that sends a request every second", range(SECONDS))
    yield CLOSING
