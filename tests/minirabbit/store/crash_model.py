"""A message log under random work, and a model of what must be in it after each death of its process.

The model is a picture of all queues at the end of each turn.  After a kill the last picture must be there.  After a power
failure it may be an older one, but none older than the last batch that was called durable, and always one as a whole: a dead
letter that is there twice, or not at all, fits no picture.
"""

from array import array
from dataclasses import dataclass, field
from random import Random

from minirabbit.message import Message
from minirabbit.store.definitions import Definitions
from minirabbit.store.message_log import MessageLog
from minirabbit.store.stamps import Positions, Stamps

SIZES = (0, 1, 30, 200, 200, 5000)
"""Sizes of bodies: from 4096 octets on dead letters share them."""


@dataclass(frozen=True)
class Held:
    """A message as one queue holds it."""

    number: int
    priority: int
    expires_at_ms: int
    deliveries: int
    persistent: bool
    dead_letter: bool
    address: bytes
    header: bytes
    body: bytes


Queues = dict[int, tuple[Held, ...]]


@dataclass
class Model:
    """What survives the process: the pictures, and what was promised."""

    queues: Queues = field(default_factory=dict)
    names: dict[int, str] = field(default_factory=dict)  # of the queues, by their numbers
    pictures: list[tuple[int, Queues]] = field(default_factory=list)  # the batch that brought it there, and all queues
    durable: int = 0  # the last batch that was called durable
    written: int = 0  # the place of the last picture that was written for sure
    ended_cleanly: bool | None = True  # None: nobody knows
    doubtful_below: int = 0
    count: int = 0  # of messages and queues ever made
    recovered: int = 0  # messages that were found after a start

    def surviving(self, queues: Queues) -> Queues:
        """Transient messages do not come back."""
        return {queue: tuple(held for held in line if held.persistent) for queue, line in queues.items()}


