"""A *leg* is one TCP connection of the balancer.  Two joined legs are a *tunnel*, which copies bytes in both directions.

    client ◀──▶ leg ◀── partner ──▶ leg ◀──▶ backend

    if one side ...       then the other side ...
    sends bytes           gets them
    does not read         is not read either, once 64 KB wait (backpressure)
    half-closes (FIN)     sees that direction end, and may still send
    is reset              is reset, so that it does not take a broken stream for a whole one

A byte takes this way:  socket ──▶ data_received ──▶ _send_to_partner, which is the partner's `write` ──▶ its socket

A tunnel is all that a proxy needs at layer 4.  A leg that carries HTTP has no partner, and overrides the hooks at the end.

Backpressure is `hold(reason, deaf=True)`: the leg stops reading its socket, so the bytes stay in the kernel, and TCP slows
the sender down.  It reads again when `resume` has been called for each reason.

The base class (base_leg.py) has the socket, and reacts to it:

    64 KB of our output wait    the leg `is_crowded`, and holds its partner with the reason PARTNER_CROWDED
    that output has left        it resumes the partner
    the peer sends its FIN      it sets `peer_ended`, and calls `half_closed`
    the socket has closed       it calls `lost`
    the idle timer fires        it ends the tunnel, unless one of the two legs has been active since (`_active_at`)
"""

from collections.abc import Callable, Container

from serving.connection import PARTNER_CROWDED

from ..config.pools import Timeouts
from .base_leg import BaseLeg

NO_CONSUMER = "nobody takes the bytes yet"
"""A reason to hold a leg: its peer sends before the tunnel exists."""
EARLY_BYTES_MAX = 64 * 1024
"""This many bytes are read ahead while nobody takes them.  Reading on is how a leg notices that its peer has gone."""
LAST_BYTES_SECONDS = 3600
"""The longest time that a peer may pause before the last bytes of a tunnel, even if `timeouts.tunnel` is "never"."""


class Leg(BaseLeg):
    """A connection to a client or to a backend, which is its *peer*."""

    __slots__ = ()
    partner: Leg | None  # the other leg of the tunnel
    early_input: bytes  # what the peer has sent before there was a partner
    relayed: int  # the number of bytes that have gone from here to the partner
    peer_ended: bool  # whether the peer has sent its FIN

    # Copying

    def data_received(self, data: bytes) -> None:
        """Take bytes from the socket.  In a tunnel they go straight to the partner."""
        if self.partner is None:
            self.received(data)  # the hook at the end of this class
        else:
            self.relayed += len(data)
            self._active_at = self.now()
            self._send_to_partner(data)

    plain_received = data_received
    """The same function under a second name.  A leg with TLS overrides `data_received` to decrypt, and then calls this."""

    def sender(self) -> Callable[[bytes], None]:
        """Return the function with which the partner sends bytes to this leg's peer.  A leg with TLS overrides this."""
        return self.write

    # The beginning of a tunnel

    def join(self, other: Leg, timeouts: Timeouts) -> None:
        """Make a tunnel of this leg and `other`, and pass on what either has received so far."""
        both_directions = (self, other), (other, self)
        for leg, partner in both_directions:
            leg.partner = partner
            leg._timeouts = timeouts
            leg._active_at = self.now()
            leg._send_to_partner = partner.sender()
        self._arm_idle_timer(other)  # this leg's timer watches both legs

        # Pass on the bytes that have come early, and read on unless the partner cannot take more.
        for leg, partner in both_directions:
            early_input = leg.early_input
            leg.early_input = b""
            if early_input:
                leg.plain_received(early_input)
            if partner.is_crowded:  # too much of its output waits, so backpressure begins at once
                leg.hold(PARTNER_CROWDED, deaf=True)
            leg.resume(NO_CONSUMER)

        # Only then pass on a reset or a FIN, so that it does not overtake those bytes.
        for leg, partner in both_directions:
            if leg.closing:
                partner.abort("the other side was reset")
            elif leg.peer_ended:
                leg.half_closed()

    # The end of a tunnel

    def half_closed(self) -> None:
        """Take the peer's FIN.  A tunnel passes it on, and closes when both directions have ended."""
        partner = self.partner
        if partner is None:
            self.input_ended()
        elif partner.peer_ended:
            pause_seconds_max = min(self._timeouts.tunnel, LAST_BYTES_SECONDS)  # while a peer reads its last bytes
            for leg in self, partner:
                leg.close(why="", seconds=pause_seconds_max)
        else:
            partner.write_eof()
            self._active_at = self.now()
            self._arm_idle_timer(partner)  # a half-closed tunnel has a shorter idle timeout

    def lost(self, why: Exception | str | None) -> None:
        """Stop the timer of a socket that has closed, and reset the other leg of its tunnel if that is still open."""
        if self._timer is not None:
            self._timer.cancel()
        partner = self.partner
        self.partner = None
        if partner is not None:
            del self._send_to_partner
            if not partner.closing:
                partner.abort("the other side was reset")

    def abort_tunnel(self, why: str) -> None:
        """Reset both legs of a tunnel, if it is still open."""
        for leg in self.partner, self:
            if leg is not None and not leg.closing:
                leg.abort(why)

    def drain(self) -> None:
        """Let a tunnel go on at a shutdown: only its two ends know where it may end safely."""

    # Hooks for a leg that has no partner

    def received(self, data: bytes) -> None:
        """Take bytes from the peer.  By default they are kept for the partner."""
        self.early_input += data
        if len(self.early_input) >= EARLY_BYTES_MAX:
            self.hold(NO_CONSUMER, deaf=True)

    def input_ended(self) -> None:
        """Called when the peer has sent its FIN."""

    def is_pooled_for(self, backends: Container[object]) -> bool:
        """Return whether this connection is kept for further requests to one of `backends`.  A tunnel never is."""
        return False
