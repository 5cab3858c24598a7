"""The two ends of a connection between nodes.  One end asks, and the other answers.

TCP can deliver bytes very late: they wait in the kernel while a process is frozen or a cable is out.  A late copy could
bring back a key whose tombstone is gone.  So the age of requests is limited.  Every reply carries the answering node's
uptime, and the asking node stamps its frames by that clock.  A frame that is too old ends the connection.
The uptime goes on while a machine sleeps.  The two clocks are never compared with each other.

Only the asking end knows whether a request is on its way.  So a node that shuts down sends GOAWAY, and goes on answering.
The asking end sends no new request, and closes the connection after the last reply.
"""

from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, Any

from serving.clock import uptime_s
from serving.connection import Connection, Limits

from ..errors import BY_NAME, KvError, NoAnswer, StaleRing, Unavailable, name_of
from ..wire.peer import FRAME_BYTES_MAX, GOAWAY, HELLO, FrameReader, Greeting, encode_frame, pack

if TYPE_CHECKING:
    from .peers import Peers

Callback = Callable[[str, Any], None]
"""Gets the name of the node that was asked, and its result or a KvError."""

BATCH_BYTES = 256 * 1024
LIMITS = Limits(slow_reader_bytes=0, crowded_bytes=256 * 1024 * 1024)
"""With 0, unread output never pauses reading.  Instead, a connection that is *crowded* with it refuses new requests."""


class Channel(Connection):
    """A connection that reads frames, and gathers what it has to send into as few frames as it can."""

    def __init__(self, peers: Peers) -> None:
        super().__init__(peers.connections, LIMITS)
        self.peers = peers
        self.reader = FrameReader()
        self.clock_offset = 0.0  # the answering node's clock minus ours
        self._batch: list[bytes] = []  # the packed requests or replies of the next frame
        self._batch_bytes = 0
        self._batch_time = 0.0  # when the oldest of them was queued, on the answering node's clock

    def frame_received(self, time: float, content: Any) -> None:
        """Handle the requests or the replies of one frame."""
        raise NotImplementedError

    def data_received(self, data: bytes) -> None:
        try:
            for time, content in self.reader.receive(data):
                if not self.closing:
                    self.heard = True
                    self.frame_received(time, content)
        except ValueError, TypeError, LookupError:
            has_greeted = self.reader.size_max == FRAME_BYTES_MAX  # only an accepted greeting raises this limit
            if has_greeted:  # between nodes of one cluster, this error is a bug
                raise
            self.abort("it does not speak the protocol of the peer port")

    def queue(self, content: tuple[Any, ...]) -> None:
        """Add a request or a reply to the next frame."""
        packed = pack(content)
        if not self._batch:
            self._batch_time = uptime_s() + self.clock_offset
            self.peers.send_soon(self)
        self._batch.append(packed)
        self._batch_bytes += len(packed)
        if self._batch_bytes > BATCH_BYTES:
            self.send_batch()

    def send_batch(self) -> None:
        """Send all that is queued as one frame."""
        if self._batch:
            frame = encode_frame(self._batch_time, self._batch, self._batch_bytes)
            self._batch = []
            self._batch_bytes = 0
            self.peers.counts["peer_bytes_sent"] += len(frame)
            self.write(frame)

    def drain(self) -> None:
        self.send_batch()
        super().drain()


