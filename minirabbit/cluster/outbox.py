"""The commands that a node sends to one queue server, and what it expects back.

A node has one outbox for the Raft log, and one for each member as the home of classic queues, itself included.  Commands
gather during a turn, and leave together at its end.  If the other side is lost, everything that was expected of it ends:
publishes are nacked, requests fail, and consumers are cancelled.

A command that needs an answer carries a *ticket*, a number that the answer repeats.  The ticket 0 asks for none.

The outbox applies backpressure to publishers.  After every MARK_BYTES of publishes it sends a *mark*: a command that does
nothing but get an answer.  The outbox is full while the marks for FULL_BYTES are unanswered.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import repeat
from typing import TYPE_CHECKING, Any, Protocol

from minirabbit.cluster.answers import Answer
from minirabbit.cluster.commands import Command, Event, NodeDown
from minirabbit.queues.entry import ENTRY_BYTES

if TYPE_CHECKING:
    from minirabbit.errors import AmqpError
    from minirabbit.message import Message

OnAnswer = Callable[[Any], None]

MARK_BYTES = 512 * 1024
FULL_BYTES = 2 * 1024 * 1024
RETURNS_MAX = 250
"""One batch rejects or requeues at most this many deliveries.  Each may become a dead letter, on every node at once."""
PUBLISHES_MAX = 1000
"""One entry of the log has at most this many messages.  Every node applies it in one turn, while its clients wait."""
END_OF_BATCH = ("close", 0, ())
"""The command at which `take` ends a batch.  It closes no channel, and so has no effect."""


class Receiver(Protocol):
    """A consumer on this node, as the events see it."""

    def receive(self, event: Event) -> None: ...
    def cancelled(self) -> None: ...


class Outbox:
    """The way to one queue server.

    name       of the home node; empty for the log
    numbers    gives tickets, and the numbers of channels and consumers.  None is given twice, so after a loss of the
               other side, an ack for an old delivery cannot be mistaken for a new one
    is_open    if not, a command fails at once
    commands   those that have not left yet
    channels   the number of each channel that has consumed or got from this server
    consumers  by their numbers
    """

    def __init__(self, name: str, numbers: Iterator[int]) -> None:
        self.name = name
        self.numbers = numbers
        self.is_open = False
        self.commands: list[Command] = []
        self.channels: dict[object, int] = {}
        self.consumers: dict[int, Receiver] = {}
        self._tickets: dict[int, OnAnswer] = {}
        self._publishers: list[OnAnswer] = []  # who waits for each message of the last publish
        self._marks: deque[tuple[int, Answer]] = deque()  # the bytes before each mark, and its answer
        self._unmarked_bytes = 0  # published since the last mark
        self._unanswered_bytes = 0  # of all `_marks`
        self._returns = 0  # counts towards RETURNS_MAX
        self._publishes = 0  # counts towards PUBLISHES_MAX

    # -- commands ---------------------------------------------------------------------------------------------------

    def tell(self, name: str, *arguments: Any) -> None:
        """Send a command that needs no answer."""
        if self.is_open:
            self.commands.append((name, 0, *arguments))

    def ask(self, name: str, *arguments: Any) -> Answer:
        """Send a command, and return its answer.  That is NodeDown if the other side is away."""
        answer = Answer()
        if self.is_open:
            ticket = next(self.numbers)
            self._tickets[ticket] = answer.finish
            self.commands.append((name, ticket, *arguments))
        else:
            answer.finish(NodeDown())
        return answer

    def publish(self, queues: Sequence[int], message: Message, on_answer: OnAnswer | None = None) -> None:
        """Send a message to queues.  `on_answer` gets True if all of them have it safely.

        Messages that follow one another to the same queues share a command, and its answer.
        """
        if not self.is_open:
            if on_answer is not None:
                on_answer(False)
            return

        # A command is ("publish", ticket, queues, messages).
        messages = None
        if self.commands and self.commands[-1][0] == "publish":
            _, ticket, last_queues, last_messages = self.commands[-1]
            wants_answer = on_answer is not None
            gets_answer = ticket != 0
            if last_queues == queues and wants_answer == gets_answer:
                messages = last_messages
        if messages is None:
            messages = []
            ticket = 0
            self._publishers = []
            if on_answer is not None:
                ticket = next(self.numbers)
                self._tickets[ticket] = partial(_answer_each, self._publishers)
            self.commands.append(("publish", ticket, queues, messages))

        header = message.header
        body = message.body
        messages.append((message.address, header, body, message.persistent))
        if on_answer is not None:
            self._publishers.append(on_answer)

        # Backpressure: closing no channel changes nothing, but its answer shows that the bytes before it were handled.
        self._unmarked_bytes += len(header) + (len(body) + ENTRY_BYTES) * len(queues)
        if self._unmarked_bytes >= MARK_BYTES:
            self._marks.append((self._unmarked_bytes, self.ask("close", ())))
            self._unanswered_bytes += self._unmarked_bytes
            self._unmarked_bytes = 0

        self._publishes += 1
        if self._publishes % PUBLISHES_MAX == 0 and not self.name:  # only the outbox of the log has no name
            self.commands.append(END_OF_BATCH)

    @property
    def is_idle(self) -> bool:
        """Whether all commands have left, and all answers have come."""
        return not (self.commands or self._tickets)

    def wait_for_room(self) -> Answer | None:
        """Return the answer that a publisher must wait for, or None if it may go on."""
        while self._marks:
            size_bytes, answer = self._marks[0]
            if not answer.done:
                return answer if self._unanswered_bytes >= FULL_BYTES else None
            self._marks.popleft()
            self._unanswered_bytes -= size_bytes
        return None

    def settle(self, channel: int, outcome: str, delivery: int) -> None:
        """Acknowledge, reject or requeue a delivery.  Deliveries that follow one another share a command."""
        continues_last = False
        if self.commands and self.commands[-1][0] == "settle":
            _, _, last_channel, last_outcome, deliveries = self.commands[-1]
            continues_last = last_channel == channel and last_outcome == outcome
        if continues_last:
            deliveries.append(delivery)
        else:
            self.tell("settle", channel, outcome, [delivery])

        if outcome != "ack" and self.is_open:
            self._returns += 1
            if self._returns % RETURNS_MAX == 0:
                self.commands.append(END_OF_BATCH)

    def number_of(self, channel: object) -> int:
        """Return the number by which the other side knows a channel."""
        if channel not in self.channels:
            self.channels[channel] = next(self.numbers)
        return self.channels[channel]

    def take(self) -> list[Command]:
        """Remove and return the commands that have gathered, up to the first END_OF_BATCH."""
        count = len(self.commands)
        if END_OF_BATCH in self.commands:
            count = self.commands.index(END_OF_BATCH) + 1
        commands = self.commands[:count]
        self.commands = self.commands[count:]
        return commands

    # -- events -----------------------------------------------------------------------------------------------------

    def receive(self, events: Iterable[Event]) -> None:
        """Hand events to those who wait for them.  A delivery for a channel that has ended is dropped."""
        for event in events:
            name = event[0]
            number = event[1]  # of a consumer, or the ticket of an answer
            if name == "deliver":
                consumer = self.consumers.get(number)
                if consumer is not None:
                    consumer.receive(event)
            elif name == "answer":
                on_answer = self._tickets.pop(number, None)
                if on_answer is not None:
                    _, _, value = event
                    on_answer(value)
            else:  # "cancelled"
                consumer = self.consumers.pop(number, None)
                if consumer is not None:
                    consumer.cancelled()

    def close(self, error: AmqpError) -> None:
        """End all that was expected of the other side, which is lost.  Open commands get `error` as their answer."""
        tickets = self._tickets
        consumers = self.consumers
        self.is_open = False
        self.commands = []
        self.channels = {}
        self.consumers = {}
        self._tickets = {}
        for on_answer in tickets.values():
            on_answer(error)
        for consumer in consumers.values():
            consumer.cancelled()


def _answer_each(publishers: list[OnAnswer], answer: Any) -> None:
    """Tell each publisher whether its message was accepted.  An error in place of the answers goes to all."""
    answers = repeat(answer) if isinstance(answer, Exception) else answer
    for on_answer, accepted in zip(publishers, answers, strict=False):
        on_answer(accepted)
