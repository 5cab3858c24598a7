"""The claims of the lessons of chapter 5, and the advice of its text."""

import asyncio

import pytest

from chaos.rabbit.host import minirabbit
from mini_infra.learn.lessons.rabbit.harness import with_a_broker
from mini_infra.learn.lessons.rabbit.retries import dead_letters_to
from minirabbit.client import connect
from minirabbit.client.channel import PublishFailed
from simulation.world import World
from tests.learn.played import pictures_of


def test_direct_needs_the_same_key_fanout_takes_all_and_topic_reads_patterns():
    (table,) = pictures_of("exchanges")
    rows = [
        (row[1], [binding for binding, cell in zip(table.header[2:], row[2:], strict=True) if cell.value])
        for row in table.rows
    ]
    direct, fanout, topic = ({key: queues for key, queues in rows[at : at + 5] if queues} for at in (0, 5, 10))
    assert direct == {"eu.order": ["eu.order"]}
    assert list(fanout.values()) == [table.header[2:]] * 5
    assert topic == {"eu.order": table.header[2:], "us.order": ["*.order"], "eu.order.paid": ["eu.#"], "eu": ["eu.#"]}


def test_a_small_prefetch_limit_is_quicker_than_none_and_than_one():
    jobs, seconds = pictures_of("prefetch")
    assert jobs.rows["no limit"] == "Qs" * 30
    assert seconds.values["prefetch 3"] < seconds.values["prefetch 1"] < seconds.values["no limit"]


def test_a_poison_message_blocks_its_queue_unless_it_is_dead_lettered():
    (strips,) = pictures_of("retries")
    assert strips.rows["requeue"].rstrip("X") == "ab"
    assert strips.rows["delivery limit"].rstrip(".") == "abXXXcdefg"
    assert [part for part in strips.rows["delay queue"].split(".") if part] == ["abXcdefg", "X", "X"]
    assert list(strips.notes.values()) == ["6 still waiting, 0 dead", *["0 still waiting, 1 dead"] * 2]


QUORUM = {"x-queue-type": "quorum"}
AT_LEAST_ONCE = {"x-dead-letter-strategy": "at-least-once"}
REJECT_PUBLISH = {"x-overflow": "reject-publish"}


@pytest.mark.parametrize("obstacle", ["missing", "full"])
@pytest.mark.parametrize(
    ("more", "arrives"), [({}, False), (AT_LEAST_ONCE, False), (AT_LEAST_ONCE | REJECT_PUBLISH, True)]
)
def test_a_dead_letter_survives_an_obstacle_only_with_both_arguments(obstacle, more, arrives):
    async def story(connection):
        channel = await connection.channel()
        await channel.declare_queue("jobs", durable=True, arguments=QUORUM | dead_letters_to("dead") | more)
        if obstacle == "full":
            await channel.declare_queue("dead", arguments={"x-max-length": 1} | REJECT_PUBLISH)
            await channel.publish(b"older", routing_key="dead")
        await channel.publish(b"poison", routing_key="jobs")
        (await channel.get("jobs")).reject(requeue=False)
        await asyncio.sleep(5)
        await (channel.get("dead", no_ack=True) if obstacle == "full" else channel.declare_queue("dead"))
        await asyncio.sleep(5)
        letter = await channel.get("dead")
        return bool(letter and letter.body == b"poison")

    assert with_a_broker(story) is arrives


@pytest.mark.parametrize(
    ("arguments", "order"), [({}, "aab"), (QUORUM | {"x-delivery-limit": 5}, "aab"), (QUORUM, "aba")]
)
def test_one_consumer_with_a_prefetch_of_one_keeps_the_order_except_in_a_quorum_queue_without_a_limit(arguments, order):
    async def story(connection):
        channel, seen = await connection.channel(), ""
        await channel.declare_queue("jobs", durable=True, arguments=arguments)
        for body in (b"a", b"b"):
            await channel.publish(body, routing_key="jobs")
        jobs = await channel.consume("jobs", prefetch=1)
        while len(seen) < 3:
            job = await anext(jobs)
            seen += job.body.decode()
            if seen == "a":
                job.reject(requeue=True)
            else:
                job.ack()
        return seen

    assert with_a_broker(story) == order


def test_a_quorum_queue_keeps_a_confirmed_message_in_a_power_failure_and_mandatory_notices_a_missing_queue():
    async def started(world):
        world.start("rabbit", minirabbit)
        await asyncio.sleep(5)
        return await connect("amqp://guest:guest@rabbit/", heartbeat_s=0)

    async def scenario(world):
        first = await started(world)
        channel = await first.channel()
        with pytest.raises(PublishFailed):
            await channel.publish(b"too early", routing_key="jobs", mandatory=True)
        await channel.declare_queue("jobs", durable=True, arguments=QUORUM)
        await channel.publish(b"job", routing_key="jobs")
        world.power_loss("rabbit")
        async with first, await started(world) as connection:
            return (await (await connection.channel()).get("jobs")).body

    assert World(1).run(scenario) == b"job"
