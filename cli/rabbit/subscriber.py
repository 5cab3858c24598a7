"""How `mini rabbit consume` prints and acknowledges messages, and tells an empty queue from a silent broker.

Each acknowledgement makes room for another delivery.  A delivery that is not printed goes back, and that counts toward
a quorum queue's delivery limit.  So the last acknowledgements of `--count` wait until the consumer is cancelled,
unless the messages come slowly.

One acknowledgement covers all earlier messages.  So messages that have arrived together share one, except in a pipe.

The reader of a pipe may leave at once, or take minutes for each message, which would let prefetched messages reach the
broker's consumer timeout.  So a pipe begins with a prefetch limit of 1, until its reader has shown that it is quick.
A higher limit needs a new consumer.  So a queue's single active consumer keeps the limit of 1, and with it its place.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from cli.output import Output
from cli.rabbit.session import FAILURES, POLL_S, Session
from cli.reporting import EXPLAIN_S, OutputFailed, say_missing, unknown_outcome
from minirabbit.client.channel import Consumer, Message
from minirabbit.wire.methods import BasicCancel, BasicQos, BasicQosOk

PREFETCH = 100
QUICK_MESSAGES = 20
QUICK_S = 5.0
"""A reader is quick if it has taken QUICK_MESSAGES within this time."""
LAST_ANSWER_S = 5.0
"""How long a consumer whose `--timeout` is over waits for the broker to show that it still works."""
ACKNOWLEDGEMENT = "the acknowledgement of what was printed"


class Subscriber:
    """The consumer of one command.  It prints at most `count` messages of a queue, each as `line_of` returns it."""

    def __init__(
        self,
        session: Session,
        queue: str,
        output: Output,
        line_of: Callable[[Message], bytes],
        count: int | None,
        ack: bool,
    ) -> None:
        self._session = session
        self._queue = queue
        self._output = output
        self._line_of = line_of
        self._count = count
        self._ack = ack
        if not ack:
            self._prefetch = count or 0  # the limit must not hold back the rest
        elif output.pipe is not None:
            self._prefetch = 1
        else:
            self._prefetch = min(count or PREFETCH, PREFETCH)
        self._arrivals: deque[float] = deque(maxlen=QUICK_MESSAGES)  # the times of the latest messages
        self._next_probe = 0.0  # the earliest time for `_probe`
        self._probed: Message | None = None  # the message that `_probe` has got, until it is printed
        self._printed = 0
        self._held: Message | None = None  # the latest printed message, until it is acknowledged
        self._turn_ends = 0.0  # when the event loop must run again

    async def run(self, timeout_s: float | None) -> None:
        """Print messages until the count is reached, or none has come for `timeout_s`."""
        session = self._session
        consumer = await session.answer_to(session.channel.consume(self._queue, prefetch=self._prefetch))
        try:
            await self._print_messages(consumer, timeout_s)
            if self._printed != self._count:
                await self._settle_after_timeout()
            elif session.change.is_pending:
                await session.answer_to(session.settle(self._queue))
        except asyncio.CancelledError, OutputFailed:
            if session.change.is_pending:
                await session.finish(session.settle(self._queue))
            raise

    async def _print_messages(self, consumer: Consumer, timeout_s: float | None) -> None:
        """Print and acknowledge messages.  However that ends, cancel the consumer, and acknowledge the last ones."""
        session = self._session
        watching = asyncio.create_task(self._watch_while_idle())
        try:
            while self._printed != self._count:
                try:
                    message = await self._next_message(consumer, timeout_s)
                except TimeoutError:
                    return
                if self._prefetch == 1:
                    consumer = await self._prefetch_more_if_quick(consumer)
                await self._output.print(self._line_of(message))
                self._printed += 1
                if not self._ack:
                    continue
                session.change.sent(ACKNOWLEDGEMENT)
                self._held = message
                if self._is_acknowledgement_due(consumer):
                    self._acknowledge_held()
        finally:
            watching.cancel()
            if self._held and session.channel.error is None:
                session.channel.tell(BasicCancel(consumer.tag, no_wait=True))
                self._acknowledge_held()

    async def _next_message(self, consumer: Consumer, timeout_s: float | None) -> Message:
        """Return the next message.  Raises TimeoutError if none comes for `timeout_s`."""
        if time.monotonic() >= self._turn_ends:
            await asyncio.sleep(0)  # or a slow output would stop the heartbeats until all that has arrived is printed
            self._turn_ends = time.monotonic() + POLL_S
        if self._probed is not None:
            message, self._probed = self._probed, None
            return message
        if consumer.is_ready:
            return await anext(consumer)  # a timer would cost as much as the message
        async with asyncio.timeout(timeout_s):
            return await anext(consumer)

    def _is_acknowledgement_due(self, consumer: Consumer) -> bool:
        """Return whether to acknowledge the message that was just printed, or to leave that to a later one."""
        if self._count is not None:
            deliveries = self._printed + self._prefetch  # how many the broker may send in all after the acknowledgement
            if deliveries > self._count:
                return False
            if deliveries == self._count:
                return True  # the later messages are held, so none of them would cover this one
        if self._session.channel.error is not None:
            return True  # the attempt raises the error, so that nothing is printed that cannot be acknowledged
        is_output_slow = self._output.pipe is not None or time.monotonic() >= self._turn_ends
        return is_output_slow or not consumer.is_ready

    async def _prefetch_more_if_quick(self, consumer: Consumer) -> Consumer:
        """Note that a message has arrived.  Return the consumer for the later ones, which is new if the reader is quick."""
        now = time.monotonic()
        self._arrivals.append(now)
        is_quick = len(self._arrivals) == QUICK_MESSAGES and now - self._arrivals[0] < QUICK_S
        later = PREFETCH if self._count is None else self._count - self._printed - 2  # after this one and the probe's
        if not is_quick or later <= 1 or now < self._next_probe:
            return consumer
        self._next_probe = now + QUICK_S
        self._probed = await self._probe()
        if self._probed is None:
            return consumer

        # A consumer's limit cannot be changed.  The old consumer gets nothing more, because its one message is not yet
        # acknowledged.  It is cancelled second, or an auto-delete queue would go with it.
        session = self._session
        self._prefetch = min(later, PREFETCH)
        successor = await session.answer_to(session.channel.consume(self._queue, prefetch=self._prefetch))
        await session.answer_to(consumer.cancel())
        return successor

    async def _probe(self) -> Message | None:
        """Return the message that a second consumer gets.  There is none if the queue is empty, or serves only one."""
        session = self._session
        second = await session.answer_to(session.channel.consume(self._queue, prefetch=1))
        await session.answer_to(session.settle(self._queue))
        await session.answer_to(second.cancel())
        return await anext(second, None)

    def _acknowledge_held(self) -> None:
        """Acknowledge all printed messages.  They are printed in the order of delivery, so this covers no other."""
        if self._held is not None:
            self._held.ack(multiple=True)
            self._held = None

    async def _watch_while_idle(self) -> None:
        """Acknowledge what has been held for long.  While no message comes, check now and then that the broker answers."""
        session = self._session
        idle_s = 0.0
        with suppress(*FAILURES):  # the consumer raises the same error
            while True:
                printed = self._printed
                await asyncio.sleep(POLL_S)
                if self._printed - printed < self._prefetch:  # the queue has run empty, and the rest may take hours
                    self._acknowledge_held()
                if self._printed != printed:
                    idle_s = 0.0
                    continue
                idle_s += POLL_S
                if idle_s >= EXPLAIN_S or session.change.is_pending:
                    # This request changes nothing, and needs no permission.
                    await session.answer_to(session.channel.ask(BasicQos(prefetch_count=self._prefetch), BasicQosOk))
                    if self._printed == printed:
                        session.change.answered()  # the acknowledgements have reached the broker before it
                    idle_s = 0.0

    async def _settle_after_timeout(self) -> None:
        """Say so if no message has come because the queue does not answer.  The command succeeds all the same."""
        session = self._session
        try:
            async with asyncio.timeout(LAST_ANSWER_S):
                await session.answer_to(session.settle(self._queue))
        except FAILURES as error:
            reason = session.reason_of(error)
            if session.change.is_pending:
                reason += f"; {unknown_outcome(session.change.name)}"
            say_missing("any further messages", reason)
