"""The connections that replicas are copied over: one to each leader, kept busy by callbacks alone.

    connected -> fetch -> response: records written -> next fetch, in the same callback
                             | if only durable records count, as by default: after their fsync
                             | nothing to ask for (all partitions back off): after a timer

A task dials, and dials again when the connection is lost; no task waits for a response.

Next: fetcher.py decides what is asked and what a response means.
"""

import asyncio
import logging
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random

from minikafka.network.peer_link import PeerLink, connect
from minikafka.network.timeouts import CONNECT_S, GrowingTimeout
from minikafka.replication.fetcher import Fetcher, FetchSettings
from minikafka.replication.partition import Partition
from minikafka.replication.throttle import Throttle
from minikafka.security.sockets import Dialler
from minikafka.wire.errors import KafkaError
from minikafka.wire.messages.fetch import FetchResponse
from serving.background import Background

logger = logging.getLogger("minikafka.replication")

Address = tuple[str, int]
REDIAL_S = 0.02, 1.0  # the shortest and the longest pause between two attempts to connect
NOTHING_TO_ASK_S = 0.05  # the pause while all partitions back off
ANSWER_MARGIN_S = 2.0  # on a fast link, a response is overdue this long after the fetch's `max_wait_ms`
PARTITIONS_IN_A_TURN = 32  # in one turn of the event loop; each may have to open and write files
LAST_WAIT_MS = 20  # the `max_wait_ms` of a broker that is about to stop


class LeaderLink:
    """Copies partitions from one leader."""

    def __init__(self, fetchers: Fetchers, leader: int) -> None:
        self.owner = fetchers
        self.leader = leader
        self.fetcher = Fetcher(
            fetchers.me,
            leader,
            fetchers.broker_epoch,
            fetchers.settings,
            fetchers.failed,
            fetchers.truncated,
            fetchers.throttle,
        )
        self.link: PeerLink | None = None
        self._loop = asyncio.get_running_loop()
        self._awaits_response = False
        self._flushing = False
        self._timer: asyncio.TimerHandle | None = None  # ends the pause before the next fetch
        self._overdue: asyncio.TimerHandle | None = None  # checks whether the response is overdue
        self._applying: asyncio.Handle | None = None  # the rest of a large response
        self._received_bytes = 0  # the bytes of the overdue response that had arrived at the last check
        self._margin = GrowingTimeout(ANSWER_MARGIN_S, fetchers.settings.lag_time_ms / 1000)
        self._sent_s = 0.0  # when the last fetch was sent
        self._lost = asyncio.Event()
        self._stopped = False
        self._empty_responses = 0

    def finish(self) -> None:
        """Shorten the fetches because this broker is about to stop.  `expects_records` then says if more may come."""
        self.fetcher.settings = replace(self.fetcher.settings, max_wait_ms=LAST_WAIT_MS)
        self._empty_responses = 0

    @property
    def expects_records(self) -> bool:
        """Whether the leader may send more.  One empty response proves nothing, because it may be older than `finish`."""
        return self.link is not None and self._empty_responses < 2

    async def run(self) -> None:
        """Connect to the leader, and reconnect after each loss, until `stop` is called."""
        shortest_s, longest_s = REDIAL_S
        pause = shortest_s
        timeout = GrowingTimeout(*CONNECT_S)
        while not self._stopped:
            address = self.owner.address_of(self.leader)
            if address is not None:
                self._lost.clear()
                try:
                    name = f"replica-fetcher-{self.owner.me}"
                    self.link = await connect(*address, name, self._on_lost, timeout.seconds, self.owner.dialler)
                except TimeoutError:
                    timeout.grow()
                except OSError:
                    pass
                else:
                    timeout.shrink()
                    pause = shortest_s
                    self.fetcher.restart_session()
                    self.fetch()
                    await self._lost.wait()
            await asyncio.sleep(pause * (0.5 + self.owner.random.random()))
            pause = min(2 * pause, longest_s)

    def _on_lost(self, link: PeerLink) -> None:
        """Forget the fetch in flight, and let `run` connect again."""
        self.link = None
        self._awaits_response = False
        self._received_bytes = 0
        self._cancel_timers()
        self._lost.set()

    def _cancel_timers(self) -> None:
        for timer in (self._timer, self._overdue, self._applying):
            if timer is not None:
                timer.cancel()
        self._timer = None
        self._overdue = None
        self._applying = None

    def stop(self) -> None:
        self._stopped = True
        self._cancel_timers()
        if self.link is not None:
            self.link.abort("no longer followed")

    def fetch(self) -> None:
        """Send the next fetch, unless this link is waiting for a response or an fsync."""
        self._timer = None
        if self._awaits_response or self._applying or self._flushing or self.link is None or self._stopped:
            return

        # A fetch acknowledges our records, so those of a topic with flush.messages=1 must be durable first.
        unflushed = self.fetcher.unflushed()
        if unflushed:
            self._flushing = True
            self.owner.flush(unflushed, self._flushed)
            return

        request = self.fetcher.next_request(self.owner.now_ms())
        if request is None:
            if self.fetcher.partitions:  # otherwise `follow` calls this again
                self._timer = self._loop.call_later(NOTHING_TO_ASK_S, self.fetch)
            return

        # One timer serves many fetches: when it fires, it looks at the newest deadline.
        self._awaits_response = True
        timeout_s = request.max_wait_ms / 1000 + self._margin.seconds
        if self._overdue is None:
            self._overdue = self._loop.call_later(timeout_s, self._check_overdue)
        self._sent_s = self._loop.time()
        self._response_due = self._sent_s + timeout_s
        self.link.call(request, self._answered)

    def _flushed(self) -> None:
        self._flushing = False
        self.fetch()

    def _check_overdue(self) -> None:
        """Abort the connection if the leader is silent.  A frozen or cut-off leader can look connected for minutes.

        A response that is still arriving does not count as silence, however long it takes.  Otherwise a follower on a
        slow link would request the same records again and again.  For the same reason, the next connection waits longer.
        """
        self._overdue = None
        left = self._response_due - self._loop.time()
        if left > 0:
            self._received_bytes = 0
            self._overdue = self._loop.call_later(left, self._check_overdue)
        elif self._awaits_response and self.link is not None:
            before = self._received_bytes
            self._received_bytes = self.link.partly_received
            if self._received_bytes > before:
                self._overdue = self._loop.call_later(self._margin.seconds, self._check_overdue)
            else:
                if not self._margin.has_grown:
                    logger.info(
                        "Broker %d does not answer the fetches of broker %d in time", self.leader, self.owner.me
                    )
                self._margin.grow()
                self.link.abort("no answer to a fetch")

    def _answered(self, response: FetchResponse | None) -> None:
        """Take the leader's response to a fetch.  It is None if the connection was lost."""
        self._awaits_response = False
        if response is not None:
            if self._margin.has_grown:
                self._margin.shrink(took_s=self._loop.time() - self._sent_s)
            steps = self.fetcher.receive_in_steps(response, self.owner.now_ms(), self.owner.wall_ms())
            self._apply(steps, self.fetcher.bytes_in)

    def _apply(self, steps: Iterator[None], bytes_before: int) -> None:
        """Apply a response, and then fetch again.  A large one takes several turns of the loop, so that heartbeats go on."""
        self._applying = None
        for count, _ in enumerate(steps):
            if count == PARTITIONS_IN_A_TURN:
                self._applying = self._loop.call_soon(self._apply, steps, bytes_before)
                return
        if self.fetcher.bytes_in == bytes_before:
            self._empty_responses += 1
        self.fetch()


