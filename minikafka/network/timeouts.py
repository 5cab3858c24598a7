"""Timeouts between nodes that adapt to a slow link.

A short timeout finds a dead peer soon.  But if every retry has the same short timeout, the answer of a slow peer never
counts.  There are two cures:

    GrowingTimeout   doubles whenever it expires.  It suits a caller that has nobody else to ask.
    RoundTrips       waits longer only for a controller that has answered slowly.  So a dead one delays no failover.
"""

import logging

logger = logging.getLogger("minikafka.broker")

CONNECT_S = 2.0, 10.0
"""The first and the longest timeout of a dial.  The longest is Kafka's default for socket.connection.setup.timeout.ms."""
HEADROOM = 2
"""A response may take this many times as long as an earlier one."""
SLOW_S = 0.5
"""A longer round trip to a controller is logged."""


class GrowingTimeout:
    """A timeout that grows with each retry, and shrinks again after a success.  `seconds` is its current length."""

    def __init__(self, shortest_s: float, longest_s: float) -> None:
        self.shortest_s = shortest_s
        self.longest_s = max(shortest_s, longest_s)
        self.seconds = shortest_s
        self.has_grown = False

    def grow(self) -> None:
        """Double the timeout, because it has expired."""
        self._set(2 * self.seconds)

    def shrink(self, took_s: float = 0.0) -> None:
        """Fit the timeout to an attempt that has succeeded after `took_s`."""
        self._set(HEADROOM * took_s)

    def _set(self, seconds: float) -> None:
        self.seconds = min(max(seconds, self.shortest_s), self.longest_s)
        self.has_grown = seconds > self.shortest_s


class RoundTrips:
    """The round-trip time from one broker to each controller.  It counts as zero until it is measured.

    All channels of a broker share it.  So the heartbeats also tell an idle channel that a link is fast again.

    limit_s   a controller that needs longer counts as unreachable
    """

    def __init__(self, limit_s: float) -> None:
        self.limit_s = limit_s
        self._seconds: dict[int, float] = {}

    def timeout_s(self, voter: int, usual_s: float) -> float:
        """Return how long to wait for a response of `voter`, for which `usual_s` is enough on a fast link."""
        return max(usual_s, HEADROOM * self._seconds.get(voter, 0.0))

    def measured(self, voter: int, took_s: float) -> None:
        """Note the time of a request that `voter` answers at once."""
        was_slow = self._seconds.get(voter, 0.0) > SLOW_S
        if took_s > SLOW_S and not was_slow:
            logger.info("Controller %d is slow: a round trip took %.1f s", voter, took_s)
        self._seconds[voter] = took_s

    def answered(self, voter: int, took_s: float) -> None:
        """Note the time of any other request.  It is only an upper bound, since the request may have waited for a commit."""
        self._seconds[voter] = min(self._seconds.get(voter, 0.0), took_s)
