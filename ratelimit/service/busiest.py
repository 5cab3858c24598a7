"""Heavy hitters: the keys with the most hits, found in bounded memory.

Clients choose the keys, so there can be too many to count.  But k counters are enough to find every key with more than
1/k of the hits (Misra and Gries 1982).  Each known key has a counter.  When a new key finds all counters taken, all are
lowered, and those that reach zero are free again.  A frequent key loses only a few hits that way, and a rare one is
forgotten.

Lowering by one would cost k steps for each new key.  Here all are lowered by the median instead, which frees half of
them at once.  So the cost per hit is constant, and the error is at most 2·hits/k.

Only the current interval and the one before it are shown, so that the table describes recent traffic.

Source: J. Misra, D. Gries, "Finding repeated elements" (1982); E. Anderson et al., "A high-performance algorithm for
identifying frequent items in data streams" (2017), for the median.
"""

from heapq import nlargest
from typing import NamedTuple


class Busy(NamedTuple):
    """One key: how often it passed and how often it was denied, in hits a second."""

    key: str
    passed_per_s: float
    denied_per_s: float


class Counters:
    """The frequent keys of one interval, in up to `most` counters."""

    def __init__(self, most: int) -> None:
        self.most = most
        self.hits: dict[str, list[int]] = {}  # [passed, denied] for each key

    def count(self, key: str, allowed: bool) -> None:
        """Count a hit of `key` as allowed or denied.  If the table is full, rare keys make room first."""
        counter = self.hits.get(key)
        if counter is None:
            if len(self.hits) >= self.most:
                self._lower()
            counter = [0, 0]  # allowed, denied
            self.hits[key] = counter
        if allowed:
            counter[0] += 1
        else:
            counter[1] += 1

    def _lower(self) -> None:
        """Lower all counters by their median, and free those that reach zero."""
        totals = sorted(map(sum, self.hits.values()))
        median = totals[len(totals) // 2]
        for key, (passed, denied) in list(self.hits.items()):
            if passed + denied <= median:
                del self.hits[key]
            else:  # lower both counts in proportion
                kept = passed + denied - median
                denied = denied * kept // (passed + denied)
                self.hits[key] = [kept - denied, denied]


class Busiest:
    """The busiest keys of the last seconds.

    most          counters of each interval
    interval_ms   the length of an interval
    """

    def __init__(self, now_ms: int, most: int = 1024, interval_ms: int = 10_000) -> None:
        self.most = most
        self.interval_ms = interval_ms
        self._began_ms = now_ms
        self._current = Counters(most)
        self._previous = Counters(most)
        self._has_previous = False

    def count(self, key: str, allowed: bool, now_ms: int) -> None:
        """Count a hit for the list of the busiest keys.  This is only for reports, and decides nothing."""
        if now_ms - self._began_ms >= self.interval_ms:
            self._rotate_interval(now_ms)
        self._current.count(key, allowed)

    def _rotate_interval(self, now_ms: int) -> None:
        """Begin a new interval, and keep the counts of the one just before it."""
        silent = now_ms - self._began_ms >= 2 * self.interval_ms
        self._previous = Counters(self.most) if silent else self._current
        self._current = Counters(self.most)
        self._has_previous = True
        self._began_ms = now_ms - (now_ms - self._began_ms) % self.interval_ms

    def top(self, count: int, now_ms: int) -> list[Busy]:
        """Return the `count` keys with the most hits a second, the busiest first."""
        if now_ms - self._began_ms >= self.interval_ms:
            self._rotate_interval(now_ms)
        span_ms = now_ms - self._began_ms
        if self._has_previous:
            span_ms += self.interval_ms
        seconds = max(1, span_ms) / 1000

        sums = dict(self._previous.hits)
        for key, (passed, denied) in self._current.hits.items():
            passed_before, denied_before = sums.get(key, (0, 0))
            sums[key] = [passed_before + passed, denied_before + denied]

        busiest = []
        for key in nlargest(count, sums, key=lambda key: sum(sums[key])):
            passed, denied = sums[key]
            busiest.append(Busy(key, passed / seconds, denied / seconds))
        return busiest
