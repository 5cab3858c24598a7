"""When a connection to a backend gets a PING.  There is no socket and no clock here.

A gRPC client finds a frozen server with keepalive pings.  But the balancer answers those itself, and a call may have no
timeout.  So the balancer has to find out whether the backend still runs.

It cannot ping regularly, because a gRPC server ends a silent connection that gets too many pings.  So it pings only when
the backend goes out of service.  A backend that is only drained, or says NOT_SERVING, answers and keeps its calls.
"""

from math import inf

TIMEOUT_SECONDS = 10.0
"""The time for an answer.  It is long, since a server that is only busy must not lose its calls."""
QUICK_PINGS_MAX = 3
INTERVAL_SECONDS = 310.0
"""By default, a gRPC server tolerates three pings.  Each further one must come over five minutes after the last."""


class Pings:
    """The pings of one connection."""

    def __init__(self) -> None:
        self.send_at = inf
        self.ack_deadline = inf
        self._count = 0
        self._allowed_at = -inf

    def schedule(self, now: float) -> None:
        """Plan a PING for the earliest time that the backend tolerates, unless one is waiting for its answer."""
        if self.ack_deadline == inf:
            self.send_at = max(now, self._allowed_at)

    def sent(self, now: float) -> None:
        """Note that the planned PING has been sent."""
        self.send_at = inf
        self.ack_deadline = now + TIMEOUT_SECONDS
        self._count += 1
        if self._count >= QUICK_PINGS_MAX:
            self._allowed_at = now + INTERVAL_SECONDS
