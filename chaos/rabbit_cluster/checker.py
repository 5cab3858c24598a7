"""The guarantees of a cluster.  Routing, order, expiry and limits are checked as for one server (rabbit/checker.py).

    no loss        A confirmed message is delivered, unless it was in a classic queue whose node's folder was emptied.
                   So is its dead letter, except under the rules that a rolling upgrade from 0.17.0 begins with.
    no duplicate   A queue delivers a message at most once without the flag `redelivered`.
    settlement     If a quorum queue has answered a request, the acks before it on that channel are final.  So the
                   consumer has also kept these deliveries until then.
    single active  A consumer that was replaced gets nothing more.

A node that lags behind may hand out a delivery long after the message has gone to another consumer.  So the times of two
deliveries say nothing about their order.  For a quorum queue, the header `x-delivery-count` gives the order.
"""

from dataclasses import replace
from itertools import chain, groupby
from math import inf

from chaos.frame import Violated
from chaos.rabbit import checker, stories
from chaos.rabbit.checker import Windows, describe
from chaos.rabbit.queues import Queue
from chaos.rabbit.records import NO_ACK, Delivery, Message
from chaos.rabbit_cluster.queues import QUEUES, ROUTES
from chaos.violations import with_story
from tooling.plurals import count_of


class History(checker.History):
    """All that the clients of a cluster saw.

    emptied_at   for a node, the last time at which its folder was emptied
    missed_at    for a node, the last time at which it has crashed or was refilled
    upgraded_at  when the log got the format in which dead letters wait for the node of a classic queue
    wrong_clocks whether a clock has been wrong so far
    """

    queues = QUEUES
    routes = ROUTES
    incarnation_label = "node"  # a report names the client's node, where that of one server names the incarnation

    def __init__(self) -> None:
        super().__init__(Windows())
        self.emptied_at: dict[int, float] = {}
        self.missed_at: dict[int, float] = {}
        self.upgraded_at = -inf
        self.wrong_clocks = False

    def node_of(self, message: Message) -> str:
        return f"rabbit-{message.incarnation}"

    def _clock_error_s(self, message: Message) -> float:
        """Return by how much the message's expiry may be off.  There is no bound while a clock may be wrong."""
        may_have_met_wrong_clock = self.wrong_clocks and message.sent_at < self.calm_at
        return inf if may_have_met_wrong_clock else super()._clock_error_s(message)

    def _source(self, message: Message, queue: Queue) -> Queue | None:
        """Return the queue that dead-letters the message to `queue`, or None if it was published there."""
        for name in message.route.queues:
            if queue.name in QUEUES[name].dead_letter_queues:
                return QUEUES[name]
        return None

    def _may_duplicate(self, message: Message, queue: Queue) -> bool:
        """Return whether a fault may have put this dead letter into `queue` twice."""
        source = self._source(message, queue)
        if source is None or message.sent_at > self.calm_at:
            return False
        is_at_least_once = queue.at_least_once
        return not source.quorum or (is_at_least_once and not queue.quorum)

    # The checks of each delivery

    def _check_admitted(self, delivery: Delivery) -> None:
        """Check as for one server, but do not take the number of the reader's node for a later incarnation."""
        reader = replace(delivery.reader, incarnation=delivery.message.incarnation)
        super()._check_admitted(replace(delivery, reader=reader))

    def _check_settled(self, delivery: Delivery, deliveries: list[Delivery]) -> None:
        """Do nothing, because an ack may become certain after the message has come again.  `verify` checks that."""

    def _check_redelivered(self, delivery: Delivery, deliveries: list[Delivery]) -> None:
        """Raise Violated if a message comes for the second time without the flag `redelivered`."""
        is_second = not delivery.flagged and any(not each.flagged for each in deliveries)
        if is_second and not self._may_duplicate(delivery.message, delivery.queue):
            raise Violated("it was delivered before, and does not say `redelivered`")

    def _check_delivery_count(self, delivery: Delivery, deliveries: list[Delivery]) -> None:
        """Raise Violated if a quorum queue's `x-delivery-count` repeats, exceeds the limit or contradicts the flag."""
        count = delivery.returns
        queue = delivery.queue
        if not queue.quorum:
            return
        if delivery.flagged != (count > 0):
            raise Violated(f"its flag does not fit its x-delivery-count of {count}")
        if queue.delivery_limit is not None and count > queue.delivery_limit:
            raise Violated(f"it came back {count_of(count, 'times')}, and the limit is {queue.delivery_limit}")
        if any(each.returns == count for each in deliveries) and not self._may_duplicate(delivery.message, queue):
            raise Violated(f"it was delivered before with the same x-delivery-count of {count}")

    # The checks at the end

    def verify(self) -> None:
        """Raise Violated if a guarantee was violated.  Call this when every queue has been read."""
        for deliveries in self.deliveries.values():
            for delivery in deliveries:
                why = self._why_not_final(delivery, deliveries)
                if why:
                    text = f"{describe(delivery)} was settled for certain, {why}{self.story(delivery.message)}"
                    moments = self.moments_of(delivery.message, delivery.queue)
                    raise Violated(with_story(text, *stories.MESSAGE_IS_BACK, *moments))
        self._check_single_active()
        super().verify()

    def _why_not_final(self, delivery: Delivery, deliveries: list[Delivery]) -> str:
        """Return what became of a message in spite of a settlement that must be final, or "" if nothing did."""
        message = delivery.message
        queue = delivery.queue
        is_certain = delivery.settled == NO_ACK or (delivery.settled != "requeue" and delivery.certain is not None)
        must_survive = queue.quorum or message.sent_at > self.calm_at
        if not is_certain or not must_survive or self._may_duplicate(message, queue):
            return ""
        if queue.quorum:
            came_back = any(each.returns > delivery.returns for each in deliveries)
        else:
            came_back = any(each.asked_at > delivery.at for each in deliveries)
        if came_back:
            return "and it came back"
        was_dead_lettered = any((message.name, target) in self.deliveries for target in queue.dead_letter_queues)
        if delivery.settled == "ack" and was_dead_lettered:
            return "and it was dead-lettered"
        return ""

    def _check_single_active(self) -> None:
        """Raise Violated if the messages of one publisher went to one consumer, to another, and to the first one again."""
        all_deliveries = chain.from_iterable(self.deliveries.values())
        first_deliveries = [each for each in all_deliveries if each.queue.readers == "single" and not each.flagged]
        first_deliveries.sort(key=lambda each: (each.message.stream, each.message.serial))
        for stream, deliveries in groupby(first_deliveries, lambda each: each.message.stream):
            active = [reader for reader, _ in groupby(each.reader for each in deliveries)]
            if len(set(active)) < len(active):
                raise Violated(f"in spite of a single active consumer, two took turns at the messages of {stream}")

    def _may_lose(self, message: Message, queue: Queue) -> bool:
        """Return whether the guarantees allow `queue` to lose this confirmed message."""
        if message.sent_at <= self.emptied_at.get(queue.home, -inf):
            return True
        if queue.has_auto_ack and message.sent_at < self.calm_at:
            return True  # a consumer with `no-ack` is sent messages until its node is declared down

        # Before the upgrade, a node misses the dead letters of quorum queues if it crashes or is refilled from a snapshot.
        source = self._source(message, queue)
        is_at_most_once = source and source.quorum and not (queue.quorum or queue.at_least_once)
        missed_at = self.missed_at.get(queue.home, -inf)
        if is_at_most_once and message.sent_at < min(self.upgraded_at, missed_at, self.calm_at):
            return True
        return super()._may_lose(message, queue)
