"""A queue drops messages from its head: because it is too long, or because their time to live has ended.

    head [ expired | expired | lives | expired | lives ] tail
           dropped   dropped   a timer is set for its end; the one behind it waits until it is the head

The two types of queue differ in what is too long.  A requeue into a full classic queue drops messages, whereas a quorum queue
first serves its consumers.  Neither counts the messages that wait only because a consumer is paused (sparing.py).

There may be a million messages to drop at once, for example after a policy has lowered the limit.  So one turn of the
event loop does only a certain amount of this work (`Timers.work_left`).  If it is used up, a function here returns False,
and a timer goes on in a later turn.  `spare` is the work that a caller wants to leave over for others.

Source: https://www.rabbitmq.com/docs/maxlength and https://www.rabbitmq.com/docs/ttl.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.queues.arguments import CLASSIC
from minirabbit.queues.dead_letters import EXPIRED, MAXLEN
from minirabbit.queues.declared import DeclaredQueue
from minirabbit.queues.rules import DROP_HEAD
from minirabbit.queues.sparing import UNSENT_MAX, Room, counted_bytes
from minirabbit.queues.timers import WORK_FOR_CLIENTS

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.queues.consumers import Consumer
    from minirabbit.queues.held_letters import HeldLetters
    from minirabbit.queues.host import QueueHost
    from minirabbit.queues.queue import Queue
    from minirabbit.queues.ready_messages import PriorityMessages, ReadyMessages
    from minirabbit.queues.weighted_messages import WeightedMessages

DROP_WORK = 4096
DEAD_LETTER_WORK = 32768
"""The work of dropping a message, and of dead-lettering one, beside the bytes of its body.  See TURN_WORK in timers.py."""
FULL_DISK_MS = 250
"""How long a queue puts off dead-lettering if the disk refuses writes, or the cluster is busy."""
TRICKLE_WORK = 16 * DEAD_LETTER_WORK
"""What a queue may drop at a time while dead letters pile up for another node of the cluster.  It must not stop
altogether: the pile may come from another queue, and may never end."""


class LimitedQueue(DeclaredQueue):
    """The part of `Queue` that says which messages count against its length limit."""

    __slots__ = ("expiry_at_ms", "held_letters", "may_expire", "spared")

    # `Queue` sets these.
    host: QueueHost
    ready: ReadyMessages | PriorityMessages | WeightedMessages
    ready_count: int
    ready_bytes: int

    def __init__(
        self,
        name: str,
        durable: bool,
        owner: object | None,
        auto_delete: bool,
        arguments: Mapping[str, Any],
        number: int,
    ) -> None:
        super().__init__(name, durable, owner, auto_delete, arguments, number)
        self.spared: Room | None = None  # only for a queue that has reached its maximum length: see sparing.py
        self.may_expire = False  # whether a ready message may have a time to live
        self.expiry_at_ms = 0  # the moment for which the timer `on_expiry` is set
        self.held_letters: HeldLetters | None = None  # dead letters that a quorum queue keeps until they have arrived

    def accepts(self, message: Message) -> bool:
        """Return whether the queue would accept the message.  Dead letters that it holds count against its limits."""
        if self.rules.overflow == DROP_HEAD:  # the oldest message will make room
            return True
        messages = self.ready_count
        size_bytes = self.ready_bytes

        # The new message counts too, except in a quorum queue of RabbitMQ 4, which overshoots its limit by one message.
        if self.kind == CLASSIC or not self.host.version.overshoots_max_length:
            messages += 1
            size_bytes += len(message.body)
        if self.held_letters is not None:
            messages += self.held_letters.ready_count
            size_bytes += self.held_letters.ready_bytes
        return not self.rules.exceeded_by(messages, size_bytes)

    @property
    def spares_consumers(self) -> bool:
        """Whether the length limit spares all messages that consumers have room for.  Only a quorum queue does."""
        return False

    def spared_for(self, consumer: Consumer) -> int:
        """Return how many ready messages the length limit spares for a consumer (sparing.py)."""
        if not consumer.paused or consumer.is_closing:
            return 0
        if consumer.no_ack:
            return UNSENT_MAX
        channel_limit = 0 if consumer.channel_prefetch is None else consumer.channel_prefetch.limit
        free_places = [max(0, limit - consumer.unacked) for limit in (consumer.prefetch, channel_limit) if limit]
        return min([UNSENT_MAX, *free_places])

    def recount_spared(self, consumer: Consumer) -> None:
        """Update the sum of the spared messages, because a consumer has come, changed or gone."""
        if self.spared is not None:
            spared = self.spared_for(consumer) if consumer.queue is self else 0
            self.spared.set(consumer, spared)

    def bytes_without(self, spared: int) -> int:
        """Return the bytes of the ready messages that the length limit does not spare."""
        return counted_bytes(self.ready.all_lines(), self.ready_count, self.ready_bytes, spared)


# -- dropping messages ----------------------------------------------------------------------------------------------------


def enforce(queue: Queue, spare: int = 0) -> bool:
    """Drop messages while the queue is too long, or its head has expired.  Return whether all of them are dropped."""
    rules = queue.rules
    if rules.overflow == DROP_HEAD and rules.exceeded_by(queue.ready_count, queue.ready_bytes):
        spared = _count_spared(queue)
        while queue.ready_count > spared and _is_too_long(queue, spared):
            if not _drop_head(queue, MAXLEN, spare):
                return False
    return not queue.may_expire or drop_expired(queue, spare)


def _count_spared(queue: Queue) -> int:
    """Return how many ready messages RabbitMQ would have sent already, because the prefetch limits allow it."""
    subscribers = queue.subscribers
    active = subscribers.active
    if active is not None:
        if subscribers.is_yielding and not active.paused:
            return 0  # it gets nothing, and neither does another
        return queue.spared_for(active)

    if queue.spared is None:  # the queue is full for the first time.  From now on, it keeps this sum up to date
        queue.spared = Room()
        for consumer in subscribers.consumers:
            queue.recount_spared(consumer)
    return queue.spared.total


def _is_too_long(queue: Queue, spared: int) -> bool:
    """Return whether the ready messages exceed a limit, without `spared` of them."""
    size_bytes = queue.ready_bytes
    max_bytes = queue.rules.max_bytes
    if spared and max_bytes is not None and size_bytes > max_bytes:
        size_bytes = queue.bytes_without(spared)
    return queue.rules.exceeded_by(queue.ready_count - spared, size_bytes)


def drop_expired(queue: Queue, spare: int = 0) -> bool:
    """Drop expired messages from the head, and set a timer for the next one.  Return whether all of them are dropped."""
    now_ms = queue.host.now_ms
    if queue.expiry_at_ms <= now_ms:
        queue.expiry_at_ms = 0  # that timer is due, so none is set for the future
    while queue.ready_count:
        expires_at_ms = queue.ready.first().expires_at_ms
        if not expires_at_ms:
            break
        if expires_at_ms > now_ms:
            if not queue.expiry_at_ms or expires_at_ms < queue.expiry_at_ms:
                queue.expiry_at_ms = expires_at_ms
                queue.timers.at(expires_at_ms, queue, on_expiry)
            break
        if not _drop_head(queue, EXPIRED, spare):
            return False
    return True


def _drop_head(queue: Queue, reason: str, spare: int) -> bool:
    """Drop the first ready message.  If this turn has done enough work, set a timer instead and return False."""
    timers = queue.timers
    if timers.work_left <= spare:
        # The extra millisecond lets queues go first that had no share of this turn.
        timers.at(queue.host.now_ms + 1, queue, catch_up)
        return False
    entry = queue.take()
    fixed_cost = DROP_WORK if queue.rules.dead_letter_exchange is None else DEAD_LETTER_WORK
    timers.work_left -= len(entry.message.body) + fixed_cost
    queue.drop(entry, reason)
    return True


# -- when the limits are enforced -----------------------------------------------------------------------------------------


def after_publish(queue: Queue, message: Message) -> None:
    """Enforce the limits.  Each publish adds the work of dropping one such message, so publishers cannot outrun them."""
    queue.timers.work_left += len(message.body) + DEAD_LETTER_WORK
    enforce(queue)


def after_requeue(queue: Queue) -> None:
    """Enforce the limits, since the returned messages may have expired, or may make the queue too long."""
    if queue.spares_consumers:  # a quorum queue delivers before its limit drops messages
        queue.deliver_ready()
    enforce(queue)


def after_cancel(queue: Queue) -> None:
    """Enforce a classic queue's length limit, against which the messages that it spared for a consumer count again."""
    if queue.kind == CLASSIC and queue.rules.exceeded_by(queue.ready_count, queue.ready_bytes):
        enforce(queue)


