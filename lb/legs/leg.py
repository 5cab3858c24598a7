"""A leg is one TCP connection of the balancer, to a client or to a backend.  Two legs can be joined into a tunnel.

    client ◀──▶ leg ◀── partner ──▶ leg ◀──▶ backend

    one side ...                    the other side ...
    sends bytes                     gets them
    does not read                   is not read either, once 64 KB wait (serving/connection.py)
    half-closes (FIN)               sees that direction end, and may still send
    is reset                        is reset, so that it does not take a broken stream for a whole one

A leg has one deadline, which moves with every request.  Moving it is an assignment: the timer is left where it is, and when
it fires too early it is set again.  So a busy connection costs a timer every few seconds instead of two for each request.

A slow reader looks silent, because the kernel takes megabytes from us at once and hands them over for minutes.  So when a
deadline passes, `is_delivering` looks whether the output has moved.  If it has, the peer gets the same time again.

A timer that fires late shows that the balancer itself has paused.  The peer's bytes may be waiting in the socket then,
so the leg reads for a moment before it looks at its deadline.

Backpressure has these names in the base class.  A leg `is_crowded` while too much of its output waits, and `relieved` is
called when that ends.  `hold(reason, deaf=True)` pauses reading, until `resume` has been called for every reason.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Callable, Container
from contextlib import suppress
from math import inf

from serving.connection import PARTNER_CROWDED, Connection
from serving.kernel_buffers import input_left_in
from serving.open_connections import OpenConnections

from ..config.pools import BackendTls, Timeouts
from ..config.values import Address, UnixAddress
from .dialling import TlsLayer, dial

RESET_ON_CLOSE = struct.pack("ii", 1, 0)
"""The value of SO_LINGER, on and 0 seconds, with which closing a socket sends a reset."""

# The reasons for which a leg pauses reading.
NOT_YET = "nobody takes the bytes yet"
GIVING_WAY = "the other connections come first"

LAST_BYTES_SECONDS = 3600
"""The longest time that a peer may pause before the last bytes of a tunnel, even if `timeouts.tunnel` is "never"."""
EARLY_BYTES_MAX = 64 * 1024
"""This many bytes are read ahead while nobody takes them.  Reading on is how a leg notices that its peer has gone."""
LATE_SECONDS = 0.005
"""A timer that is later than this waits for as long again, but at most for CATCH_UP_SECONDS_MAX."""
CATCH_UP_SECONDS_MAX = 1.0
TIMER_SECONDS_MIN = 0.001
NEWCOMER_SECONDS = 1.0


class Newcomers:
    """New legs, which share one timer.  Many of them end before they need a timer of their own."""

    def __init__(self) -> None:
        self.legs: dict[Leg, None] = {}
        self.will_look = False

    def look(self) -> None:
        """Give each leg its own timer."""
        legs = self.legs
        self.legs = {}
        self.will_look = False
        for leg in legs:
            if leg._timer is None and leg._timer_at < inf:  # it still relies on the shared timer
                leg._timer_at = inf
                leg.expire_at(leg.deadline)


class Leg(Connection):
    """A connection with a deadline.  Until it is joined to a partner, its bytes go to `received`."""

    __slots__ = (
        "_active_at", "_relay", "_timeouts", "_timer", "_timer_at", "deadline", "early", "giving_way", "now",
        "relayed",
    )  # fmt: skip
    half_closable = True
    partner: Leg | None
    _timeouts: Timeouts  # of the tunnel
    _relay: Callable[[bytes], None]  # sends to the partner

    def __init__(self, connections: OpenConnections, now: Callable[[], float]) -> None:
        Connection.__init__(self, connections)
        self.now = now
        self.partner = None
        self.peer_ended = False
        self.eof_written = False
        self.early = b""  # bytes that have come before the partner
        self.relayed = 0  # bytes that have gone from here to the partner
        self.giving_way = False  # whether the rest of the input waits for the next turn of the loop
        self.deadline = inf
        self._timer_at = inf  # when the timer fires, which may be before the deadline
        self._timer: asyncio.TimerHandle | None = None

    async def connect(self, host: str, port: int, preface: bytes = b"", tls: BackendTls | None = None) -> None:
        """Open the connection as `dial` does.  With the port 0, `host` is the path of a Unix socket.  Raises OSError."""
        address = Address(host, port) if port else UnixAddress(host, port)
        try:
            await dial(self, address, preface, tls)
        except asyncio.CancelledError:
            self.connection_lost(None)  # uvloop closes a connection that was just made, and does not say so
            raise

    # Hooks for a leg that has no partner

    def received(self, data: bytes) -> None:
        """Take bytes from the peer.  By default they are kept for the partner."""
        self.early += data
        if len(self.early) >= EARLY_BYTES_MAX:
            self.hold(NOT_YET, deaf=True)

    def input_ended(self) -> None:
        """Called when the peer has ended its direction."""

    def timed_out(self) -> None:
        """Called when the deadline has passed."""
        self.abort("timed out")

    def go_on(self) -> None:
        """Called in the turn after `give_way`, to work on the input that was left."""

    # Fairness

    def give_way(self) -> None:
        """Read nothing until the next turn of the loop, so that the other connections are served first.

        Unlike the base class, a leg does not go on with its input once the connection has broken.
        """
        if not self.giving_way:
            self.giving_way = True
            self.hold(GIVING_WAY, deaf=True)
            self.loop.call_soon(self._take_turn)

    def _take_turn(self) -> None:
        self.giving_way = False
        if not self.closing:
            self.go_on()
        if not self.giving_way:  # `go_on` may have given way again
            self.resume(GIVING_WAY)

    # What the kernel holds

    def last_input(self) -> bytes:
        """Return the bytes that had arrived, but were not read yet, when the connection broke.  Call this in `lost`."""
        data = input_left_in(self.transport)
        return self.transport.decrypt_rest(data) if isinstance(self.transport, TlsLayer) else data

    # The deadline

    def expire_at(self, deadline: float) -> None:
        """Move the deadline; `inf` means none."""
        self.deadline = deadline
        if deadline < self._timer_at and not self.closing:
            if self._timer is not None:
                self._timer.cancel()
            self._timer_at = deadline
            seconds = max(deadline - self.now(), TIMER_SECONDS_MIN)
            self._timer = self.loop.call_later(seconds, self._timer_fired)

    def spare_timer(self, newcomers: Newcomers, now: float) -> None:
        """Set no timer during the next second, unless the deadline is that near.  Call this before `expire_at`."""
        self._timer_at = now + NEWCOMER_SECONDS  # so `expire_at` takes the shared timer for this leg's own
        newcomers.legs[self] = None
        if not newcomers.will_look:
            newcomers.will_look = True
            self.loop.call_later(NEWCOMER_SECONDS, newcomers.look)

    def _timer_fired(self) -> None:
        late = self.now() - self._timer_at
        if late > LATE_SECONDS:
            self._timer = self.loop.call_later(min(late, CATCH_UP_SECONDS_MAX), self._check_deadline)
        else:
            self._check_deadline()

    def _check_deadline(self) -> None:
        """Act on the deadline if it has passed.  If it has moved meanwhile, set the timer again."""
        self._timer = None
        self._timer_at = inf
        if self.closing:
            return
        if self.partner is not None:
            self._check_tunnel(self.partner)
        elif self.now() < self.deadline:
            self.expire_at(self.deadline)
        else:
            self.timed_out()

    # The tunnel

    def sender(self) -> Callable[[bytes], None]:
        """Return the cheapest function that sends bytes of the stream.

        `post` would put off the write to the end of the loop's turn.  A tunnel does too little work to gain by that.
        """
        return self.write

    def join(self, other: Leg, timeouts: Timeouts) -> None:
        """Make a tunnel of this leg and `other`, and pass on what either has received so far."""
        for leg, partner in (self, other), (other, self):
            leg.partner = partner
            leg._timeouts = timeouts
            leg._active_at = self.now()
            leg._relay = partner.sender()
        self._check_tunnel(other)

        # Catch up: first the bytes of both directions, and then their ends.
        for leg, partner in (self, other), (other, self):
            early = leg.early
            leg.early = b""
            if early:
                leg.plain_received(early)
            if partner.is_crowded:
                leg.hold(PARTNER_CROWDED, deaf=True)
            leg.resume(NOT_YET)
        for leg, partner in (self, other), (other, self):
            if leg.closing:
                partner.abort("the other side was reset")
            elif leg.peer_ended:
                leg.half_closed()

    def data_received(self, data: bytes) -> None:
        """Take bytes from the socket.  In a tunnel they go straight to the partner."""
        if self.partner is None:
            self.received(data)
        else:
            self.relayed += len(data)
            self._active_at = self.now()
            self._relay(data)

    plain_received = data_received
    """Take bytes of the stream itself.  A client's leg calls this with what is left when PROXY and TLS are taken off."""

    def half_closed(self) -> None:
        """Take the peer's FIN.  A tunnel passes it on, and closes when both directions have ended."""
        partner = self.partner
        if partner is None:
            self.input_ended()
        elif partner.peer_ended:
            for leg in self, partner:
                leg.close("", min(self._timeouts.tunnel, LAST_BYTES_SECONDS))
        else:
            partner.write_eof()
            self._active_at = self.now()
            self._check_tunnel(partner)

    def _check_tunnel(self, partner: Leg) -> None:
        """End a tunnel that has been silent for too long.

        The limit is `timeouts.tunnel`.  After a FIN it is at most `timeouts.idle`, unless output is still waiting.  That is
        because a socket is no longer read after its FIN, so nobody would notice if its peer died.
        """
        now = self.now()
        seconds = self._timeouts.tunnel
        if self.peer_ended or partner.peer_ended:
            seconds = min(seconds, self._timeouts.idle)
        active_at = max(self._active_at, partner._active_at)
        deadline = active_at + seconds

        # A slow reader only looks silent.
        if now >= deadline:
            is_delivering = self.is_delivering()  # both legs are asked, since each call notes how much output is left
            partner_is_delivering = partner.is_delivering()
            if is_delivering or partner_is_delivering:
                self._active_at = now
                deadline = now + seconds
            elif self._unsent or partner._unsent:  # the bytes that those calls have found waiting
                deadline = min(now + seconds, active_at + self._timeouts.tunnel)
        if now < deadline:
            self.expire_at(deadline)
            return

        for leg in self, partner:
            if leg.eof_written and not leg._unsent:  # its peer was sent a whole stream, and may still be reading it
                leg.close("the tunnel was idle")
            else:
                leg.abort("the tunnel was idle")

    # The end

    def abort(self, why: str = "aborted") -> None:
        """End the connection with a reset.  A plain close would look like the normal end of the stream."""
        self.flush()
        with suppress(OSError, ValueError):  # the socket may be closed already
            sock = self.transport.get_extra_info("socket")
            if sock is not None:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
        super().abort(why)

    def cut(self, why: str) -> None:
        """Reset both legs of a tunnel, if it is still open."""
        for leg in self.partner, self:
            if leg is not None and not leg.closing:
                leg.abort(why)

    def is_pooled_for(self, backends: Container[object]) -> bool:
        """Return whether this is a connection that can carry further requests to one of `backends`."""
        return False

    def drain(self) -> None:
        """Let a tunnel go on at a shutdown: only its two ends know where it may be cut."""

    def lost(self, why: Exception | str | None) -> None:
        """Stop the timer of a socket that has closed, and reset the other leg of its tunnel if that is still open."""
        if self._timer is not None:
            self._timer.cancel()
        partner = self.partner
        self.partner = None
        if partner is not None:
            del self._relay
            if not partner.closing:
                partner.abort("the other side was reset")
