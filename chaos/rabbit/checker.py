"""The guarantees of RabbitMQ to publishers and consumers, checked on the history of all deliveries.

    routing       A message is delivered only from the queues whose bindings match it.
    no loss       A confirmed message is delivered from each queue that it was routed to.  If that queue has dead-lettered it,
                  it is delivered from each of the dead-letter queues instead.
    redelivered   A queue delivers a message at most once without the flag `redelivered`.  After a crash, every recovered
                  message has the flag.  After a clean stop, a message that was never delivered does not have it.
    settlement    A queue does not deliver a message again after it was acknowledged, rejected or dead-lettered.
    order         Messages of one channel and one priority are delivered in the order of their publication.  A requeued
                  message returns to its old position.  Higher priorities come first.
    expiry        No message is delivered after its time to live, and none expires early.
    limits        At most `x-max-length` messages are ready, and a refused message is in no queue.  A quorum queue counts
                  the redeliveries of a message, and dead-letters it exactly at the delivery limit.

`History.deliver` checks each delivery at once.  `History.verify` looks for lost messages at the end.  records.py has
what they read.

To *settle* a delivery is to acknowledge, reject or requeue it.  The server sends no reply to that.  So a settlement is
certain only when the server has replied to a later request.  Even then a crash may undo the most recent settlements, and
their messages are delivered again.  `Windows` says how recent they must be for that.

The server's *incarnation* is the number of its restarts so far.
A cluster has no single incarnation, so its scenario stores the number of the client's node there.

Source: RabbitMQ documentation, "Consumer Acknowledgements and Publisher Confirms", "Dead Letter Exchanges",
"Reliability Guide".
"""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf

from chaos.frame import Violated
from chaos.rabbit import stories
from chaos.rabbit.queues import QUEUES, ROUTES, Queue
from chaos.rabbit.records import NO_ACK, Delivery, Message, Reader, Strike
from chaos.timeline import Moment
from chaos.violations import NO_FAULT, with_story
from tooling.plurals import count_of

SETTLEMENTS = {
    "ack": "acknowledges it",
    "reject": "rejects it",
    "requeue": "requeues it",
    NO_ACK: "needs to send no ack",
    "": "sends no ack",
}
"""What a consumer does with a delivery, in the words of a story."""
CLOCKS_DIFFER_S = 0.05  # the difference between the client's and the server's clock, plus rounding to milliseconds
_HANG_UP_LAG_S = 1.0  # a busy server may deliver to a consumer for so long after that consumer has hung up


@dataclass(frozen=True)
class Windows:
    """How many seconds old a settlement must be to survive each kind of stop.  With 0, all settlements survive.

    deaths   whether dead-lettering is atomic in a crash.  RabbitMQ publishes dead letters without confirms, so after a
             crash a message can be in both queues or in neither
    synced   whether a declaration, a deletion or a purge survives every stop as soon as it is answered
    """

    kill: float = 0.0
    power_failure: float = 3.5
    stop: float = 0.0
    deaths: bool = True
    synced: bool = True

    @property
    def longest(self) -> float:
        """The age at which a settlement survives every kind of stop."""
        return max(self.kill, self.power_failure, self.stop)


QUORUM_PREFETCH = 2000
"""The prefetch of a consumer of a quorum queue that has set none."""


class Contradicted(Violated):
    """A delivery is wrong because of an `earlier` one, which its story must show."""

    def __init__(self, reason: str, earlier: Delivery) -> None:
        super().__init__(reason)
        self.earlier = earlier


