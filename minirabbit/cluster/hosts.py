"""A virtual host of the cluster, and the second host that its quorum queues live in.

A queue gets the time and its timers from its host, and sends its dead letters through it.  A classic queue uses the
node's own clock.  A quorum queue must do the same on every node, so its host has the time of the log, and timers that run
only while an entry is applied.  Both hosts share the exchanges and bindings.

A classic queue's *home* is the one node that has its messages; a quorum queue has the home LOG.

    a dead letter   to a quorum queue                  to a classic queue
    from classic    through transit.py                 directly if both have one home, else through transit.py
    from quorum     directly, in the same log entry    it waits on every node until the home has it (waiting_letters.py)

Before LETTERS_FORMAT, only the home takes such a letter, when it applies the entry.  It misses those that a snapshot skips.
Every node logs that a quorum queue has lost a dead letter, but not again when it replays that entry after a restart.
"""

from collections.abc import Iterable
from operator import attrgetter
from typing import TYPE_CHECKING, Any, cast

from minirabbit.cluster.log_format import LETTERS_FORMAT, SIZES_FORMAT, SPARING_FORMAT
from minirabbit.cluster.proxies import LOG, QueueProxy
from minirabbit.lost_letters import warn_of_deleted_target, warn_of_refusal
from minirabbit.queues.arguments import QUORUM
from minirabbit.queues.held_letters import UNDER_WAY, full_target
from minirabbit.queues.quorum_queue import QuorumQueue, copy_of
from minirabbit.routing.consistent_hash import HashMatcher
from minirabbit.routing.routes import Removed, Routing
from minirabbit.virtual_host import VirtualHost

if TYPE_CHECKING:
    from minirabbit.cluster.member import Member
    from minirabbit.message import Message
    from minirabbit.queues.queue import Queue
    from minirabbit.routing.bindings import Binding
    from minirabbit.routing.exchanges import Exchange
    from minirabbit.wire.properties import Properties


class ClusterRouting(Routing["Queue"]):
    """Routing that depends only on the bindings that exist, so that a node restored from a snapshot routes like the others.

    On a single node, a consistent-hash exchange keeps the gaps that removed bindings have left.  Here they are closed.
    """

    def _remove(self, bindings: Iterable[Binding[Queue]], exchange: Exchange | None = None) -> Removed[Queue]:
        removed = super()._remove(bindings, exchange)
        for source in {binding.source for binding in removed.bindings}:
            if self.hash_matcher(source) is not None:
                matcher = HashMatcher["Queue"](source)
                self._matchers[source] = matcher
                for binding in self._from[source]:
                    matcher.add(binding)
        return removed


class ClusterHost(VirtualHost):
    """A virtual host whose queues are proxies.  Its definitions change only while the log is applied."""

    def __init__(self, member: Member, name: str, metadata: Any = None) -> None:
        super().__init__(member.broker, name, metadata)
        self._member = member
        # Nodes may differ in `fast_paths`: routing finds the same queues, and `QuorumHost` sorts them.
        self.routing = ClusterRouting(member.settings.fast_paths)
        self._quorum_host = QuorumHost(member, self)

    def _new_queue(self, name: str, *, home: int | None = None, **declared: Any) -> Queue:
        """Return a proxy.  The home of a new classic queue is the node through which it is declared."""
        member = self._member
        replica = self._member.replica
        if home is None:
            home = LOG if declared["arguments"].get("x-queue-type") == QUORUM else replica.proposer
        proxy = QueueProxy(self, name, home, member.forwarder.outboxes[home], **declared)
        replica.proxies[proxy.number] = proxy
        if home == LOG:
            proxy.local = ReplicatedQueue(self._quorum_host, name, **declared)
            replica.queues[proxy.number] = proxy.local
            proxy.local.survives_restart = False  # so it does not use the message log; the Raft log keeps its messages
        elif home == member.id and member.home.is_reconciled:
            member.home.open(proxy)
        return proxy

    def _drop(self, queue: Queue) -> int:
        """Delete a proxy, and its real queue if this node has it."""
        proxy = cast(QueueProxy, queue)
        member = self._member
        super()._drop(proxy)
        del member.replica.proxies[proxy.number]
        member.home.forget_deleted(proxy.number)
        self._quorum_host.drop_waiting_letters(proxy)
        local = proxy.local
        proxy.local = None
        if local is None:
            return 0
        if proxy.home != LOG:
            return member.home.drop(proxy.number)
        return member.replica.queues.pop(proxy.number).delete()

    def drop(self, proxy: QueueProxy) -> None:
        """Delete a queue, while the log is applied."""
        self._drop(proxy)

    def remove_queue(self, queue: Queue, why: str) -> None:
        """Delete a classic queue of this node, which has expired or has lost its last consumer."""
        proxy = cast("QueueProxy | None", self.queues.get(queue.name))
        if proxy is not None and proxy.local is queue:
            self._member.home.remove(proxy)

    def _send_letter(self, target: Queue, letter: Message, properties: Properties) -> None:
        self._member.transit.send(cast(QueueProxy, target), letter, properties)


