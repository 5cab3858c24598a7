"""A relay that treats the connections of workers apart from those of the test.

Both come to the same port, because Kafka and Sentinel advertise one address to all clients.  So the kernel is asked
which process has a new connection.
"""

import socket
import typing
from contextlib import suppress
from typing import Any, NamedTuple

import psutil

from mini_infra.testing.chaos.moments import When
from mini_infra.testing.chaos.protocols import parser_of
from mini_infra.testing.chaos.protocols.frames import Event, Stream, Unreadable
from mini_infra.testing.chaos.steps import TCP
from mini_infra.testing.chaos.worker import Worker
from tooling.processes.relays import Relay, Side

LINGER_S = 1.0


class Watched(NamedTuple):
    """A server or a service that the test has passed to `via`.  The nodes of a cluster have one together."""

    name: str
    protocol: str
    shared: dict[Any, Any]  # for its parsers


class Observer(typing.Protocol):
    """What a relay needs of the supervisor."""

    response_delay_s: float

    def on_connection(self, relay: WatchedRelay, source_port: int) -> tuple[Worker, psutil.Process] | None: ...
    def on_event(self, side: WatchedSide, event: Event) -> None: ...
    def on_unreadable(self, server: Watched, reason: str) -> None: ...


class WatchedRelay(Relay):
    """The relay in front of a node.  It is a plain relay until it is told its `server`."""

    server: Watched | None = None

    def __init__(self, observer: Observer, target_port: int) -> None:
        super().__init__(target_port)
        self.observer = observer

    def _new_sides(self, accepted: socket.socket) -> tuple[Side, Side]:
        with suppress(OSError):  # the client may be gone already
            if self.server and (found := self.observer.on_connection(self, accepted.getpeername()[1])):
                near = WatchedSide(self, "forwarded", self.server, *found)
                far = WatchedSide(self, "returned", self.server, *found)
                if self.server.protocol != TCP:
                    protocol = parser_of(self.server.protocol)(self.server.shared)
                    near.stream = protocol.requests
                    far.stream = protocol.responses
                return near, far
        return super()._new_sides(accepted)


class WatchedSide(Side):
    """One direction of a connection that the process `owner` of a worker has opened."""

    _relay: WatchedRelay
    other: WatchedSide

    def __init__(
        self, relay: WatchedRelay, counter: str, server: Watched, worker: Worker, owner: psutil.Process
    ) -> None:
        super().__init__(relay, counter)
        self.server = server
        self.worker = worker
        self.owner = owner
        self._process = worker.process
        self._is_from_worker = counter == "forwarded"
        self.stream: Stream | None = None  # only while the frames can be followed
        self._why_unreadable = ""
        self.is_dropping = self.is_held = False

    @property
    def is_of_child(self) -> bool:
        return bool(self._process and self._process.pid != self.owner.pid)

    # -- faults -------------------------------------------------------------------------------------------------------

    def drop(self) -> None:
        """Discard the bytes that are held, and all that come from now on."""
        self.is_dropping = True
        if self.is_held:
            self._pieces = type(self._pieces)(each for each in self._pieces if not each[1])
            self.release()

    def reset(self) -> None:
        """End the connection with a TCP reset for the worker.  The server still gets what has passed."""
        for side in (self, self.other):
            side.drop()
        (self if self._is_from_worker else self.other).abort()

    def hold(self) -> None:
        self.is_held = True

    def release(self) -> None:
        self.is_held = False
        self.pass_on()

    # -- passing bytes on ---------------------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        if not self.is_dropping and (passed := self._until_fault(data)):
            super().data_received(passed)

    def _until_fault(self, data: bytes) -> bytes:
        """Report the events in `data`, and return the bytes that precede a kill or a reset."""
        observer = self._relay.observer
        if self.worker.process is not self._process:  # the requests of an earlier run must not kill the present one
            return data
        try:
            events = self.stream.receive(data) if self.stream else ()
            for event, start, end in events:
                observer.on_event(self, event)
                if self.is_dropping:
                    if not self._is_from_worker:
                        return b""
                    is_before = getattr(event, "when", None) is When.BEFORE
                    return data[:start] if is_before else data[:end]
        except Unreadable as reason:
            for side in (self, self.other):
                side.stream = None
                side._why_unreadable = str(reason)
        if self._why_unreadable:
            observer.on_unreadable(self.server, self._why_unreadable)
        return data

    def _deliver(self, piece: bytes | None) -> None:
        if piece is None and self.is_dropping and self._is_from_worker:
            # A reset could make the server discard the last request unread, so a normal close comes first.
            self._loop.call_later(LINGER_S, self.other.abort)
            piece = b""
        super()._deliver(piece)

    def _flows(self) -> bool:
        return super()._flows() and not self.worker.is_cut and not self.is_held

    def _delay_s(self) -> float:
        pacing_s = 0 if self._is_from_worker else self._relay.observer.response_delay_s
        return super()._delay_s() + self.worker.delay_s + pacing_s
