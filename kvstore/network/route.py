"""The route to one node on one lane: it connects when needed, and notices when the node stops answering.

    no connection ── a request ──▶ connecting ── greeted ──▶ open ── lost, or idle ──▶ no connection
                                       │ refused or silent      │ silent
                                       └──────▶ failed ◀────────┘

This is the paper's "purely local notion of failure detection" (Dynamo §4.8.3).  It reacts to kill -9 at once, long before
gossip does.  A request that was never sent fails with Unavailable; one that was sent fails with NoAnswer.
"""

import errno
from typing import TYPE_CHECKING, Any, NamedTuple

from ..errors import KvError, Unavailable
from ..wire.peer import ANY_RING, LEARN, NUDGE, REQUESTS
from .peer_link import Callback, ClientChannel

if TYPE_CHECKING:
    from .peers import Peers

TICK_S = 0.1
RETRY_S = 0.15
IDLE_S = 60.0
"""An unused connection is closed after this time, before the two clocks can drift apart."""
OUT_OF_RESOURCES = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)


class OutOfResources(Unavailable):
    """This node lacks a file or memory for a connection.  That says nothing about the other node."""


def ignore(name: str, result: Any) -> None:
    """Do nothing with a reply."""


class Unsent(NamedTuple):
    """A request that waits for its connection."""

    message: str
    version: int
    arguments: tuple[Any, ...]
    callback: Callback


class Route:
    """The requests of one lane to one node.  wire/peer.py explains the lanes."""

    def __init__(self, peers: Peers, name: str, lane: str) -> None:
        self._peers = peers
        self.name = name
        self._lane = lane
        self.channel: ClientChannel | None = None
        self._connecting_since: float | None = None
        self._unsent: list[Unsent] = []
        self._sent_fingerprint = 0  # of the cluster state that the node has got on this connection
        self._silent_ticks = 0
        self._retry_at = 0.0

    def request(self, message: str, version: int, arguments: tuple[Any, ...], callback: Callback) -> None:
        """Send a request, or keep it until the connection is open.  `callback` may be called before this returns."""
        if self._peers.is_idle:
            self._peers.wake()
        channel = self.channel
        view = self._peers.view
        if channel is None or channel.closing:
            if self._lane == REQUESTS and self.name in self._peers.down:
                callback(self.name, Unavailable(f"{self.name} is down"))
            else:
                self._unsent.append(Unsent(message, version, arguments, callback))
                self.connect()
        elif channel.is_draining:
            callback(self.name, Unavailable(f"{self.name} is shutting down"))
        elif channel.is_crowded:  # backpressure: the other node has not read the earlier requests
            callback(self.name, Unavailable(f"{self.name} is overloaded"))
        else:
            # A new cluster state goes first, so that no node acts on a request with an older ring than its sender's.
            if self._sent_fingerprint != view.fingerprint:
                self._sent_fingerprint = view.fingerprint
                channel.request(LEARN.name, ANY_RING, (view.cluster_state(),), ignore)
            channel.request(message, version, arguments, callback)

    @property
    def is_open(self) -> bool:
        return self.channel is not None and not self.channel.closing

    @property
    def is_waiting(self) -> bool:
        """Whether this node waits for the connection or for a reply."""
        if self.channel is None or self.channel.closing:
            return self._connecting_since is not None
        return self.channel.silent_since is not None

    def was_heard_within(self, seconds: float) -> bool:
        """Return whether the other node has sent anything in the last `seconds`."""
        return self.channel is not None and self._peers.now() - self.channel.heard_at < seconds

    def answers_within(self, seconds: float) -> bool:
        """Return whether the latest reply has taken less than `seconds`, and no next one is overdue by that measure.

        This shows speed, which `was_heard_within` does not: under load, the late replies of a slow node arrive all the time.
        """
        channel = self.channel
        if channel is None or channel.closing or channel.heard_at - channel.answered_up_to >= seconds:
            return False
        return channel.silent_since is None or self._peers.now() - channel.silent_since < seconds

    def silence(self, now: float) -> float:
        """Return for how many seconds this node has been waiting for any word from the other."""
        if self.channel is None or self.channel.closing:
            since = self._connecting_since
        else:
            since = self.channel.silent_since
        return 0.0 if since is None else now - since

    def connect(self) -> None:
        """Begin to connect, unless the connection is open or under way."""
        if self._connecting_since is None and not self.is_open and not self._peers.connections.stopping:
            self._connecting_since = self._peers.now()
            self._peers.background.start(self._connect(self._connecting_since), f"connect to {self.name}")

    async def _connect(self, began: float) -> None:
        """Connect, and then send or fail the requests that have waited for that."""
        peers = self._peers
        failure = None
        self._sent_fingerprint = peers.view.fingerprint  # the greeting carries the cluster state
        try:
            self.channel = await peers.connect(self.name)
        except KvError as error:
            failure = Unavailable(str(error))
            if not isinstance(error, OutOfResources):
                self._set_down(down=True)
        else:
            self._set_down(down=False)
        if not failure and peers.now() - began > peers.request_timeout:  # requests must not grow old here either
            failure = Unavailable(f"{self.name} did not answer in time")

        unsent = self._unsent
        self._unsent = []
        self._connecting_since = None
        for message, version, arguments, callback in unsent:
            if failure:
                callback(self.name, failure)
            else:
                self.request(message, version, arguments, callback)

    def _set_down(self, down: bool) -> None:
        """Note whether the node can be reached.  Only the lane of the clients' requests decides that."""
        if self._lane != REQUESTS:
            return
        if down:
            self._peers.down.add(self.name)
        else:
            self._peers.down.discard(self.name)
        self._retry_at = self._peers.now() + RETRY_S

    def tick(self, now: float) -> None:
        """Try a failed node again, expire old requests, and end a connection that is silent or unused."""
        peers = self._peers
        channel = self.channel
        if channel is None or channel.closing:
            self._silent_ticks = 0
            if self._lane == REQUESTS and self.name in peers.down and now >= self._retry_at:
                self.connect()
        elif channel.silent_since is None:  # no request is open
            self._silent_ticks = 0
            if now - channel.heard_at > IDLE_S:
                channel.close("idle")
        else:
            # Silence is counted in ticks.  If this node itself was frozen, that is one tick and no fault of the other.
            if now - channel.silent_since > TICK_S:
                self._silent_ticks += 1
            else:
                self._silent_ticks = 0

            if self._silent_ticks * TICK_S > peers.silence_max:
                self._set_down(down=True)
                channel.abort("silent")
            elif self._silent_ticks == 1:  # a node that only works on a slow request answers a nudge at once
                channel.request(NUDGE.name, ANY_RING, (), ignore)
            channel.expire(now - peers.request_timeout)