class ReplicatedQueue(QuorumQueue):
    """A quorum queue whose rules depend on the format of the log, so that it agrees with replicas of earlier releases."""

    host: QuorumHost

    @property
    def spares_consumers(self) -> bool:
        return self.host.log_format >= SPARING_FORMAT

    def bytes_without(self, spared: int) -> int:
        if self.host.log_format >= SIZES_FORMAT:
            return super().bytes_without(spared)
        # Each message counts at the average size.
        return self.ready_bytes * (self.ready_count - spared) // self.ready_count


class QuorumHost(VirtualHost):
    """The host of a virtual host's quorum queues.  Nothing that decides their state differs from node to node."""

    def __init__(self, member: Member, shared: ClusterHost) -> None:
        super().__init__(member.replica.services, shared.name)
        self._member = member
        self.routing = shared.routing
        # The letters that a classic queue of this node is storing: the source queue, the position there, and the target.
        self._under_way: set[tuple[int, int, int]] = set()

    @property
    def wall_ms(self) -> int:
        return self.now_ms - self._member.replica.ahead_ms

    @property
    def log_format(self) -> int:
        """The format under whose rules the log is applied."""
        return self._member.replica.log_format

    @property
    def default_delivery_limit(self) -> int | None:
        """The smallest limit with which a member has last joined.  All nodes know that from the log, so they agree."""
        limits = (each.settings.default_delivery_limit for each in self._member.replica.machine.incarnations.values())
        return min((limit for limit in limits if limit >= 0), default=self.version.default_delivery_limit)

    def remove_queue(self, queue: Queue, why: str) -> None:
        """Delete a quorum queue that has expired."""
        self._member.replica.drop_queue(queue.number)

    def _targets_of(self, letter: Message, properties: Properties, exchange: Exchange) -> list[Queue]:
        """Return the queues for a dead letter, by their numbers: real quorum queues, and proxies of classic ones."""
        proxies = cast("list[QueueProxy]", super()._targets_of(letter, properties, exchange))
        queues = self._member.replica.queues
        return [queues.get(proxy.number, proxy) for proxy in sorted(proxies, key=attrgetter("number"))]

    def _send_letter(self, target: Queue, letter: Message, properties: Properties) -> None:
        """Publish a dead letter, or let it wait for the home of a classic queue.  Every node gets here."""
        member = self._member
        if not isinstance(target, QueueProxy):
            accepted = target.publish(letter, properties)
            if not accepted and not self._is_replaying:
                warn_of_refusal(target, letter)
        elif self.log_format >= LETTERS_FORMAT:
            entry = member.replica.letters.add(target, letter)
            if target.home == member.id:
                member.intake.on_letter(entry)
        elif target.home == member.id and member.replica.applied > member.replayed:
            # An earlier run has sent the letters of the entries up to `replayed`.  This one is new.  It is copied, because
            # the message log will set its `number`.
            member.transit.send(target, copy_of(letter, letter.header), properties)

    def drop_waiting_letters(self, target: QueueProxy) -> None:
        """Drop the letters for a deleted queue.  Warn only if its home is down: otherwise it has most likely had them."""
        member = self._member
        dropped = member.replica.letters.drop(target)
        if dropped and target.home not in member.online and not self._is_replaying:
            warn_of_deleted_target(len(dropped), dropped[0].message)

    def _warn_of_no_route(self, source: Queue, letter: Message) -> None:
        if not self._is_replaying:
            super()._warn_of_no_route(source, letter)

    @property
    def _is_replaying(self) -> bool:
        """Whether an earlier run of this node has applied the present entry."""
        return self._member.replica.applied <= self._member.replayed

    def _offer_letter(self, source: Queue, target: Queue, letter: Message, properties: Properties) -> str:
        """Offer an at-least-once dead letter.  A classic queue has it only when its home has said so in the log.

        Only the home knows that a classic queue is full, so only the home warns of it.  The nodes still agree, because
        each of them returns an obstacle, and so holds the letter.
        """
        if not isinstance(target, QueueProxy):
            return super()._offer_letter(source, target, letter, properties)
        assert source.held_letters is not None
        key = source.number, source.held_letters.offered, target.number
        is_ours_to_send = target.home == self._member.id and key not in self._under_way
        if is_ours_to_send and target.local is not None and not self._member.is_stopping:
            if not target.local.accepts(letter):
                return full_target(target)
            self._under_way.add(key)
            target.outbox.publish((target.number,), letter, lambda answer: self._on_letter_stored(key, answer))
        return UNDER_WAY

    def _on_letter_stored(self, key: tuple[int, int, int], answer: object) -> None:
        """Tell the log that a classic queue has a letter safely.  After a refusal, the next attempt offers it again."""
        if answer is True:
            applied = self._member.forwarder.outboxes[LOG].ask("forwarded", *key)
            applied.then(lambda: self._under_way.discard(key))
        else:
            self._under_way.discard(key)