def on_expiry(queue: Queue) -> None:
    """Drop the head, whose time to live has ended.  A queue has one timer for each function, hence this second one."""
    catch_up(queue)


def catch_up(queue: Queue) -> None:
    """Enforce the limits although no client asked, as far as this turn allows.  Then let deliveries go on."""
    if not queue.ready_count:
        return
    timers = queue.timers
    now_ms = queue.host.now_ms
    paged_out_bytes = queue.paged_out_bytes  # of the ready messages that are only on the disk
    has_dead_letter_exchange = queue.rules.dead_letter_exchange is not None

    if has_dead_letter_exchange and (queue.store.refusing or timers.letters_must_wait):
        timers.at(now_ms + FULL_DISK_MS, queue, catch_up)  # dead letters would pile up in memory
    elif timers.work_left <= WORK_FOR_CLIENTS:
        timers.at(now_ms, queue, catch_up)  # the rest of this turn belongs to the clients
    elif has_dead_letter_exchange and timers.letters_are_slow:
        if enforce(queue, spare=timers.work_left - TRICKLE_WORK):
            queue.deliver_ready()
        else:
            timers.at(now_ms + FULL_DISK_MS, queue, catch_up)
    elif enforce(queue, WORK_FOR_CLIENTS):
        timers.work_left -= paged_out_bytes - queue.paged_out_bytes  # reading the new head from the log was work too
        queue.deliver_ready()