class History:
    """All that the clients saw.

    deliveries   for each message and queue, all deliveries of that message from that queue
    """

    queues, routes = QUEUES, ROUTES  # the cluster's scenario has other tables
    incarnation_label = "life"  # what a story calls an incarnation

    def __init__(self, windows: Windows) -> None:
        self.windows = windows
        self.messages: dict[bytes, Message] = {}
        self.deliveries: dict[tuple[bytes, str], list[Delivery]] = {}
        self.readers: list[Reader] = []
        self.strikes: list[Strike] = []  # the end of each incarnation, by its number
        self.disk_failed = False  # if so, a nack may mean that the server does not know if it kept the message
        self.lost: list[Message] = []  # the confirmed messages that `verify` has not found, allowed or not
        self.had_to_survive = 0  # how many confirmed messages `verify` has demanded
        self.wrongly_lost: list[Message] = []  # those of them that it has not found
        self.first_fault_at = inf
        self.calm_at = inf  # when the server had recovered from its last fault
        self.read_at = 0.0  # when every queue had been read to its end
        self.wrong_deliveries: list[str] | None = None  # if this is a list, `deliver` adds to it instead of raising

    @property
    def incarnation(self) -> int:
        """The server's current incarnation."""
        return len(self.strikes)

    def unclean(self, since: int, until: int) -> bool:
        """Return whether one of the stops between two incarnations was not clean."""
        return any(stop.how != "stop" for stop in self.strikes[since:until])

    def surely_unclean(self, since: int, until: int) -> bool:
        """Return whether the server must have taken one of the stops between two incarnations for a crash."""
        return any(stop.how != "stop" and not stop.may_be_clean for stop in self.strikes[since:until])

    def outlasts(self, at: float, since: int, until: int) -> bool:
        """Return whether a change from the time `at` in incarnation `since` must survive until incarnation `until`.

        `until` may be the earlier incarnation: bytes from a dead server can arrive when the next one is already serving.
        """
        if until < since:
            return False
        windows = {"kill": self.windows.kill, "power_failure": self.windows.power_failure, "stop": self.windows.stop}
        return all(not windows[stop.how] or at <= stop.at - windows[stop.how] for stop in self.strikes[since:until])

    # The checks of each delivery

    def deliver(self, delivery: Delivery) -> None:
        """Check and record a delivery to a consumer.  Raises Violated."""
        message = delivery.message
        queue = delivery.queue
        deliveries = self.deliveries.setdefault((message.name, queue.name), [])
        checks: dict[stories.Kind, Callable[[], None]] = {
            stories.WRONG_ROUTE: lambda: self._check_routing(delivery),
            stories.WRONG_QUEUE: lambda: self._check_admitted(delivery),
            stories.MESSAGE_IS_BACK: lambda: self._check_settled(delivery, deliveries),
            stories.WRONG_FLAG: lambda: self._check_redelivered(delivery, deliveries),
            stories.EXPIRED_LATE: lambda: self._check_expiry(delivery),
            stories.WRONG_DEAD_LETTER: lambda: self._check_dead_letter(delivery),
            stories.WRONG_ORDER: lambda: self._check_order(delivery, deliveries),
            stories.WRONG_PRIORITY: lambda: self._check_priority(delivery),
            stories.WRONG_COUNT: lambda: self._check_delivery_count(delivery, deliveries),
        }
        for kind, check in checks.items():
            try:
                check()
            except Violated as reason:
                self._report_delivery(delivery, kind, reason)
                break
        deliveries.append(delivery)
        delivery.reader.deliveries.append(delivery)

    def _report_delivery(self, delivery: Delivery, kind: stories.Kind, reason: Violated) -> None:
        text = f"{describe(delivery)}: {reason}{self.story(delivery.message)}"
        queue = stories.name_of(delivery.queue)
        evidence = [moment_of(reason.earlier)] if isinstance(reason, Contradicted) else []
        if kind == stories.WRONG_ROUTE:
            found = Moment(delivery.at, f"the queue {queue} delivers it")
            violation = self.tell_wrong_route(text, delivery.message, found)
        elif kind == stories.MESSAGE_IS_BACK:
            found = Moment(delivery.at, f"the queue {queue} delivers it again")
            violation = with_story(text, *kind, *evidence, found)
        else:
            found = Moment(delivery.at, f"the queue {queue} delivers it, but {stories.plain(str(reason))}")
            earlier = dict.fromkeys([*self.moments_of(delivery.message, delivery.queue), *evidence])
            violation = with_story(text, *kind, *earlier, found)
        if self.wrong_deliveries is None:
            raise Violated(violation) from None
        self.wrong_deliveries.append(violation)

    def _check_routing(self, delivery: Delivery) -> None:
        """Raise Violated if neither a binding nor dead-lettering leads the message to this queue."""
        queue = delivery.queue
        sources = [self.queues[name] for name in delivery.message.route.queues]
        if queue not in sources and not any(queue.name in source.dead_letter_queues for source in sources):
            raise Violated("no route leads there")

    def _check_admitted(self, delivery: Delivery) -> None:
        """Raise Violated if the message must not be in this queue, although its route leads there."""
        message = delivery.message
        queue = delivery.queue
        sources = [self.queues[name] for name in message.route.queues]
        if message.answer == "nack" and queue.rejects_publish and not self.disk_failed:
            raise Violated("the queue had refused it")
        if message.answer == "rollback":
            raise Violated("its transaction was rolled back")
        survives_restart = message.persistent or queue.quorum or any(source.quorum for source in sources)
        if not survives_restart and delivery.reader.incarnation > message.incarnation:
            raise Violated("a transient message outlived the server")

    def _check_settled(self, delivery: Delivery, deliveries: list[Delivery]) -> None:
        """Raise Violated if the message was settled in this queue before, or has moved on to a dead-letter queue."""
        incarnation = delivery.reader.incarnation
        for earlier in deliveries:
            gone = earlier.settled in ("ack", "reject") and earlier.certain is not None
            at = earlier.at if earlier.settled == NO_ACK else earlier.certain_at
            if (gone or earlier.settled == NO_ACK) and self.outlasts(at, earlier.reader.incarnation, incarnation):
                reason = f"it had been settled there ({earlier.settled}) {delivery.at - at:.3f} s before"
                raise Contradicted(reason, earlier)
        if not self.windows.deaths and self.unclean(delivery.message.incarnation, incarnation):
            return
        for target in delivery.queue.dead_letter_queues:
            for later in self.deliveries.get((delivery.message.name, target), ()):
                if self.outlasts(later.at, later.reader.incarnation, incarnation):
                    reason = f"its dead letter had been delivered from {target!r} before: it is in two places"
                    raise Contradicted(reason, later)

    def _check_redelivered(self, delivery: Delivery, deliveries: list[Delivery]) -> None:
        """Raise Violated if the flag `redelivered` is missing, or is set without a reason."""
        message = delivery.message
        queue = delivery.queue
        incarnation = delivery.reader.incarnation
        direct = queue.name in message.route.queues
        if not delivery.flagged:
            again = [each for each in deliveries if not each.flagged]
            if again and (direct or self.outlasts(again[-1].at, again[-1].reader.incarnation, incarnation)):
                raise Contradicted("it was delivered before, and does not say `redelivered`", again[-1])
            entered = message.incarnation if direct else self._rejected_in(message, incarnation)
            # Is the time of its arrival known?
            is_known = delivery.death in ("", "rejected") and not queue.at_least_once
            if entered is not None and self.surely_unclean(entered, incarnation) and is_known:
                raise Violated("it was recovered after a crash, and does not say `redelivered`")
            return
        known = [reader for reader in self.readers if reader.queue is queue and reader is not delivery.reader]
        if direct and not known and not deliveries and not self.unclean(message.incarnation, incarnation):
            raise Violated("nobody had read that queue, all stops were clean, and it says `redelivered`")

    def _rejected_in(self, message: Message, incarnation: int) -> int | None:
        """Return the last incarnation in which the message was rejected.  Ignore rejections that a crash may have undone."""
        rejects = [each for name in message.route.queues for each in self._rejects(message, name)]
        incarnations = [
            each.reader.incarnation
            for each in rejects
            if each.certain is not None and self.outlasts(each.certain_at, each.reader.incarnation, incarnation)
        ]
        return max(incarnations, default=None)

    def _rejects(self, message: Message, queue: str) -> list[Delivery]:
        return [each for each in self.deliveries.get((message.name, queue), ()) if each.settled == "reject"]

    def _clock_error_s(self, message: Message) -> float:
        """Return how much too early or too late a message may expire."""
        return CLOCKS_DIFFER_S

    def _check_expiry(self, delivery: Delivery) -> None:
        """Raise Violated if the message had expired before the server could send it."""
        message = delivery.message
        queue = delivery.queue
        ttl_s = least(message.ttl_s, queue.ttl_s)
        if queue.name in message.route.queues and ttl_s is not None and message.answer == "ack":
            late = delivery.asked_at - message.answered_at - ttl_s
            if late > self._clock_error_s(message):
                raise Violated(f"its time to live had ended {late:.3f} s before there was room for it")

    def _check_dead_letter(self, delivery: Delivery) -> None:
        """Raise Violated if the reason in `x-death` does not fit what happened in the queue that the message came from."""
        message = delivery.message
        death = delivery.death
        if delivery.queue.name in message.route.queues:
            if death:
                raise Violated(f"it was published there, and its history says that it has died: {death}")
            return
        source = next(
            self.queues[name]
            for name in message.route.queues
            if delivery.queue.name in self.queues[name].dead_letter_queues
        )
        if death == "expired":
            ttl_s = least(message.ttl_s, source.ttl_s)
            if ttl_s is None:
                raise Violated("it had no time to live, and its history says that it expired")
            if delivery.at < message.sent_at + ttl_s - self._clock_error_s(message):
                raise Violated(f"it expired {message.sent_at + ttl_s - delivery.at:.3f} s too early")
        elif death == "delivery_limit":
            self._check_limit(message, source)
        elif not (death == "maxlen" and source.max_length) and not (
            death == "rejected" and self._rejects(message, source.name)
        ):
            raise Violated(f"its history says {death!r}, and nothing of that kind happened to it in {source.name!r}")

    def _check_limit(self, message: Message, source: Queue) -> None:
        """Raise Violated if a quorum queue has dead-lettered the message before its delivery limit.

        A consumer that lost its connection may have been sent the message without getting it, so each of them counts once.
        """
        seen = len(self.deliveries.get((message.name, source.name), ()))
        unseen = sum(reader.queue is source and not reader.clean for reader in self.readers)
        if source.delivery_limit is None or seen + unseen <= source.delivery_limit:
            raise Violated(
                f"it was dead-lettered after {count_of(seen, 'deliveries')}, and the limit is {source.delivery_limit}"
            )

    def _check_order(self, delivery: Delivery, deliveries: list[Delivery]) -> None:
        """Raise Violated if a message came after one that was published later.

        Only deliveries to the same consumer are compared, since between connections no order can be seen.  If several
        consumers share a queue, first deliveries are in order.  If one consumer is alone, a message that was requeued also
        comes before all that follow it.
        """
        message = delivery.message
        queue = delivery.queue
        reader = delivery.reader
        if not queue.ordered:
            return
        overtaken = [
            each
            for each in reader.deliveries
            if each.message.stream == message.stream
            and each.message.serial > message.serial
            and (each.message.priority == message.priority or not queue.has_priorities)
        ]
        if not overtaken:
            return
        last = overtaken[-1]
        if not delivery.flagged:
            raise Contradicted(f"{last.message.name!r} came before it", last)
        if not reader.alone or queue.quorum:
            return
        mine = [each for each in deliveries if each.reader is reader]
        if not mine:
            raise Contradicted(f"{last.message.name!r} came before it", last)
        returned = mine[-1].certain
        if returned is not None and returned < last.sequence:
            raise Contradicted(f"it had been given back, and {last.message.name!r} came before it all the same", last)

    def _check_priority(self, delivery: Delivery) -> None:
        """Raise Violated if a message of a higher priority was ready when this one was sent."""
        queue = delivery.queue
        message = delivery.message
        if not queue.has_priorities or not delivery.reader.alone:
            return
        for other in self.messages.values():
            if (
                other.priority > message.priority
                and other.answer == "ack"
                and other.answered_at < delivery.asked_at
                and queue.name in other.route.queues
                and (other.persistent or other.incarnation == delivery.reader.incarnation)
                and (other.name, queue.name) not in self.deliveries
            ):
                raise Violated(f"{other.name!r} waits, and has priority {other.priority} over {message.priority}")

    def _check_delivery_count(self, delivery: Delivery, deliveries: list[Delivery]) -> None:
        """Raise Violated if the delivery count of a quorum queue is above the limit, or has missed a requeue."""
        limit = delivery.queue.delivery_limit
        incarnation = delivery.reader.incarnation
        if limit is None:
            return
        returns = delivery.returns
        if returns > limit:
            raise Violated(f"it came back {count_of(returns, 'times')}, and the limit is {limit}")
        known = [
            each.returns
            for each in deliveries
            if each.settled == "requeue"
            and each.certain is not None
            and self.outlasts(each.certain_at, each.reader.incarnation, incarnation)
        ]
        if known and returns <= max(known):
            raise Violated(f"x-delivery-count is {returns}, after it was given back with {max(known)}")

    def count(self, queue: Queue, ready: int) -> None:
        """Check the number of ready messages that the server has reported.  Raises Violated."""
        if queue.max_length is None or queue.rejects_publish:
            return
        allowed = queue.max_length
        if queue.quorum:
            # It also keeps what paused consumers have room for, and it may not know yet that one has ended.
            allowed += sum(reader.prefetch or QUORUM_PREFETCH for reader in self.readers if reader.queue == queue)
        if ready > allowed:
            raise Violated(f"{ready} messages wait in {queue.name!r}, which may hold {allowed}")

    # The check at the end

    def verify(self) -> None:
        """Raise Violated if a confirmed message is missing.  Call this when every queue has been read."""
        confirmed = [message for message in self.messages.values() if message.answer == "ack"]
        self.had_to_survive = sum(map(self._has_to_survive, confirmed))
        self.lost = [message for message in confirmed if self._missing(message, excused=False)]
        self.wrongly_lost = [message for message in self.lost if self._missing(message)]
        if self.wrongly_lost:
            raise Violated(self._describe_losses())

    def _has_to_survive(self, message: Message) -> bool:
        return any(not self._may_lose(message, self.queues[name]) for name in message.route.queues)

    def _describe_losses(self) -> str:
        """Return a violation that lists the first few losses, and has the story of one."""
        losses = [(message, why) for message in self.wrongly_lost for why in self._missing(message)]
        lines = [f"{message.name!r} is lost: {why}{self.story(message)}" for message, why in losses[:5]]
        if len(losses) > len(lines):
            lines.append(f"... and {len(losses) - len(lines)} more")
        without_fault = self._loss_without_fault()
        message = without_fault or self.wrongly_lost[0]
        queues = [self.queues[name] for name in message.route.queues]
        queue = next(each for each in queues if self._loss_in(message, each, excused=True))
        found = Moment(self.read_at, f"all queues are empty, and {self._fate_of(message, queue)}")
        moments = [*self.moments_of(message, queue), found]
        set_up_by = NO_FAULT if without_fault else None
        return with_story("\n".join(lines), *stories.LOST_MESSAGE, *moments, set_up_by=set_up_by)

    def _loss_without_fault(self) -> Message | None:
        """Return a message that was lost after the last fault, unless its route was seen to work before the first."""
        confirmed = [message for message in self.messages.values() if message.answer == "ack"]
        early = {message for message in confirmed if message.answered_at < self.first_fault_at}
        tried = {message.route for message in early if self._has_to_survive(message)}
        failed = {message.route for message in self.wrongly_lost if message in early}
        worked = tried - failed
        late = (message for message in self.wrongly_lost if message.sent_at > self.calm_at)
        return next((message for message in late if message.route not in worked), None)

    def _fate_of(self, message: Message, queue: Queue) -> str:
        """Return in plain words how `queue` has lost a message, and what should have become of it."""
        deliveries = self.deliveries.get((message.name, queue.name), [])
        targets = queue.dead_letter_queues
        missing = " and ".join(repr(name) for name in targets if self._loss_in(message, self.queues[name], True))
        ttl_s = least(message.ttl_s, queue.ttl_s)
        if missing and any((message.name, name) in self.deliveries for name in targets):
            return f"its dead letter is missing from {missing}"
        if missing and self._rejects(message, queue.name):
            return f"the rejected message should have become a dead letter in {missing}, but never came out there"
        if missing and ttl_s is not None and message.answered_at + ttl_s < self.read_at:
            return (
                f"the message should have become a dead letter in {missing} "
                f"after its time to live of {ttl_s:g} s in {queue.name!r}, but never came out of either"
            )
        if deliveries:
            return stories.plain(self._loss_in(message, queue, excused=True))
        return f"the message never came out of {stories.name_of(queue)}"

    def _missing(self, message: Message, excused: bool = True) -> list[str]:
        return [why for name in message.route.queues if (why := self._loss_in(message, self.queues[name], excused))]

    def _may_lose(self, message: Message, queue: Queue) -> bool:
        """Return whether RabbitMQ allows the queue to lose this message."""
        # A restart may lose a transient message, and a crash may lose a dead letter unless dead-lettering is atomic.
        if not message.persistent and not queue.quorum and self.incarnation > message.incarnation:
            return True
        if (
            queue.name not in message.route.queues
            and not self.windows.deaths
            and self.unclean(message.incarnation, self.incarnation)
        ):
            return True
        # Without acknowledgements, a message in flight to a consumer that disconnects is lost.
        return queue.has_auto_ack and any(
            reader.queue is queue and not reader.clean and (reader.ended_at or 0) + _HANG_UP_LAG_S >= message.sent_at
            for reader in self.readers
        )

    def _loss_in(self, message: Message, queue: Queue, excused: bool) -> str:
        """Return how the queue has lost the message, or "" if it has not.  If `excused`, an allowed loss is none."""
        deliveries = self.deliveries.get((message.name, queue.name), [])
        if any(each.settled in ("ack", NO_ACK) for each in deliveries) or (excused and self._may_lose(message, queue)):
            return ""
        direct = queue.name in message.route.queues
        # If the message may have been dead-lettered here, it must have come out of every dead-letter queue.
        rejected = any(each.settled == "reject" for each in deliveries)
        expired = least(message.ttl_s if direct else None, queue.ttl_s) is not None  # a dead letter loses its TTL
        if (
            rejected
            or expired
            or (queue.max_length is not None and not queue.rejects_publish)
            or queue.delivery_limit is not None
        ):
            missing = [
                target for target in queue.dead_letter_queues if self._loss_in(message, self.queues[target], excused)
            ]
            return f"it came neither from {queue.name!r} nor, as a dead letter, from {missing}" if missing else ""
        return f"it was never settled in {queue.name!r}" if deliveries else f"it never came from {queue.name!r}"

    def node_of(self, message: Message) -> str:
        """Return the lab's name for the node to which a message was published."""
        return "rabbit"

    def moments_of(self, message: Message, queue: Queue) -> list[Moment]:
        """Return a message's confirm, and its deliveries from `queue` and that queue's dead-letter queues.

        Of the deliveries after which it stayed in its queue, only the last ones are told.
        """
        moments = [self._publication_of(message)]
        for name in (queue.name, *queue.dead_letter_queues):
            deliveries = self.deliveries.get((message.name, name), [])
            for delivery in deliveries:
                if delivery.settled in ("ack", "reject", NO_ACK) or delivery in deliveries[-2:]:
                    moments.append(moment_of(delivery))
        return moments

    def _publication_of(self, message: Message) -> Moment:
        durability = "persistent" if message.persistent else "transient"
        subject = f"the {durability} message {message.name.decode()}{stories.key_of(message.route)}"
        if message.answer == "ack":
            return Moment(message.answered_at, f"{self.node_of(message)} confirms {subject}")
        return Moment(message.sent_at, f"a client publishes {subject}")

    def tell_wrong_route(self, text: str, message: Message, found: Moment) -> str:
        """Return `text` with the story of a message that went the wrong way.

        A fault can have caused that only if the route has worked before.  The story then shows both.
        """
        published = self._publication_of(message)
        for other in reversed(self.messages.values()):
            is_earlier = other.answer == "ack" and other.answered_at < message.sent_at
            # A persistent message cannot have vanished from a wrong queue before a consumer saw it there.
            if is_earlier and other.persistent and other.route == message.route and self._was_routed_right(other):
                subject = f"{other.name.decode()}{stories.key_of(other.route)}"
                worked = Moment(other.answered_at, f"{self.node_of(other)} routes {subject} as it should")
                return with_story(text, *stories.LOST_ROUTE, worked, published, found)
        return with_story(text, *stories.WRONG_ROUTE, published, found, set_up_by=NO_FAULT)

    def _was_routed_right(self, message: Message) -> bool:
        """Return whether the message was seen where its route leads, and nowhere else."""
        seen_in = {name for name in self.queues if (message.name, name) in self.deliveries}
        return (message.returned or bool(seen_in)) and seen_in <= set(message.route.queues)

    def story(self, message: Message) -> str:
        """Return everything that is known of a message, one line for each event."""
        how = "persistent" if message.persistent else "transient"
        published = f"published, {how}, priority {message.priority}"
        lines = [f"{message.sent_at:.3f} {self.incarnation_label} {message.incarnation}: {published}"]
        if message.answer:
            lines.append(f"{message.answered_at:.3f} the server answered {message.answer}")
        events = [
            (
                each.at,
                f"{self.incarnation_label} {each.reader.incarnation}: {describe(each)}; then {each.settled or 'nothing'}",
            )
            for (name, _), deliveries in self.deliveries.items()
            if name == message.name
            for each in deliveries
        ]
        events += [(stop.at, stop.how) for stop in self.strikes if stop.at >= message.sent_at]
        lines += [f"{at:.3f} {what}" for at, what in sorted(events)]
        return "".join(f"\n    {line}" for line in lines)


def moment_of(delivery: Delivery) -> Moment:
    """Return a delivery and its settlement as a line of a story."""
    received = f"a consumer gets {delivery.message.name.decode()} from {delivery.queue.name!r}"
    return Moment(delivery.at, f"{received}, and {SETTLEMENTS[delivery.settled]}")


def describe(delivery: Delivery) -> str:
    """Describe a delivery in a few words."""
    flag = ", redelivered" if delivery.flagged else ""
    return f"{delivery.message.name!r} from {delivery.queue.name!r}{flag}"


def least(one: float | None, other: float | None) -> float | None:
    return min((value for value in (one, other) if value is not None), default=None)
