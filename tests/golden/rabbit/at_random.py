"""Random operations against the real broker and ours at once; the first difference is shown with what led to it.

    python -m tests.golden.rabbit.at_random --seeds 20 [--at PORT,MANAGEMENT_PORT]

The operations are lines of a story, so what is found can be put into one of the stories as it stands.  Before it is shown,
lines are left out one after the other as long as the brokers still differ.  Confirms may come late, since some wait for the
disk: they are compared at the end.
"""

import argparse
import re
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from random import Random
from typing import Any

from tests.golden.rabbit.amqp import frames_of
from tests.golden.rabbit.client import Client
from tests.golden.rabbit.ours import OurWorld
from tests.golden.rabbit.play import Names, World, listen, take_step
from tests.golden.rabbit.real import VHOST, RealWorld, real_world
from tests.golden.rabbit.replay import Row, expected, known_differences

QUEUES = ("q0", "q1", "q2", "q3")
EXCHANGES = ("x0", "x1", "x2")
KEYS = ("a", "a.b", "b", "a.b.c", "q0", "")
PATTERNS = ("a", "a.*", "#", "*.b.#", "q0", "")
TYPES = ("direct", "fanout", "topic", "headers")
TAGS = ("c0", "c1", "c2")
MATCHES = ("{'x-match': 'any', 'a': 1, 'b': 'two'}", "{'x-match': 'all', 'a': 1}", "{'a': None}", "{}")
POLICIES = (
    "{'max-length': 1}",
    "{'dead-letter-exchange': '', 'dead-letter-routing-key': 'q3'}",
    "{'max-length': 2, 'overflow': 'reject-publish'}",
    "{'message-ttl': 1}",
)
CHANNELS = ("a1", "a1", "a2", "b1")
ARGUMENTS = (
    "{}",
    "{}",
    "{'x-max-priority': 3}",
    "{'x-max-length': 2}",
    "{'x-max-length': 2, 'x-overflow': 'reject-publish'}",
    "{'x-max-length-bytes': 8, 'x-dead-letter-exchange': 'x0'}",
    "{'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'q1'}",
    "{'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'q0', 'x-max-length': 1}",
    "{'x-single-active-consumer': True}",
    "{'x-message-ttl': 0}",
    "{'x-message-ttl': 1, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'q2'}",
    "{'x-queue-mode': 'lazy', 'x-max-length': 3, 'x-overflow': 'reject-publish-dlx', 'x-dead-letter-exchange': 'x2'}",
    "{'x-message-ttl': 600000, 'x-dead-letter-exchange': 'x1'}",
)
PROPERTIES = (
    "", "", "", ", mandatory=1", ", priority=1", ", priority=2", ", priority=9", ", delivery_mode=2", ", expiration='600000'",
    ", headers={'CC': ['q1', 'b']}", ", headers={'BCC': ['q2'], 'a': 1}", ", headers={'a': 1}", ", correlation_id='7'",
    ", expiration='1'", ", headers={'b': 'two'}, priority=3",
)  # fmt: skip


DELIVERED = re.compile(r"(\w+) basic\.(?:deliver|get_ok)\(.*?delivery_tag=(\d+)")


