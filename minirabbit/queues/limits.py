"""A queue drops messages from its head: because it is too long, or because their time to live has ended.

    head [ expired | expired | lives | expired | lives ] tail
           dropped   dropped   a timer is set for its end; the one behind it waits until it is the head

`Queue.drop_expired` finds the expired ones.  The two types of queue differ in what is too long.  A requeue into a full
classic queue drops messages, whereas a quorum queue first serves its consumers.  Neither counts the messages that wait only
because a consumer is paused (sparing.py).

There may be a million messages to drop at once, for example after a policy has lowered the limit.  So one turn of the
event loop does only a certain amount of this work (`Timers.work_left`).  If it is used up, a function here returns False,
and a timer goes on in a later turn.  `spare` is the work that a caller wants to leave over for others.

Source: https://www.rabbitmq.com/docs/maxlength and https://www.rabbitmq.com/docs/ttl.
"""

from typing import TYPE_CHECKING

from minirabbit.queues.arguments import CLASSIC
from minirabbit.queues.dead_letters import MAXLEN
from minirabbit.queues.rules import DROP_HEAD
from minirabbit.queues.sparing import Room
from minirabbit.queues.timers import WORK_FOR_CLIENTS

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.queues.queue import Queue

DROP_WORK = 4096
DEAD_LETTER_WORK = 32768
"""The work of dropping a message, and of dead-lettering one, beside the bytes of its body.  See TURN_WORK in timers.py."""
FULL_DISK_MS = 250
"""How long a queue puts off dead-lettering if the disk refuses writes, or the cluster is busy."""
TRICKLE_WORK = 16 * DEAD_LETTER_WORK
"""What a queue may drop at a time while dead letters pile up for another node of the cluster.  It must not stop
altogether: the pile may come from another queue, and may never end."""


# -- dropping messages ----------------------------------------------------------------------------------------------------


def enforce(queue: Queue, spare: int = 0) -> bool:
    """Drop messages while the queue is too long, or its head has expired.  Return whether all of them are dropped."""
    rules = queue.rules
    if rules.overflow == DROP_HEAD and rules.exceeded_by(queue.ready_count, queue.ready_bytes):
        spared = _count_spared(queue)
        while queue.ready_count > spared and _is_too_long(queue, spared):
            if not drop_head(queue, MAXLEN, spare):
                return False
    if not queue.may_expire:
        return True
    has_live_message = queue.drop_expired(spare)
    return has_live_message or not queue.ready_count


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


def drop_head(queue: Queue, reason: str, spare: int) -> bool:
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
