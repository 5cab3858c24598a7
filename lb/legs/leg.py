"""A *leg* is one TCP connection of the balancer.  Two joined legs are a *tunnel*, which copies bytes in both directions.

    client ◀──▶ leg ◀── partners ──▶ leg ◀──▶ backend

    if one side ...       then the other side ...
    sends bytes           gets them
    does not read         is not read either, so TCP slows it down (backpressure)
    half-closes (FIN)     sees that direction end, and may still send
    is reset              is reset, so that it does not take a broken stream for a whole one

A tunnel is all that a proxy needs at layer 4.  The base class has the socket and its timer.  It calls `data_received` for
each read, `half_closed` for a FIN, and `lost` when the socket has closed.
"""

from serving.connection import PARTNER_CROWDED

from ..config.pools import Timeouts
from .base_leg import BaseLeg

NO_CONSUMER = "nobody takes the bytes yet"
"""A reason to pause reading.  A leg reads again when `resume` has been called for each reason."""
EARLY_BYTES_MAX = 64 * 1024
"""This many bytes are read ahead while nobody takes them.  Reading on is how a leg notices that its peer has gone."""
LAST_BYTES_SECONDS = 3600
"""The longest time that a peer may pause before the last bytes of a tunnel, even if `timeouts.tunnel` is "never"."""


class Leg(BaseLeg):
    """A connection to a client or to a backend.  That program is its *peer*."""

    __slots__ = ()
    partner: Leg | None  # the other leg of the tunnel
    early_input: bytes  # what the peer has sent before there was a partner
    relayed: int  # the number of bytes that have gone from here to the partner
    active_at: float  # when the peer last showed a sign of life; a tunnel ends if both peers are silent for too long
    timeouts: Timeouts  # they say how long that is
    peer_ended: bool  # whether the peer has sent its FIN

    # Copying

    def data_received(self, data: bytes) -> None:
        """Copy bytes from this leg's socket to the partner's.

        A write never blocks.  If 64 KB wait for a slow peer, its leg `is_crowded`.  The base class then pauses the reading
        of the other leg, for the reason PARTNER_CROWDED, and resumes it when those bytes have left.
        """
        partner = self.partner
        if partner is None:
            self.consume(data)
            return
        self.relayed += len(data)
        self.active_at = self.now()
        if partner.tls is None:
            partner.write(data)
        else:
            partner.post(data)  # which encrypts them first

    def consume(self, data: bytes) -> None:
        """Keep bytes that come before the tunnel exists.  A leg that speaks HTTP overrides this, and parses them."""
        self.early_input += data
        if len(self.early_input) >= EARLY_BYTES_MAX:
            self.pause_reading(NO_CONSUMER)

    # The beginning of a tunnel

    def join(self, other: Leg, timeouts: Timeouts) -> None:
        """Make a tunnel of this leg and `other`, and pass on what has happened to either so far."""
        both_directions = (self, other), (other, self)
        for leg, partner in both_directions:
            leg.partner = partner
            leg.timeouts = timeouts
            leg.active_at = self.now()
        self.arm_idle_timer(other)  # one timer watches both legs

        # Pass on the bytes that have come early, and read on unless the partner cannot take more.
        for leg, partner in both_directions:
            early_input = leg.early_input
            leg.early_input = b""
            if early_input:
                Leg.data_received(leg, early_input)  # not a subclass's method, which would decrypt them a second time
            if partner.is_crowded:
                leg.pause_reading(PARTNER_CROWDED)
            leg.resume(NO_CONSUMER)

        # Only then pass on a reset or a FIN, so that it does not overtake those bytes.
        for leg, partner in both_directions:
            if leg.closing:
                partner.abort("the other side was reset")
            elif leg.peer_ended:
                leg.half_closed()

    # The end of a tunnel

    def half_closed(self) -> None:
        """Pass the peer's FIN on.  If the other direction has ended already, close the tunnel."""
        partner = self.partner
        if partner is None:
            self.input_ended()  # a hook for HTTP; for a tunnel, `join` passes the FIN on later
        elif partner.peer_ended:
            pause_seconds_max = min(self.timeouts.tunnel, LAST_BYTES_SECONDS)  # while a peer reads its last bytes
            for leg in self, partner:
                leg.close(why="", seconds=pause_seconds_max)
        else:
            partner.write_eof()
            self.active_at = self.now()
            self.arm_idle_timer(partner)  # a half-closed tunnel has a shorter idle timeout

    def lost(self, why: Exception | str | None) -> None:
        """Stop the timer of a socket that has closed, and reset the other leg of its tunnel if that is still open."""
        if self._timer is not None:
            self._timer.cancel()
        partner = self.partner
        self.partner = None
        if partner is not None and not partner.closing:
            partner.abort("the other side was reset")

    def abort_tunnel(self, why: str) -> None:
        """Reset both legs, as when an operator disables the backend."""
        for leg in self.partner, self:
            if leg is not None and not leg.closing:
                leg.abort(why)