class Fetchers:
    """All leaders that broker `me` copies from.

    address_of(leader)        returns the address to dial, or None if it is not known
    flush(partitions, then)   syncs their logs, then calls `then`

    `Fetcher` explains the other callbacks.
    """

    def __init__(
        self,
        me: int,
        settings: FetchSettings,
        *,
        background: Background,
        random: Random,
        now_ms: Callable[[], int],
        wall_ms: Callable[[], int],
        broker_epoch: Callable[[], int],
        address_of: Callable[[int], Address | None],
        failed: Callable[[Partition, KafkaError], None],
        truncated: Callable[[Partition], None],
        flush: Callable[[list[Partition], Callable[[], None]], None],
        dialler: Dialler,
    ) -> None:
        self.me = me
        self.settings = settings
        self.background = background
        self.random = random
        self.now_ms = now_ms
        self.wall_ms = wall_ms
        self.broker_epoch = broker_epoch
        self.address_of = address_of
        self.dialler = dialler
        self.failed = failed
        self.truncated = truncated
        self.flush = flush
        self.throttle = Throttle()
        self.links: dict[int, LeaderLink] = {}
        self._leader_of: dict[tuple[bytes, int], int] = {}

    def follow(self, partition: Partition) -> None:
        """Copy `partition` from its current leader, and stop copying it from the previous one."""
        key = partition.topic_id, partition.index
        before = self._leader_of.get(key)
        if before is not None and before != partition.leader:
            self.links[before].fetcher.remove(key)
        self._leader_of[key] = partition.leader
        link = self.links.get(partition.leader)
        if link is None:
            link = LeaderLink(self, partition.leader)
            self.links[partition.leader] = link
            self.background.start(link.run(), f"copying from broker {partition.leader}")
        link.fetcher.add(partition)
        link.fetch()

    def leave(self, key: tuple[bytes, int]) -> None:
        """Stop copying a partition, because this broker leads it, it has no leader, or it is gone."""
        leader = self._leader_of.pop(key, None)
        if leader is not None:
            self.links[leader].fetcher.remove(key)

    def redial(self, leader: int) -> None:
        """Drop the stale connection to a leader that was restarted, so that it is dialled again."""
        link = self.links.get(leader)
        if link is not None and link.link is not None:
            link.link.abort("the leader was restarted")

    def stop(self) -> None:
        for link in self.links.values():
            link.stop()