class Operations:
    """Random story lines from a seed.  Deliveries are tracked, because an ack of an unknown tag only closes its channel."""

    def __init__(self, seed: int, count: int) -> None:
        self.random, self.count = Random(seed), count
        self.told: list[str] = []
        self.delivered: dict[str, list[int]] = {channel: [] for channel in CHANNELS}

    def __iter__(self) -> Iterator[str]:
        pick = self.random.choice
        for queue in QUEUES:
            self.told.append(f"a1 queue.declare(queue='{queue}', durable={pick((0, 1))}, arguments={pick(ARGUMENTS)})")
            yield self.told[-1]
        for exchange in EXCHANGES:
            self.told.append(f"a1 exchange.declare(exchange='{exchange}', type='{pick(TYPES)}')")
            yield self.told[-1]
        while len(self.told) < self.count:
            self.told.append(self.operation(len(self.told)))
            yield self.told[-1]

    def several(self, channel: str, queue: str, number: int) -> str:
        """A run of publishes and acks in one piece."""
        random, tags = self.random, self.delivered[channel]
        methods = []
        for place in range(random.randint(2, 5)):
            if tags and random.random() < 0.6:
                methods.append(f"basic.{random.choice(('ack', 'ack', 'reject'))}(delivery_tag={tags.pop(0)})")
            else:
                properties = random.choice(PROPERTIES)
                methods.append(f"basic.publish(routing_key='{queue}'{properties}, body='m{number}.{place}')")
        return f"{channel} {' + '.join(methods)}"

    def hear(self, answers: list[str]) -> None:
        for answer in answers:
            if found := DELIVERED.match(answer):
                self.delivered.setdefault(found[1], []).append(int(found[2]))
            elif "channel.close" in answer:
                self.delivered[answer.partition(" ")[0]] = []
            elif "connection.close" in answer:
                self.delivered = {channel: [] for channel in CHANNELS}

    def operation(self, number: int) -> str:
        """Return one random line.  The weights favour operations that move messages."""
        # Draw the names, and build the ordinary operations with their weights.
        random, pick = self.random, self.random.choice
        queue, exchange, channel, tag = pick(QUEUES), pick(EXCHANGES), pick(CHANNELS), pick(TAGS)
        key, pattern, properties = pick(KEYS), pick(PATTERNS), pick(PROPERTIES)
        weighted = {
            f"{channel} queue.declare(queue='{queue}', passive=1)": 6,
            f"{channel} exchange.declare(exchange='{exchange}', type='{pick(TYPES)}')": 1,
            f"{channel} queue.bind(queue='{queue}', exchange='{exchange}', routing_key='{pattern}')": 8,
            f"{channel} queue.unbind(queue='{queue}', exchange='{exchange}', routing_key='{pattern}')": 2,
            f"{channel} exchange.bind(source='{exchange}', destination='{pick(EXCHANGES)}', routing_key='{pattern}')": 2,
            f"{channel} basic.publish(exchange='{exchange}', routing_key='{key}'{properties}, body='m{number}')": 12,
            f"{channel} basic.publish(routing_key='{queue}'{properties}, body='m{number}')": 24,
            f"{channel} basic.get(queue='{queue}', no_ack={pick((0, 0, 1))})": 10,
            f"{channel} basic.consume(queue='{queue}', consumer_tag='c{number}', no_ack={pick((0, 0, 0, 1))})": 7,
            f"{channel} basic.consume(queue='{queue}', consumer_tag='{tag}', arguments={{'x-priority': 5}})": 1,
            f"{channel} basic.cancel(consumer_tag='{tag}')": 2,
            f"{channel} basic.qos(prefetch_count={pick((0, 1, 2, 3))})": 5,
            f"{channel} basic.qos(prefetch_count={pick((0, 1, 2, 3))}, global_=1)": 3,
            f"{channel} basic.recover(requeue=1)": 2,
            f"{channel} queue.bind(queue='{queue}', exchange='{exchange}', arguments={pick(MATCHES)})": 2,
            f"{channel} basic.consume(queue='{queue}', consumer_tag='c{number}', exclusive=1)": 1,
            f"broker policy(name='p', pattern='^{queue}', priority={pick((0, 1))}, definition={pick(POLICIES)})": 1,
            "broker drop_policy(name='p')": 0.5,
            f"{channel} queue.purge(queue='{queue}')": 1,
            f"{channel} queue.delete(queue='{queue}', if_empty={pick((0, 1))}, if_unused={pick((0, 1))})": 1,
            f"{channel} exchange.delete(exchange='{exchange}', if_unused=1)": 1,
            f"{channel} confirm.select()": 1,
            f"{channel} tx.select()": 1,
            f"{channel} channel.close(reply_code=200)": 1,
            f"{channel[0]} hang_up()": 1,
        }
        # Sometimes send a burst, settle a delivery or end a transaction instead.
        if random.random() < 0.1:
            return self.several(channel, queue, number)
        if (tags := self.delivered[channel]) and random.random() < 0.35:
            settled = tags.pop(random.randrange(len(tags)))
            if random.random() < 0.2:
                tags[:] = [each for each in tags if each > settled]
                return f"{channel} basic.{pick(('ack', 'nack'))}(delivery_tag={settled}, multiple=1)"
            answer = pick(("ack(", "ack(", "nack(requeue=1, ", "nack(", "reject(requeue=1, ", "reject("))
            return f"{channel} basic.{answer}delivery_tag={settled})"
        if random.random() < 0.03:
            return f"{channel} tx.{pick(('commit', 'rollback'))}()"
        return random.choices(list(weighted), list(weighted.values()))[0]


