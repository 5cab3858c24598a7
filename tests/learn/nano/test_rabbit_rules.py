"""The routing and the safety rules of nano_rabbit.py.  pamqp encodes the client's frames."""

import asyncio
from functools import partial

from pamqp import commands, frame
from pamqp.commands import Basic
from pamqp.header import ContentHeader

from tests.learn.nano.rules import fails_without

rule = partial(fails_without, "rabbit")
PUBLISH = Basic.Publish(routing_key="jobs"), ContentHeader(properties=Basic.Properties(delivery_mode=2))
DEAD_LETTERS = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
SETUP = (
    commands.Channel.Open(),
    commands.Confirm.Select(),
    commands.Queue.Declare(queue="dead", durable=True),
    commands.Queue.Declare(queue="jobs", durable=True, arguments=DEAD_LETTERS),
)


class Client:
    """Stands in for a socket.  `received` has each method, with the number of fsyncs before it."""

    def __init__(self, nano, broker):
        self.nano, self.reader, self.received = nano, asyncio.StreamReader(), []
        self.reader.feed_data(nano.PROTOCOL_HEADER)
        self.serving = asyncio.create_task(nano.Connection(broker, self.reader, self).serve())

    async def send(self, *frames):
        self.reader.feed_data(b"".join(frame.marshal(each, 1) for each in frames))
        await asyncio.sleep(0.1)
        return self

    def write(self, data):
        self.received.append((frame.unmarshal(data)[2], len(self.nano.synced)))

    def close(self):
        return False

    is_closing = close

    def redelivered(self):
        return [method.redelivered for method, _ in self.received if isinstance(method, Basic.Deliver)]


@rule()
async def test_topic_patterns(nano, folder):
    keys = ["", "a", "a.b", "a.b.c", "b"]
    expected = {"": [""], "#": keys, "*": ["a", "b"], "a.#": keys[1:4], "#.b.#": keys[2:], "a.*.#.c": ["a.b.c"]}
    assert {pattern: [key for key in keys if nano.topic_matches(pattern, key)] for pattern in expected} == expected


@rule(
    journal=("queue.durable and persistent", "False"),
    order=(
        "routed = self.broker.publish(message)",
        "routed = asyncio.get_running_loop().call_soon(self.broker.publish, message)",
    ),
    warning=("message.redelivered = True", "pass"),
)
async def test_a_confirm_follows_the_fsync_and_the_message_survives_a_restart(nano, folder):
    (_, before), (confirm, after) = (await Client(nano, nano.Broker(folder)).send(*SETUP, *PUBLISH)).received[-2:]
    assert (confirm.name, after) == ("Basic.Ack", before + 1)
    assert (await Client(nano, nano.Broker(folder)).send(*SETUP, Basic.Consume(queue="jobs"))).redelivered() == [True]


@rule(
    prefetch=("self.unacked < self.prefetch", "True"),
    requeue=("self.settle(list(self.unacked), Queue.requeue)", "pass"),
    heartbeats=("2 * self.heartbeat or None", "None"),
)
async def test_a_frozen_consumer_holds_only_its_prefetch_and_gives_it_back(nano, folder):
    broker, consume = nano.Broker(folder), Basic.Consume(queue="jobs")
    frozen = await Client(nano, broker).send(*SETUP, *PUBLISH * 3, Basic.Qos(prefetch_count=1), consume, Basic.Ack(1))
    assert frozen.redelivered() == [False, False]
    await asyncio.sleep(3 * nano.HEARTBEAT)
    assert (await Client(nano, broker).send(*SETUP, consume)).redelivered() == [True, False]


@rule(order=("self.publish(replace(", "asyncio.get_running_loop().call_soon(self.publish, replace("))
async def test_a_crash_during_a_rejection_loses_no_dead_letter(nano, folder):
    await Client(nano, nano.Broker(folder)).send(*SETUP, *PUBLISH, Basic.Get(queue="jobs"), Basic.Reject(1, False))
    journal = folder / "journal.jsonl"
    for dead_and_jobs in [1, 0], [1, 1], [0, 1]:
        assert [len(queue.ready) for queue in nano.Broker(folder).queues.values()] == dead_and_jobs
        journal.write_text("".join(journal.read_text().splitlines(keepends=True)[:-1]))


@rule(
    journal=("queue.durable and persistent", "queue.durable and message.persistent"),
    flag=("*content, persistent]", "*content, message.persistent]"),
)
async def test_a_quorum_queue_keeps_an_unmarked_message_until_its_ack(nano, folder):
    declare = commands.Queue.Declare(queue="q", durable=True, arguments={"x-queue-type": "quorum"})
    publish = Basic.Publish(routing_key="q"), ContentHeader()
    await Client(nano, nano.Broker(folder)).send(*SETUP, declare, *publish * 3)
    assert list(nano.Broker(folder).queues["q"].ready) == [1, 2, 3]
    await Client(nano, nano.Broker(folder)).send(*SETUP, Basic.Get(queue="q"), Basic.Ack(1))
    assert list(nano.Broker(folder).queues["q"].ready) == [2, 3]


@rule(place=("insort(self.ready, message_id)", "self.ready.appendleft(message_id)"))
async def test_a_requeued_message_returns_to_its_old_place(nano, folder):
    broker = nano.Broker(folder)
    rejections = [Basic.Reject(tag, requeue=True) for tag in (1, 3, 2)]
    await Client(nano, broker).send(*SETUP, *PUBLISH * 4, *[Basic.Get(queue="jobs")] * 3, *rejections)
    assert list(broker.queues["jobs"].ready) == [1, 2, 3, 4]
