"""Active health checks as a state machine: the results of probes mark a backend as up or down.

A *probe* is a connect or a request that the balancer sends to a backend at intervals, only to see whether it works.

              `fall` failures in a row
        up ─────────────────────────────▶ down
           ◀─────────────────────────────
               `rise` passes in a row

Several results in a row are needed, so that one lost packet takes no backend out, and one lucky response brings none back.

At the start every backend counts as up, so the balancer serves from its first moment.  A backend that joins later is *new*
until its first pass, and gets requests only if no other backend can take them.  Next: probes.py produces the results.
"""

from random import Random

from ..config.health import Check

RESULTS_KEPT = 10
"""A backend remembers so many results, or more if `fall` or `rise` needs them."""


def is_up(was_up: bool, results: list[bool], fall: int, rise: int) -> bool:
    """Return whether a backend is up after its latest probes.  True is a pass, and the newest result is the last."""
    if was_up:
        has_fallen = results[-fall:] == [False] * fall
        return not has_fallen
    has_risen = results[-rise:] == [True] * rise
    return has_risen


class Health:
    """What the active checks say about one backend."""

    def __init__(self) -> None:
        self.up = True
        self.is_new = False  # it has joined a running pool, and has not passed yet
        self.results: list[bool] = []  # of the latest probes

    def record(self, passed: bool, check: Check) -> bool:
        """Take the result of one probe, and return whether `up` or `is_new` has changed.  `check` has the settings."""
        kept = max(RESULTS_KEPT, check.fall, check.rise)
        self.results = [*self.results, passed][-kept:]

        # A new backend need not wait for `rise` passes.
        if passed and self.is_new:
            self.up = True
            self.is_new = False
            return True

        was_up = self.up
        self.up = is_up(self.up, self.results, check.fall, check.rise)
        return self.up != was_up

    def interval(self, check: Check, random: Random) -> float:
        """Return the seconds from the start of the last probe to the start of the next.

        A backend that has begun to fail is asked twice as often.  Jitter keeps several balancers from asking in step.  It
        only shortens the interval, so it never delays the detection of a failure.
        """
        seconds = check.interval
        last_probe_failed = self.results[-1:] == [False]
        if self.up and last_probe_failed:
            seconds /= 2
        jitter = check.jitter * random.random()
        return seconds * (1 - jitter)
