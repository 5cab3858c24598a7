"""Passive health checks: a backend whose real connections fail is ejected for a while.

An active check needs seconds to find a dead backend, but a refused connection shows it at once.  Only failures of the
transport count here: refused, reset, timed out, malformed.  A response with 500 is a matter for the circuit breaker.
Silence after the head of a response does not count, since a healthy stream may have nothing to say.  Nor does a connect
that times out while the backend answers others (dispatch.py).

A backend that fails again soon after its return is ejected for longer, so a flapping one disturbs ever fewer requests.

A failure after a request was sent is only a *suspicion*, because the request may be at fault: any visitor can send one that
crashes or stalls a handler.  A failed connect *confirms* it.  A suspected backend gets no new clients, but nothing that lasts
is decided because of it: it keeps its sticky sessions, and it causes no failover that stays.
"""

from math import inf

from ..config.health import EjectionSettings


class Ejection:
    """What real traffic says about one backend.  It is ejected from `since` to `until`."""

    def __init__(self) -> None:
        self.failures = 0  # in a row
        self.since = -inf
        self.until = -inf
        self.answered_at = -inf
        self.closed_at = -inf  # when the backend last ended a connection in mode tcp
        self.confirmed = False  # whether the backend has failed by its own fault, and has not answered since
        self.silent = False  # whether the last failure was a timeout on an open connection
        self._repetitions = 0  # ejections that have followed each other closely

    def failed(self, settings: EjectionSettings, now: float) -> bool:
        """Count a failure, and return whether it has ejected the backend."""
        if now < self.until:  # all requests in flight fail together, and that is one event
            return False
        self.failures += 1
        if settings.failures <= 0 or self.failures < settings.failures:
            return False

        # A backend that fails again soon after its last ejection stays out for longer.
        if now - self.until < settings.max_time:
            self._repetitions += 1
        else:
            self._repetitions = 1
        self.failures = 0
        self.since = now
        seconds = min(self._repetitions * settings.time, settings.max_time)
        self.until = now + max(settings.time, seconds)
        return True

    def end(self, now: float) -> None:
        """End an ejection early, since the backend has shown that it works."""
        self.until = min(self.until, now)
        self.confirmed = False
