"""What the consumers, publishers and queues of minirabbit share.  The greedy one always comes first."""

import asyncio
from functools import partial

from chaos.frame import cancel, wait_until
from chaos.planted import Change
from chaos.redis_ha.invariants import after
from minirabbit.cluster import transit
from minirabbit.cluster.member import Member
from minirabbit.cluster.outbox import MARK_BYTES
from minirabbit.cluster.queue_server import ChannelStandIn
from minirabbit.queues.consumers import requeue_in_turn, wake_in_turn
from tests.contracts.cases import Exempt, Scenario
from tests.contracts.servers.rabbit.cluster import QUORUM
from tests.contracts.servers.rabbit.lifecycle import One, Three
from tests.contracts.servers.rabbit.subjects import TO_DEAD

AT_LEAST_ONCE = {**QUORUM, "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}


async def fill(subject, queue, count, size_bytes=0, arguments=None, home=None):
    """Declare a queue with so many messages.  By default its home is the last node, while clients use the first."""
    channel = await subject.channel(home or subject.hosts[-1])
    await channel.declare_queue(queue, durable=True, arguments=arguments)
    await asyncio.gather(*(channel.send(bytes(size_bytes), routing_key=queue) for _ in range(count)))


def consume(client, queue, tag, no_ack=False):
    client.send("basic.consume", 0, queue, tag, False, no_ack, False, True, {})


# -- consumers ------------------------------------------------------------------------------------------------------------

SETTLEMENTS = {
    "acks": lambda client, tag: client.send("basic.ack", tag, False),
    "multiple acks": lambda client, tag: client.send("basic.ack", tag, True),
    "rejections": lambda client, tag: client.send("basic.reject", tag, False),
    "requeues": lambda client, tag: client.send("basic.reject", tag, True),
}


async def served(client, count, settle=SETTLEMENTS["acks"]):
    """Settle so many deliveries, and return the tags of their consumers."""
    consumers = []
    for _ in range(count):
        consumer, tag, *_ = (await client.receive(5)).arguments
        consumers.append(consumer)
        settle(client, tag)
    return consumers


async def a_channels_prefetch(subject):
    """Three consumers take turns, whatever frees the place.  A requeued message is the only one of its queue."""
    await subject.start()
    for how, settle in SETTLEMENTS.items():
        for layout in "abc", "aaa":
            queues = [f"{how} {layout} {letter}" for letter in layout]
            for queue in queues:
                await fill(subject, queue, 1 if how == "requeues" else 7)
            async with subject.client() as client:
                await client.call("basic.qos", 0, 1, True)
                for queue, tag in zip(queues, "xyz", strict=True):
                    consume(client, queue, tag)
                _, *later = await served(client, 7, settle)
            assert sorted(later) == list("xxyyzz"), f"with {how} and the queues {layout}, the order is {later}"


async def beside_a_stuck_consumer(subject):
    """The consumer that has waited longest is at its own limit.  That gives its queue no advantage."""
    await subject.start()
    for queue in "ab":
        await fill(subject, queue, 10)
    async with subject.client() as client:
        await client.call("basic.qos", 0, 1, False)
        await client.call("basic.qos", 0, 2, True)
        consume(client, "a", "stuck")
        await client.receive()
        for queue in "ab":
            consume(client, queue, queue)
        assert await served(client, 5) == list("aabab")


async def a_connections_output(subject):
    """A client reads late, so its deliveries pause and resume.  A long queue must not keep the connection to itself."""
    await subject.start()
    await fill(subject, "greedy", 40, 200_000)
    await fill(subject, "modest", 1)
    async with subject.client() as client:
        for queue in "greedy", "modest":
            consume(client, queue, queue, no_ack=True)
        await asyncio.sleep(0.5)
        assert "modest" in await served(client, 25, settle=lambda client, tag: None)


async def a_queues_messages(subject):
    """A consumer without a prefetch limit gets no more than its turns."""
    await subject.start()
    await fill(subject, "q", 0, arguments=QUORUM)
    async with subject.client() as client:
        consume(client, "q", "greedy")
        await client.call("basic.qos", 0, 2, False)
        consume(client, "q", "modest")
        await fill(subject, "q", 4, arguments=QUORUM)
        assert await served(client, 4) == ["greedy", "modest"] * 2


# -- dead letters ---------------------------------------------------------------------------------------------------------


async def modest_letter_comes_early(subject, greedy_letters):
    async with subject.client() as client:
        consume(client, "dead", "c", no_ack=True)
        for _ in range(greedy_letters * 3 // 4):
            letter = await client.receive(10)
            if letter.properties["headers"]["x-first-death-queue"] == "modest":
                return
    raise AssertionError("a dead letter waits for the backlog of another queue")


async def the_work_of_expiry(subject):
    """The messages of two queues expire while the server stands still, and one turn can drop only a part of them."""
    await subject.start()
    await fill(subject, "dead", 0)
    for queue, count in ("greedy", 400), ("modest", 1):
        await fill(subject, queue, count, arguments={**TO_DEAD, "x-message-ttl": 1000})
    subject.world.pause("n1")
    await asyncio.sleep(2)
    subject.world.resume("n1")
    await modest_letter_comes_early(subject, 400)


async def the_work_of_held_letters(subject):
    """Two queues hold dead letters until their target exists."""
    await subject.start()
    for queue, count in ("greedy", 800), ("modest", 1):
        await fill(subject, queue, count, arguments={**AT_LEAST_ONCE, **TO_DEAD, "x-message-ttl": 0})
    await asyncio.sleep(1.5)
    await fill(subject, "dead", 0, arguments=QUORUM)
    for name in subject.hosts:
        subject.world.pause(name)  # so that their next attempts are due together
    await asyncio.sleep(2)
    for name in subject.hosts:
        subject.world.resume(name)
    await asyncio.sleep(0.5)  # a consumer's entries would drain this short backlog before the leader's next timer
    await modest_letter_comes_early(subject, 800)


# -- the way to another node ----------------------------------------------------------------------------------------------


async def beside_a_flood(modest_work, subject):
    """Publishers keep the outbox from n1 to n3 full.  `modest_work` must get a message to the queue `dead` on n3."""

    async def flood():
        channel = await subject.channel("n1")
        while True:
            await channel.publish(bytes(MARK_BYTES), routing_key="void")

    await subject.start()
    await subject.elect("n2")
    await fill(subject, "void", 0, arguments={"x-max-length": 0})
    await fill(subject, "dead", 0)
    subject.world.network.slow("n1", "n3", 0.02)
    tasks = [asyncio.create_task(flood()) for _ in range(6)]
    await asyncio.sleep(0.1)
    assert subject.member("n1").forwarder.outboxes[3].wait_for_room()
    tasks.append(asyncio.create_task(modest_work(subject)))
    await asyncio.sleep(0.6)
    arrived = await (await subject.channel("n3")).get("dead")
    assert not await cancel(tasks)
    assert arrived, "a message waits for the end of a flood"


async def publish_one(subject):
    await (await subject.channel("n1")).publish(b"", routing_key="dead")


async def expire_one(subject):
    await fill(subject, "modest", 1, arguments={**TO_DEAD, "x-message-ttl": 50}, home="n1")


async def letters_in_transit(letters, size_bytes, subject):
    """Dead letters for two queues have waited for their node, and then share the way to it."""
    await subject.start()
    for target in "greedy", "modest":
        await fill(subject, target, 0)
    await subject.stop("n3")
    for target, count in ("greedy", letters), ("modest", 1):
        arguments = {**TO_DEAD, "x-dead-letter-routing-key": target, "x-max-length": 0}
        await fill(subject, f"to {target}", count, size_bytes, arguments, home="n1")
    sent = []
    after(subject.member("n1").transit, "_send_to_target", lambda entry, target: sent.append(target.name))
    await subject.start("n3")
    await wait_until("the modest letter", lambda: "modest" in sent, 5)
    assert sent.index("modest") < letters, "a dead letter waits for the backlog of another target"


async def expiry_beside_slow_letters(subject):
    """One queue's letters wait for a node that stands still.  Those of another queue go on, at a limited rate."""
    await subject.start()
    await subject.elect("n2")
    await fill(subject, "far", 0)
    await fill(subject, "dead", 0, home="n1")
    await fill(
        subject, "greedy", 6, MARK_BYTES, {**TO_DEAD, "x-dead-letter-routing-key": "far", "x-message-ttl": 500}, "n1"
    )
    await fill(subject, "modest", 100, arguments={**TO_DEAD, "x-message-ttl": 1000}, home="n1")
    subject.world.pause("n3")
    await asyncio.sleep(1.4)
    assert 0 < await subject.count("dead") < 100
    await asyncio.sleep(2)
    assert await subject.count("dead") == 100


SHARED = {
    "a channel's prefetch": Scenario(One, a_channels_prefetch),
    "a channel's prefetch, beside a stuck consumer": Scenario(One, beside_a_stuck_consumer),
    "a connection's output": Scenario(One, a_connections_output),
    "a queue's messages": Scenario(One, a_queues_messages),
    "the work of expiry": Scenario(One, the_work_of_expiry),
    "the work of held dead letters": Scenario(One, the_work_of_held_letters),
    "three nodes: a channel's prefetch": Scenario(Three, a_channels_prefetch),
    "three nodes: a connection's output": Scenario(Three, a_connections_output),
    "three nodes: a queue's messages": Scenario(Three, a_queues_messages),
    "three nodes: an outbox, for a publisher": Scenario(Three, partial(beside_a_flood, publish_one)),
    "three nodes: an outbox, for a dead letter": Scenario(Three, partial(beside_a_flood, expire_one)),
    "three nodes: an outbox, for two targets": Scenario(Three, partial(letters_in_transit, 20, 200_000)),
    "three nodes: the work of letters in transit": Scenario(Three, partial(letters_in_transit, 300, 0)),
    "three nodes: expiry beside slow letters": Scenario(Three, expiry_beside_slow_letters),
    "three nodes: the work of held dead letters": Scenario(Three, the_work_of_held_letters),
    "priorities, and a single active consumer": Exempt("the client has asked that some go first"),
    "memory, the disk, and the backlog of a cluster": Exempt("as in RabbitMQ, an alarm blocks every publisher"),
    "a queue's length, and the limits of connections and queues": Exempt(
        "who exceeds one is refused, and does not wait"
    ),
}

FIXED_ORDER = Change(wake_in_turn, "len(consumers) > 1", "False")
PLANTED_BUGS = [
    ("a channel's prefetch", FIXED_ORDER),
    ("a channel's prefetch", Change(requeue_in_turn, "channel_prefetch.unacked >= channel_prefetch.limit", "False")),
    ("a connection's output", FIXED_ORDER),
    ("three nodes: a channel's prefetch", Change(ChannelStandIn.wake, "wake_in_turn(stalled)", "wake(stalled)")),
    ("three nodes: an outbox, for two targets", Change(transit._has_room, "unanswered_bytes < OWN_BYTES", "False")),
    ("three nodes: the work of held dead letters", Change(Member.let_time_pass, "ROTATE if rotates else DOWN", "0")),
]