class ClientChannel(Channel):
    """The end that has connected.  Every request gets exactly one call of its callback.

    silent_since    when the wait for the next frame began, or None if no request is open
    answered_up_to  when the request with the latest reply was sent
    is_draining     whether the other node has sent GOAWAY
    """

    def __init__(self, peers: Peers, name: str) -> None:
        super().__init__(peers)
        self.name = name
        self.silent_since: float | None = None
        self.heard_at = uptime_s()
        self.answered_up_to = -inf
        self.is_draining = False
        self._number = 0  # of the last request
        self._open_requests: dict[int, tuple[Callback, float]] = {}  # by number: the callback, and when it was sent

    def request(self, message: str, version: int, arguments: tuple[Any, ...], callback: Callback) -> None:
        """Queue a request under the next number, and keep `callback` for its reply.  `version` is that of the ring."""
        now = uptime_s()
        self._number += 1
        self._open_requests[self._number] = callback, now
        if self.silent_since is None:
            self.silent_since = now
        self.queue((self._number, message, version, arguments))

    def frame_received(self, time: float, content: Any) -> None:
        """Give each reply in a frame to the callback of its request."""
        now = uptime_s()
        self.heard_at = now
        # The offset is too small by the reply's travel time, so a request never seems younger than it is.
        self.clock_offset = time - now

        for number, error, result in content:
            if error:
                if error == StaleRing.__name__:  # this error brings the newer cluster state in place of a text
                    self.peers.view.learn(result)
                    result = "the ring has changed"
                result = BY_NAME[error](result)
            request = self._open_requests.pop(number, None)
            if request:
                callback, self.answered_up_to = request
                callback(self.name, result)
            elif number == GOAWAY:
                self.is_draining = True

        self.silent_since = now if self._open_requests else None
        if self.is_draining and not self._open_requests:
            self.close("the other node shuts down")

    def expire(self, sent_before: float, why: str = "did not answer in time") -> None:
        """Fail the requests that were sent before the given time."""
        expired = []
        for number, (callback, sent_at) in self._open_requests.items():
            if sent_at >= sent_before:  # the requests are in the order in which they were sent
                break
            expired.append((number, callback))
        for number, callback in expired:
            del self._open_requests[number]
            callback(self.name, NoAnswer(f"{self.name} {why}"))

    def lost(self, why: Exception | str | None) -> None:
        self.expire(inf, "was cut off before it answered")


class ServerChannel(Channel):
    """The end that has accepted.  It serves a node that has greeted, belongs to this cluster, and is still a member."""

    _sender: Greeting | None = None
    _accepted_under = 0  # the fingerprint of the cluster state under which the sender was last checked

    def frame_received(self, time: float, content: Any) -> None:
        """Carry out the requests in a frame, unless the frame is too old or its sender is no longer accepted."""
        peers = self.peers
        if self._sender is None:
            first_request = content[0]
            self._greet(*first_request)
        elif uptime_s() - time > peers.request_timeout:
            peers.counts["late_frames"] += 1
            self.abort("a frame is too old")
        elif self._accepted_under != peers.view.fingerprint and peers.rejection_reason(self._sender):
            self.abort("a node is no longer a member")
        else:
            reply = self._reply
            self._accepted_under = peers.view.fingerprint
            for number, message, version, arguments in content:
                if self.is_crowded:  # backpressure: the other node has not read the earlier replies
                    reply(number, Unavailable(f"{peers.name} is overloaded"))
                else:
                    peers.dispatch(message, version, arguments, reply, number)

    def send_goaway(self) -> None:
        """Ask the other node to close this connection when it has all its replies."""
        self._reply(GOAWAY, None)

    def _greet(self, number: int, message: str, version: int, arguments: tuple[Any, ...]) -> None:
        """Answer a greeting.  A node that is refused gets the reply too, since the ring in it shows the reason."""
        if message != HELLO.name:
            raise ValueError("the first request must be a greeting")
        sender = Greeting(*arguments)
        self.peers.greeted_by(sender)
        self._reply(number, self.peers.greeting())
        if not self.peers.rejection_reason(sender):
            self._sender = sender
            self.reader.size_max = FRAME_BYTES_MAX  # only an accepted node may send such large frames

    def _reply(self, number: int, result: Any) -> None:
        """Queue the result or the KvError of the request `number`."""
        if not isinstance(result, KvError):
            self.queue((number, None, result))
        else:
            detail = self.peers.view.cluster_state() if isinstance(result, StaleRing) else str(result)
            self.queue((number, name_of(result), detail))
