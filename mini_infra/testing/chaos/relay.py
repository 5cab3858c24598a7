"""A relay that treats the connections of workers apart from those of the test.

Both come to the same port, because Kafka and Sentinel advertise one address to all clients.  So the kernel is asked
which process has a new connection.
"""

import socket
import typing
from contextlib import suppress

from lab.processes.relays import Relay, Side
from mini_infra.testing.chaos.protocols import PROTOCOLS, Stream, Unreadable
from mini_infra.testing.chaos.worker import Worker

LINGER_S = 1.0


class Observer(typing.Protocol):
    """What a relay needs of the supervisor."""

    protocols: dict[str, str]
    response_delay_s: float

    def on_connection(self, source_port: int, target_port: int) -> Worker | None: ...
    def on_moment(self, worker: Worker, moment: str) -> None: ...
    def on_unreadable(self, node: str, reason: str) -> None: ...


class WatchedRelay(Relay):
    """The relay in front of `node`.  It is a plain relay until the observer names a protocol for that node."""

    def __init__(self, observer: Observer, node: str, target_port: int) -> None:
        super().__init__(target_port)
        self.observer, self.node = observer, node

    def _new_sides(self, accepted: socket.socket) -> tuple[Side, Side]:
        name = self.observer.protocols.get(self.node)
        with suppress(OSError):  # the client may be gone already
            if name and (worker := self.observer.on_connection(accepted.getpeername()[1], self.port)):
                protocol = PROTOCOLS[name]() if name in PROTOCOLS else None
                requests, responses = (protocol.requests, protocol.responses) if protocol else (None, None)
                near = WatchedSide(self, "forwarded", worker, requests)
                return near, WatchedSide(self, "returned", worker, responses)
        return super()._new_sides(accepted)


class WatchedSide(Side):
    """One direction of a worker's connection.  After an aimed kill, it drops all that the worker has still sent."""

    _relay: WatchedRelay
    other: "WatchedSide"

    def __init__(self, relay: WatchedRelay, counter: str, worker: Worker, stream: Stream | None) -> None:
        super().__init__(relay, counter)
        self.worker, self._process, self._stream = worker, worker.process, stream
        self._is_from_worker = counter == "forwarded"
        self._why_unreadable = "has a protocol without moments"
        self.is_dropping = False

    def data_received(self, data: bytes) -> None:
        if not self.is_dropping and (passed := self._until_kill(data)):
            super().data_received(passed)

    def _until_kill(self, data: bytes) -> bytes:
        """Report the moments in `data`, and return the bytes that precede a kill."""
        observer, node = self._relay.observer, self._relay.node
        if self.worker.process is not self._process:  # the moments of an earlier run must not kill the present one
            return data
        try:
            for moment, size in self._stream.receive(data) if self._stream else ():
                observer.on_moment(self.worker, moment)
                if self.is_dropping:
                    return data[:size]
        except Unreadable as reason:
            for side in (self, self.other):
                side._stream, side._why_unreadable = None, str(reason)
        if not self._stream:
            observer.on_unreadable(node, self._why_unreadable)
        return data

    def _deliver(self, piece: bytes | None) -> None:
        if piece is None and self.is_dropping and self._is_from_worker:
            # A reset could make the server discard the last request unread, so a normal close comes first.
            self._loop.call_later(LINGER_S, self.other.abort)
            piece = b""
        super()._deliver(piece)

    def _flows(self) -> bool:
        return super()._flows() and not self.worker.is_cut

    def _delay_s(self) -> float:
        pacing_s = 0 if self._is_from_worker else self._relay.observer.response_delay_s
        return super()._delay_s() + self.worker.delay_s + pacing_s