CLOSED_S = 0.25
"""The time that a queue needs to notice a closed channel and to redeliver its messages."""


class QuickWorld(RealWorld):
    """The real broker, with steps of some milliseconds.

    A passive declare is answered by the queue itself, which then has done what the channels told it before.  It may have told
    another queue, of a dead letter, or a channel, of a delivery: so all are asked twice.
    """

    control: Client | None = None
    has_policy = False

    def order(self, name: str, given: dict[str, Any]) -> None:
        """There is one policy, and dropping it twice is an error in the management API."""
        if name == "policy" or self.has_policy:
            self.has_policy = name == "policy"
            super().order(name, given)

    def begin(self) -> str:
        """One virtual host for all, without what the last story declared."""
        if not self.begun:
            super().begin()
            self.control = Client("control", self.connect, VHOST)
        assert self.control is not None
        if self.has_policy:
            self.order("drop_policy", {"vhost": VHOST, "name": "p"})
        for queue in QUEUES:
            self.control.say(1, "queue.delete", {"queue": queue})
        for exchange in EXCHANGES:
            self.control.say(1, "exchange.delete", {"exchange": exchange})
        self.control.listen()
        return VHOST

    def settle(self, clients: list[Client]) -> None:
        for _ in range(2):
            for client in clients:
                self.pass_fence(client)
            self.ask_queues()
        if any(heard.name == "channel.close" for client in clients for heard in client.early):
            time.sleep(CLOSED_S)
        for client in clients:
            self.pass_fence(client)

    def ask_queues(self) -> None:
        """A passive declare of each queue, all at once, on a channel for each."""
        control = self.control
        assert control is not None and control.link is not None
        for channel, queue in enumerate(QUEUES, 1):
            control.open(channel)
            control.link.send(frames_of(channel, "queue.declare", {"queue": queue, "passive": 1}))
        answers = 0
        while answers < len(QUEUES):
            control.data += control.link.heard(0.2)
            answers += sum(heard.name in ("queue.declare_ok", "channel.close") for heard in control.listen())


class Teller:
    """Tells lines to one broker, and keeps its confirms apart."""

    def __init__(self, world: World) -> None:
        self.world, self.vhost, self.names = world, world.begin(), Names()
        self.clients: dict[str, Client] = {}
        self.confirms: set[str] = set()

    def tell(self, line: str) -> list[str]:
        return self._sift(take_step(self.names.reveal(line), self.world, self.vhost, self.clients))

    def _sift(self, heard: list[str]) -> list[str]:
        heard = [self.names.hide(text, self.vhost) for text in heard]
        for text in heard:
            channel, word, *tags = text.split(" ")
            if word in ("confirmed", "refused"):
                self.confirms |= {f"{channel} {word} {tag}" for tag in tags}
        return [text for text in heard if text.split(" ")[1] not in ("confirmed", "refused")]

    def end(self) -> list[str]:
        """Wait for late confirms, and return all confirms."""
        self.world.wait(300)
        self._sift(listen(self.world, self.clients))
        for client in self.clients.values():
            client.hang_up()
        return sorted(self.confirms)


Difference = tuple[int, list[str], list[str]]
"""After how many lines two brokers differ, RabbitMQ's answers, ours."""


