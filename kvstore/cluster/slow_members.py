"""How long gossip waits for a member that is behind a slow link, and when it gives that member up.

`Peers.silence_max` is the *failure timeout*: the silence after which a connection counts as broken.
"""

from ..network.peers import SLOW_AFTER_S, Peers
from ..wire.peer import PING


class SlowMembers:
    """The members whose last reply to a ping was slow."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self._round_trips: dict[str, float] = {}  # in seconds

    def timeout_for(self, name: str, seconds: float) -> float:
        """Return how long to wait for a member's reply, which is at least `seconds`.

        A slow member gets twice as long as its last reply took, up to the failure timeout.  Otherwise no reply over a slow
        link would ever count.
        """
        last_round_trip = self._round_trips.get(name, 0.0)
        extended_seconds = min(2 * last_round_trip, self._peers.silence_max)
        return max(seconds, extended_seconds)

    def record(self, name: str, round_trip: float, has_failed: bool) -> None:
        """Note that a ping has ended after `round_trip` seconds, with a reply or with an error."""
        if round_trip > self._peers.silence_max:
            self._hang_up_on(name)
        self._round_trips.pop(name, None)
        if not has_failed and round_trip > SLOW_AFTER_S:
            self._round_trips[name] = round_trip

    def _hang_up_on(self, name: str) -> None:
        """Close the connection that carries the pings to a member whose replies take longer than the failure timeout.

        Its refutations would still arrive, but each too late.  So it would be declared dead again and again.
        """
        route = self._peers.route(name, PING.lane)
        if route.channel is not None and route.is_open:
            route.channel.abort("too slow")