class Life:
    """One run of a process with a message log in it."""

    def __init__(self, model: Model, random: Random, disk, loop, segment_bytes: int = 4096) -> None:
        self.model, self.random = model, random
        self.broken: list[OSError] = []
        self.stamps = Stamps(disk, "definitions", "messages")  # what they name must be there at every start
        durable = self.stamps.positions
        assert self.stamps.agree
        self.definitions = Definitions(
            disk, "definitions", on_broken=self.broken.append, segment_bytes=2048, durable_up_to=durable.definitions
        )
        self.log = MessageLog(
            disk,
            "messages",
            self.definitions,
            later=loop.call_later,
            on_broken=self.broken.append,
            segment_bytes=segment_bytes,
            look_every_s=0.3,
            durable_up_to=durable.batch,
        )

    # -- the start ----------------------------------------------------------------------------------------------------

    def start(self, power_failed: bool) -> None:
        """Recover, and compare with the pictures."""
        model = self.model
        declared = [value["number"] for _, _, value in self.definitions.everything()]
        recovered = self.log.recover(declared)
        found = {queue: self._read_back(queue, recovered[queue]) for queue in declared}
        before = [place for place, (batch, _) in enumerate(model.pictures) if batch <= model.durable]
        oldest = before[-1] if power_failed and before else 0 if power_failed else model.written
        allowed = [picture for _, picture in model.pictures[oldest:]] or [{}]
        fitting = [picture for picture in allowed if fits(found, model.surviving(picture))]
        assert fitting, f"found {shown(found)}, allowed {[shown(model.surviving(each)) for each in allowed]}"
        assert declared_in(allowed) <= set(declared)
        highest = max((held.number for line in found.values() for held in line), default=0)
        if model.ended_cleanly is None:
            assert self.log.doubtful_below >= model.doubtful_below
        elif model.ended_cleanly:
            assert self.log.doubtful_below == model.doubtful_below
        else:
            assert self.log.doubtful_below > highest or not highest
        model.doubtful_below = self.log.doubtful_below
        model.recovered += sum(map(len, found.values()))
        model.ended_cleanly = False
        model.queues = found
        model.pictures = [(self.log.batch - 1, dict(found))]
        model.durable = model.written = 0
        self.log.on_durable = self._on_durable
        self.stamps.pair(Random(0))

    def _on_durable(self, batch: int) -> None:
        self.model.durable = batch
        self.stamps.advance(Positions(self.definitions.durable, self.log.guaranteed_batch))

    def _read_back(self, queue: int, recovered) -> tuple[Held, ...]:
        line = []
        for priority, numbers in recovered.numbers.items():
            line += self.read(queue, numbers, priority)
        assert recovered.bytes == sum(len(held.body) for held in line)
        assert recovered.bytes_by_priority == {
            priority: sum(len(held.body) for held in part) for priority, part in by_priority(line).items()
        }
        return tuple(line)

    def read(self, queue: int, numbers, priority: int) -> list[Held]:
        """The messages as the log gives them back."""
        held = []
        while len(held) < len(numbers):
            for message, expires_at_ms, deliveries in self.log.read(numbers[len(held) :], queue, bytes_max=6000):
                held.append(as_held(message, priority, expires_at_ms, deliveries))
        return held

    # -- the work -----------------------------------------------------------------------------------------------------

    def turn(self) -> None:
        """Some random changes, written as one batch."""
        for _ in range(self.random.choice((1, 1, 2, 8))):
            self.random.choices(
                (
                    self.publish,
                    self.settle,
                    self.give_back,
                    self.dead_letter_one,
                    self.purge,
                    self.compare,
                    self.declare,
                    self.drop,
                ),
                (40, 30, 5, 12, 2, 5, 3, 1),
            )[0]()
        if self.random.random() < 0.5:
            self.log.sync()
        self.model.pictures.append((self.log.batch, dict(self.model.queues)))
        self.log.flush()
        if self.log.refusing is None:
            self.model.written = len(self.model.pictures) - 1

    def declare(self) -> None:
        queue = self.log.new_queue()
        assert queue not in self.model.queues
        self.model.count += 1  # a number that is given out again goes to a queue with another name
        self.definitions.put("queue", (f"q{self.model.count}",), {"number": queue})
        self.model.names[queue] = f"q{self.model.count}"
        self.model.queues[queue] = ()

    def drop(self) -> None:
        if len(self.model.queues) > 2:
            queue = self.random.choice(list(self.model.queues))
            self.definitions.drop("queue", (self.model.names[queue],))
            self.log.drop_queue(queue)
            del self.model.queues[queue]

    def publish(self) -> None:
        """One message to some queues."""
        self.model.count += 1
        count = self.model.count
        body = (b"%d " % count * 2000)[: self.random.choice(SIZES)]
        message = Message(b"\0\2k%d" % (count % 10), b"header %d" % count, body, self.random.random() < 0.9)
        self.keep(message)

    def keep(self, message: Message) -> None:
        queues = list(self.model.queues)
        for queue in self.random.sample(queues, min(len(queues), self.random.choice((1, 1, 1, 3)))):
            expires_at_ms, priority = self.random.choice((0, 0, 123456789)), self.random.choice((0, 0, 0, 9))
            self.log.keep(message, queue, expires_at_ms, priority)
            self.model.queues[queue] += (as_held(message, priority, expires_at_ms, 0),)

    def any_held(self) -> tuple[int, Held] | None:
        """A message of some queue; mostly the first, as consumers take them."""
        queues = [queue for queue, line in self.model.queues.items() if line]
        if not queues:
            return None
        queue = self.random.choice(queues)
        line = self.model.queues[queue]
        return queue, line[0] if self.random.random() < 0.8 else self.random.choice(line)

    def settle(self) -> None:
        if (chosen := self.any_held()) is not None:
            self.forget(*chosen)

    def forget(self, queue: int, held: Held) -> None:
        self.log.settle(held.number, queue)
        self.model.queues[queue] = tuple(each for each in self.model.queues[queue] if each is not held)

    def give_back(self) -> None:
        """A delivery that failed."""
        if (chosen := self.any_held()) is not None:
            queue, held = chosen
            again = Held(**{**held.__dict__, "deliveries": held.deliveries + 1})
            self.log.note_delivery(held.number, queue, again.deliveries)
            self.model.queues[queue] = tuple(again if each is held else each for each in self.model.queues[queue])

    def dead_letter_one(self) -> None:
        """A message dies, and its dead letter enters other queues in the same turn."""
        if (chosen := self.any_held()) is not None:
            queue, held = chosen
            ((old, _, _),) = self.log.read([held.number], queue)
            letter = Message(old.address, old.header + b" died", old.body, old.persistent)
            letter.body_of = old.body_of or old.number
            letter.dead_letter = True
            self.keep(letter)
            self.forget(queue, held)

    def purge(self) -> None:
        queue = self.random.choice(list(self.model.queues) or [0])
        if line := self.model.queues.get(queue):
            unacked = line[: self.random.choice((0, 0, 2))]
            self.log.settle_many(array("Q", (held.number for held in line[len(unacked) :])), queue)
            self.model.queues[queue] = unacked

    def compare(self) -> None:
        """Read a whole queue."""
        queue = self.random.choice(list(self.model.queues) or [0])
        for held in self.model.queues.get(queue, ()):
            assert self.read(queue, [held.number], held.priority) == [held]


def as_held(message: Message, priority: int, expires_at_ms: int, deliveries: int) -> Held:
    return Held(
        message.number,
        priority,
        expires_at_ms,
        deliveries,
        message.persistent,
        message.dead_letter,
        message.address,
        message.header,
        message.body,
    )


def by_priority(line: tuple[Held, ...]) -> dict[int, list[Held]]:
    lines: dict[int, list[Held]] = {}
    for held in line:
        lines.setdefault(held.priority, []).append(held)
    return lines


def fits(found: Queues, picture: Queues) -> bool:
    """Whether each queue holds what the picture shows.  One that was dropped in it may be back if that was not durable."""
    return all(by_priority(line) == by_priority(picture[queue]) for queue, line in found.items() if queue in picture)


def declared_in(pictures: list[Queues]) -> set[int]:
    """The queues that all of these pictures have."""
    return set.intersection(*map(set, pictures))


def shown(queues: Queues) -> dict[int, list[tuple[int, int]]]:
    return {queue: [(held.number, held.deliveries) for held in line] for queue, line in queues.items()}
