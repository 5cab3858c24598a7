"""A virtual host, a message log and clients for tests of queues: all in memory, with a clock that the test turns."""

from array import array
from collections.abc import Sequence
from typing import Any

from minirabbit.message import Message, address_of
from minirabbit.queues.consumers import Consumer
from minirabbit.queues.entry import Entry
from minirabbit.queues.large_headers import LargeHeaders
from minirabbit.queues.queue import Queue
from minirabbit.queues.queue_types import new_queue
from minirabbit.queues.timers import Timers
from minirabbit.store.no_log import NoLog
from minirabbit.versions import DEFAULT_VERSION

SAFE = {"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once"}


class Properties:
    """What a queue asks of the properties of a message."""

    def __init__(self, expiration: str | None = None, priority: int = 0) -> None:
        self.expiration = expiration
        self.priority = priority
        self.has_priority = bool(priority)
        self.plain = expiration is None and not priority


PLAIN = Properties()


class MemoryLog(NoLog):
    """A message log that remembers which queue holds which message, and complains about what was never held."""

    def __init__(self) -> None:
        super().__init__()
        self.held: dict[
            tuple[int, int], tuple[Message, int, int]
        ] = {}  # (queue, number) -> message, expiry, deliveries
        self.last_number = 0
        self.reads = 0

    def keep(self, message: Message, queue: int, expires_at_ms: int = 0, priority: int = 0) -> None:
        if not message.number:
            self.last_number += 1
            message.number = self.last_number
        assert (queue, message.number) not in self.held, "the queue holds that message already"
        self.held[queue, message.number] = (message, expires_at_ms, 0)

    def settle(self, number: int, queue: int) -> None:
        del self.held[queue, number]

    def settle_many(self, numbers: array[int], queue: int) -> None:
        for number in numbers:
            self.settle(number, queue)

    def note_delivery(self, number: int, queue: int, deliveries: int) -> None:
        message, expires_at_ms, _ = self.held[queue, number]
        self.held[queue, number] = (message, expires_at_ms, deliveries)

    def drop_queue(self, queue: int) -> None:
        self.held = {key: value for key, value in self.held.items() if key[0] != queue}

    def read(self, numbers: Sequence[int], queue: int, bytes_max: int = 1000) -> list[tuple[Message, int, int]]:
        self.reads += 1
        found: list[tuple[Message, int, int]] = []
        for number in numbers:
            found.append(self.held[queue, number])
            bytes_max -= len(found[-1][0].body)
            if bytes_max < 0:
                break
        return found


class Host:
    """A virtual host for test queues.  It records dead letters instead of routing them."""

    def __init__(self) -> None:
        self.name = "/"
        self.now_ms = self.wall_ms = 1_000_000
        self.store = MemoryLog()
        self.timers = Timers()
        self.large_headers = LargeHeaders()
        self.memory_is_short = False
        self.version = DEFAULT_VERSION
        self.default_delivery_limit: int | None = None
        self.dead_letters: list[tuple[str, str, str]] = []  # queue, body, reason
        self.removed: list[tuple[str, str]] = []  # queue, why
        self.queues = 0

    def queue(self, name: str = "jobs", /, *, durable: bool = False, **settings: Any) -> Queue:
        """A new queue; `max_length=3` stands for the argument `x-max-length`."""
        self.queues += 1
        own = {key: settings.pop(key) for key in ("owner", "auto_delete") if key in settings}
        arguments = {"x-" + key.replace("_", "-"): value for key, value in settings.items()}
        return new_queue(self, name, durable=durable, arguments=arguments, number=self.queues, **own)

    def dead_letter(self, queue: Queue, message: Message, reason: str) -> None:
        self.dead_letters.append((queue.name, message.body.decode(), reason))

    def remove_queue(self, queue: Queue, why: str) -> None:
        self.removed.append((queue.name, why))
        queue.delete()

    def pass_time(self, milliseconds: int) -> None:
        """Advance the clock, and run the timers that become due."""
        until = self.now_ms + milliseconds
        while (next_at := self.timers.next_at) is not None and next_at <= until:
            self.now_ms = max(self.now_ms, next_at)
            self.timers.run_due(self.now_ms)
        self.now_ms = until


class Client(Consumer):
    """A consumer that writes down what it gets.

    seen    the body of each delivery, with a `*` behind it if it was marked as redelivered
    holds   deliveries that it did not answer yet, by body
    """

    def __init__(self, tag: str = "client", **settings: Any) -> None:
        super().__init__(tag, **settings)
        self.seen: list[str] = []
        self.holds: dict[str, Entry] = {}
        self.was_cancelled = False

    def deliver(self, message: Message, redelivered: bool, entry: Entry | None) -> None:
        body = message.body.decode()
        self.seen.append(body + "*" * redelivered)
        if entry is not None:
            self.holds[body] = entry

    def cancelled(self) -> None:
        self.was_cancelled = True

    def ack(self, *bodies: str) -> None:
        """Acknowledge these deliveries, or all, in one go."""
        entries = [self.holds.pop(body) for body in bodies or tuple(self.holds)]
        for entry in entries:
            entry.queue.acknowledge(entry)
        if self.queue is not None:
            self.queue.wake(self)

    def reject(self, *bodies: str) -> None:
        """Refuse these deliveries for good."""
        for entry in [self.holds.pop(body) for body in bodies]:
            entry.queue.reject(entry)
        if self.queue is not None:
            self.queue.wake(self)

    def nack(self, *bodies: str) -> None:
        """Give these deliveries, or all, back to the queue."""
        entries = [self.holds.pop(body) for body in bodies or tuple(self.holds)]
        entries[0].queue.requeue(entries)


def a_message(body: str, persistent: bool = False) -> Message:
    """A message to the default exchange."""
    return Message(address_of("", "jobs"), b"", body.encode(), persistent)


def publish(queue: Queue, *bodies: str, persistent: bool = False, **properties: Any) -> list[bool]:
    """Publish these messages; for each, whether the queue took it."""
    chosen: Any = Properties(**properties) if properties else PLAIN
    return [queue.publish(a_message(body, persistent), chosen) for body in bodies]


def drain(queue: Queue) -> list[str]:
    """Take everything that is ready by Basic.Get: the bodies, with a `*` behind what was delivered before."""
    bodies = []
    while (entry := queue.get(no_ack=True)) is not None:
        bodies.append(entry.message.body.decode() + "*" * entry.redelivered)
    return bodies