LAST_EXCHANGE = re.compile(r", 'x-last-death-exchange': '[^']*'")
"""3.10.8 has no such header, and its other headers do not tell what it would be after a second death in one queue."""
SIDE_BY_SIDE = (" + ", "recover", "multiple=1", "close", "hang_up")
"""Steps after which several queues work at once, or one queue gets messages back from several consumers."""


def in_any_order(answers: list[str]) -> list[str]:
    """Deliveries without their tags and consumers: where queues work side by side, chance decides who gets which."""
    found = (re.sub(r"delivery_tag=\d+|consumer_tag='[^']*'|^\w+ ", "", answer) for answer in answers)
    return sorted(answer for answer in found if "CONFIRMED BEFORE" not in answer)


def first_difference(
    lines: Iterable[str], real: World, rows: list[Row], hear: Callable[[list[str]], None] = lambda _: None
) -> Difference | None:
    """Send the same lines to both brokers until their answers differ."""
    count = 0
    theirs, ours = Teller(real), Teller(OurWorld())
    try:
        for count, line in enumerate(lines, 1):
            wanted, answered = expected(line, theirs.tell(line), rows), ours.tell(line)
            hear(wanted)
            wanted, answered = ([LAST_EXCHANGE.sub("", text) for text in texts] for texts in (wanted, answered))
            if wanted != answered:
                if any(word in line for word in SIDE_BY_SIDE) and in_any_order(wanted) == in_any_order(answered):
                    break  # from here on the same delivery tags mean other messages
                return count, wanted, answered
    finally:
        confirms = theirs.end(), ours.end()
    return None if confirms[0] == confirms[1] else (count, *confirms)


UNKNOWN_TAG = "unknown delivery tag"
"""A shorter story may settle what was never delivered, and that is another difference."""


def shortened(lines: list[str], real: World, rows: list[Row], trials: int) -> list[str]:
    """Leave out pieces, then single lines, as long as the last line is answered differently."""
    size = max(len(lines) // 2, 1)
    while trials > 0:
        start, size_before = 0, len(lines)
        while start < len(lines) - 1 and trials > 0:
            fewer = lines[:start] + lines[min(start + size, len(lines) - 1) :]
            trials -= 1
            found = first_difference(fewer, real, rows)
            if found is not None and found[0] == len(fewer) and UNKNOWN_TAG not in str(found):
                lines = fewer
            else:
                start += size
        if size == 1 and len(lines) == size_before:
            break
        size = max(size // 2, 1)
    return lines


@contextmanager
def quick_world(at: str) -> Iterator[QuickWorld]:
    with real_world(at) as world:
        quick = QuickWorld(world.port, world.management_port)
        yield quick
        quick.end()


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.golden.rabbit.at_random", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seeds", type=int, default=10)
    parser.add_argument("--steps", type=int, default=60)
    parser.add_argument("--trials", type=int, default=80, help="how often a shorter story is tried")
    parser.add_argument("--at", default="", metavar="PORT,MANAGEMENT_PORT", help="a broker that runs already")
    parser.add_argument("--go-on", action="store_true", help="show the differences of all seeds, not of the first")
    arguments = parser.parse_args()
    rows = known_differences()
    with quick_world(arguments.at) as real:
        for seed in range(arguments.seed, arguments.seed + arguments.seeds):
            operations = Operations(seed, arguments.steps)
            found = first_difference(operations, real, rows, operations.hear)
            if found is None:
                print(f"seed {seed}: {len(operations.told)} operations alike", flush=True)
                continue
            lines = shortened(operations.told, real, rows, arguments.trials)
            again = first_difference(lines, real, rows)
            _, wanted, answered = again or found
            print(f"\n== seed {seed}{'' if again else ' (not every time)'}")
            print(
                "\n".join([*lines, *(f"    - {text}" for text in wanted), *(f"    + {text}" for text in answered)]),
                flush=True,
            )
            if not arguments.go_on:
                raise SystemExit(1)


if __name__ == "__main__":
    main()
