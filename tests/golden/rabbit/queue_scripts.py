"""Random scripts about length limits, requeues and dead letters, on RabbitMQ 4 and on our broker at once.

    python -m tests.golden.rabbit.queue_scripts --seeds 300 [--seed FIRST] [--at PORT]

A script has three queues, classic or quorum, and each may dead-letter into a later one.  After each step, both brokers must
have sent the same on each channel, and must count the same ready messages.  at_random.py has the other methods, and only
classic queues.

The queues of RabbitMQ work side by side.  So each channel consumes from only one queue, or chance would decide its delivery
tags.  The scripts also avoid the differences that docs/minirabbit-differences.md declares; a comment says where.
"""

import argparse
import time
from collections import defaultdict
from contextlib import ExitStack, closing
from functools import partial
from random import Random
from typing import NamedTuple

from serving.config import Given
from tests.golden.rabbit.amqp import frames_of
from tests.golden.rabbit.client import Client
from tests.golden.rabbit.ours import OurWorld
from tests.golden.rabbit.real import TIMEOUT_S, SocketLink
from tests.golden.rabbit.spelling import spell
from tooling.processes.rabbit import RABBITMQ_4, rabbitmq_server

STEPS = 45
QUEUES = ("q0", "q1", "q2")
WORKERS = {1: "q0", 2: "q0", 3: "q1", 4: "q1", 5: "q2", 6: "q2"}
"""The channels that take messages, and the queue of each."""
PUBLISHER, CONTROL = 7, 8
GET = "basic.get"
"""The holder of a delivery that no consumer has got."""
FENCE = "fence"
"""A quorum queue that keeps nothing.  All queues of RabbitMQ share one write-ahead log, so its confirm waits for them."""


class Step(NamedTuple):
    """One method on one channel."""

    channel: int
    name: str
    given: dict

    def __str__(self):
        return f"a{self.channel} {spell(self.name, self.given)}"


class Outcome(NamedTuple):
    """What a step has caused: the methods on each channel, and the ready messages of each queue."""

    heard: dict
    ready: list


# -- a script -------------------------------------------------------------------------------------------------------------


def draw_arguments(random, name, later):
    """Return the arguments of a queue.  `later` has those of the queues that it may dead-letter into."""
    arguments = {"x-queue-type": random.choice(("quorum", "quorum", "classic"))}
    arguments |= random.choice(
        ({}, {"x-max-length": random.randint(0, 4)}, {"x-max-length": 3}, {"x-max-length-bytes": 14})
    )
    if random.random() < 0.25:
        arguments["x-overflow"] = "reject-publish"
    if random.random() < 0.2:
        arguments["x-single-active-consumer"] = True
    if is_quorum(arguments) and random.random() < 0.4:
        arguments["x-delivery-limit"] = random.choice((-1, 0, 1, 2))

    # Declared: a full quorum queue of RabbitMQ accepts dead letters.
    targets = [target for target, its in later.items() if not (is_quorum(its) and "x-overflow" in its)]
    if targets and random.random() < 0.7:
        arguments |= {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": random.choice(targets)}
    return arguments


def is_quorum(arguments):
    return arguments["x-queue-type"] == "quorum"


def is_limited_classic(arguments):
    return not is_quorum(arguments) and ("x-max-length" in arguments or "x-max-length-bytes" in arguments)


class Script:
    """The steps of one seed.  They depend on the deliveries so far, because an ack of an unknown tag closes its channel."""

    def __init__(self, seed):
        self.random = Random(seed)
        self.queues = {}
        for name in reversed(QUEUES):
            self.queues[name] = draw_arguments(self.random, name, self.queues)
        self.held = defaultdict(dict)  # by channel: each unsettled delivery tag, and who has got it
        self.consumers = {}  # by channel: the tag, and whether it acknowledges
        self.in_transaction = set()

    def __iter__(self):
        for name, arguments in self.queues.items():
            yield Step(CONTROL, "queue.declare", {"queue": name, "durable": 1, "arguments": arguments})
        for number in range(STEPS):
            # The first queue gets most of the steps, so that its limits are reached.
            channel = self.random.choice((1, 1, 2, 2, *WORKERS))
            choices = self.choices(channel)
            (operation,) = self.random.choices(list(choices), list(choices.values()))
            yield from operation(channel, number)

    def choices(self, channel):
        """Return the operations that are possible on a channel, with their weights."""
        arguments = self.queues[WORKERS[channel]]
        choices = {self.publish: 10, self.purge: 0.2}
        choices |= {self.cancel: 0.7} if channel in self.consumers else {self.consume: 4}
        if self.held[channel]:
            choices[self.settle] = 12
        if self.have_one_holder(channel, self.held[channel]):
            choices |= {self.recover: 1.5, self.close: 2} if self.held[channel] else {self.close: 0.5}
        if not (is_quorum(arguments) and "x-single-active-consumer" in arguments):  # declared: RabbitMQ refuses it
            choices[self.get] = 2
        return choices

    def have_one_holder(self, channel, tags):
        """Return whether these deliveries may return together.  Declared: RabbitMQ returns those of each consumer apart."""
        holders = {self.held[channel][tag] for tag in tags}
        if holders == {GET} and is_limited_classic(self.queues[WORKERS[channel]]):  # there, each Basic.Get is apart too
            return len(tags) == 1
        return len(holders) <= 1

    def publish(self, channel, number):
        queue = WORKERS[channel]
        for place in range(self.random.randint(1, 3)):
            body = f"m{number}.{place}" + "+" * self.random.choice((0, 0, 4))
            yield Step(PUBLISHER, "basic.publish", {"routing_key": queue, "delivery_mode": 2, "body": body})

    def consume(self, channel, number):
        prefetch = self.random.choice((0, 1, 1, 2, 2, 3))
        no_ack = not prefetch and self.random.random() < 0.3
        self.consumers[channel] = f"c{number}", not no_ack

        # Declared: consumers of equal priority take other turns in a quorum queue of RabbitMQ.
        arguments = self.queues[WORKERS[channel]]
        may_be_equal = not is_quorum(arguments) or "x-single-active-consumer" in arguments
        priority = self.random.choice((0, 0, 1)) if may_be_equal else channel
        given = {"consumer_tag": f"c{number}", "no_ack": no_ack, "arguments": {"x-priority": priority}}
        yield Step(channel, "basic.qos", {"prefetch_count": prefetch})
        yield Step(channel, "basic.consume", {"queue": WORKERS[channel], **given})

    def cancel(self, channel, number):
        tag, _ = self.consumers.pop(channel)
        yield Step(channel, "basic.cancel", {"consumer_tag": tag})

    def get(self, channel, number):
        yield Step(channel, "basic.get", {"queue": WORKERS[channel]})

    def purge(self, channel, number):
        yield Step(channel, "queue.purge", {"queue": WORKERS[channel]})

    def settle(self, channel, number):
        """Acknowledge, reject or requeue one delivery or several.  Some channels do that in a transaction."""
        random = self.random
        if channel not in self.in_transaction and random.random() < 0.1:
            self.in_transaction.add(channel)
            yield Step(channel, "tx.select", {})

        name = random.choice(("basic.ack", "basic.nack", "basic.nack", "basic.reject"))
        held = self.held[channel]
        tag = random.choice(list(held))
        up_to_tag = [each for each in held if each <= tag]
        given = {"delivery_tag": tag}
        if name != "basic.ack":
            given["requeue"] = random.random() < 0.7
        if name != "basic.reject" and self.have_one_holder(channel, up_to_tag):
            given["multiple"] = random.random() < 0.5
        for settled in up_to_tag if given.get("multiple") else [tag]:
            del held[settled]
        yield Step(channel, name, given)
        if channel in self.in_transaction:
            yield Step(channel, "tx.commit", {})

    def recover(self, channel, number):
        self.held[channel].clear()
        yield Step(channel, "basic.recover", {"requeue": 1})

    def close(self, channel, number):
        self.held[channel].clear()
        self.consumers.pop(channel, None)
        self.in_transaction.discard(channel)
        yield Step(channel, "channel.close", {"reply_code": 200})

    def note_deliveries(self, methods):
        for each in methods:
            if each.name == "basic.get_ok" or (each.name == "basic.deliver" and self.consumers[each.channel][1]):
                self.held[each.channel][each.given["delivery_tag"]] = each.given.get("consumer_tag", GET)


# -- the two brokers ------------------------------------------------------------------------------------------------------


def describe(method):
    """Return a method as text.  Of a message's headers, only its count of deliveries and its deaths are shown."""
    if "body" not in method.given:
        return spell(method.name, method.given | {"multiple": 0})  # a single confirm may have that flag or not
    given = dict(method.given)
    headers = given.pop("headers", {})
    deaths = [(each["queue"], each["reason"], each["count"]) for each in headers.get("x-death", ())]
    if deaths:  # declared: a dead letter of RabbitMQ keeps its count of deliveries
        given |= {"redelivered": 0, "deaths": deaths}
    else:
        given["deliveries"] = headers.get("x-delivery-count")
    return spell(method.name, given)


class Player:
    """One connection to a broker, with new queues."""

    def __init__(self, connect):
        self.client = Client("a", connect, "/")
        self.methods = []  # what the last step has caused so far
        self.declared = []
        for name in QUEUES:
            self.ask("queue.delete", queue=name)
        self.ask("queue.declare", queue=FENCE, durable=1, arguments={"x-queue-type": "quorum", "x-max-length": 0})
        self.ask("confirm.select")

    def close(self):
        self.client.say(0, "connection.close", {"reply_code": 200})
        self.client.hang_up()

    def ask(self, name, **given):
        """Send a method on the control channel, and return the arguments of its reply."""
        self.client.say(CONTROL, name, given)
        return self.listen()[-1].given

    def listen(self):
        """Keep what the script's channels have got, and return what the control channel has got."""
        heard = self.client.listen()
        self.methods += [each for each in heard if each.channel != CONTROL]
        return [each for each in heard if each.channel == CONTROL]

    def publish(self, channel, given):
        """Publish a message, and wait for its ack or nack."""
        self.client.link.send(frames_of(channel, "basic.publish", given))
        assert self.client._await(channel, "basic.ack", "basic.nack"), "a publish got no confirm"

    def take(self, step):
        """Send a step, and wait until its channel has handed it to the queue."""
        self.methods = []
        if step.channel == PUBLISHER:
            # Declared: RabbitMQ refuses an old publisher until the queue is down to 80 %.  So each publish has a new channel.
            self.client.say(PUBLISHER, "confirm.select", {})
            self.publish(PUBLISHER, step.given)
            self.client.say(PUBLISHER, "channel.close", {})
            return
        self.client.say(*step)
        if step.name in ("basic.ack", "basic.nack", "basic.reject"):  # they have no reply
            self.client.say(step.channel, "access.request", {})
        if step.name == "queue.declare":
            self.declared.append(step.given["queue"])

    def outcome(self):
        """Return what the last step has caused so far."""
        self.publish(CONTROL, {"routing_key": FENCE, "body": ""})
        ready = [self.ask("queue.declare", queue=name, passive=1)["message_count"] for name in sorted(self.declared)]
        heard = defaultdict(list)
        for each in self.methods:
            heard[each.channel].append(each)

        # A reply may overtake the deliveries that its method has caused.
        def is_delivery(method):
            return method.name == "basic.deliver"

        return Outcome(
            {channel: [*map(describe, sorted(its, key=is_delivery))] for channel, its in heard.items()}, ready
        )


def first_difference(seed, port, timeout_s=TIMEOUT_S):
    """Play a script on the RabbitMQ at this port and on our broker.  Return "", or the script up to its first difference."""
    script = Script(seed)
    world = OurWorld(Given("rabbitmq_version", ["4.2"], "the script"))
    told = []
    with closing(Player(world.connect)) as ours, closing(Player(partial(SocketLink, port))) as real:
        for step in script:
            ours.take(step)
            real.take(step)
            our_outcome = ours.outcome()

            # Nothing shows that RabbitMQ is done, so it has until the deadline to agree.  What it sends beyond that
            # becomes a difference in the next step.
            deadline = time.monotonic() + timeout_s
            while (real_outcome := real.outcome()) != our_outcome:
                if time.monotonic() > deadline:
                    return "\n".join([*told, str(step), f"RabbitMQ: {real_outcome}", f"ours:     {our_outcome}"])
            script.note_deliveries(ours.methods)
            told += [
                str(step),
                *(f"    a{each.channel} {describe(each)}" for each in ours.methods if "body" in each.given),
            ]
    return ""


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.golden.rabbit.queue_scripts", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seeds", type=int, default=10)
    parser.add_argument(
        "--timeout", type=float, default=TIMEOUT_S, help="how many seconds RabbitMQ may need for a step"
    )
    parser.add_argument(
        "--at", type=int, help="the port of a RabbitMQ 4 on the loopback, whose queues q0 to q2 are deleted"
    )
    options = parser.parse_args()
    differing = []
    with ExitStack() as stack:
        port = options.at or stack.enter_context(rabbitmq_server(script=RABBITMQ_4)).port
        for seed in range(options.seed, options.seed + options.seeds):
            if difference := first_difference(seed, port, options.timeout):
                differing.append(seed)
                print(f"== seed {seed}\n{difference}\n", flush=True)
    raise SystemExit(f"These seeds differ: {differing}" if differing else 0)


if __name__ == "__main__":
    main()
