"""The experiments of RabbitMQ."""

from lab.traffic.experiments import Experiment
from lab.traffic.harness import Harness
from lab.traffic.rabbit import AUTO_ACK, CONFIRMS, Rabbit
from lab.traffic.snapshots import Holder, take_snapshot
from tooling.plurals import count_of

FROZEN_S = 2
DROPS = 2
IN_HAND = 3
NEVER_PACKED = "never packed"


async def queue(harness: Harness) -> list[Holder]:
    """Return the acknowledged orders that a check finds in the queue `archive`."""
    expected = set(harness.flow.ledger.acknowledged)
    orders = None if (await harness.flow.check())["unreadable"] else expected - harness.flow.ledger.lost
    return [Holder(harness.nodes()[0]["name"], "in its queue", orders)]


async def consumer(harness: Harness) -> list[Holder]:
    """Return the orders that the consumers have received, and those that they have processed."""
    return [Holder("consumer", event, harness.flow.ledger.noted(event)) for event in ("received", "processed")]


async def freeze_and_kill(harness: Harness) -> None:
    """Freeze the broker before it is killed.  The kernel goes on taking bytes for it, and nobody will read them."""
    broker = harness.nodes()[0]["name"]
    await harness.do("pause", broker)
    await harness.hold(FROZEN_S, "The broker is frozen, but its connections stay open.")
    await harness.do("kill", broker)


async def drop_the_worker(harness: Harness) -> None:
    """Drop the worker while it holds orders, and count the orders that no later worker gets."""
    async with harness.client(Rabbit) as rabbit:
        for _ in range(DROPS):
            await harness.until(lambda: rabbit.in_hand >= IN_HAND, "the consumer holds some orders")
            harness.log.info(
                "Crashed a consumer of rabbit with %s", count_of(rabbit.in_hand, "orders"), extra={"event": "crashed"}
            )
            rabbit.drop_worker()
        await take_snapshot(harness, "during", consumer)
        # An order that returns to the queue gets its old place.  So it is packed before any order that is sent from now on.
        sent = set(rabbit.ledger.acknowledged)
        next_order = rabbit.ledger.next
        await harness.until(lambda: max(rabbit.packed, default=0) > next_order, "a new consumer has caught up")
        dropped = sent - set(rabbit.packed)
        harness.flow.counts[NEVER_PACKED] = len(dropped)
        rabbit.ledger.note(NEVER_PACKED, *dropped)


EXPERIMENTS = (
    Experiment(
        name="rabbit-confirms",
        title="Freeze the broker, then kill it",
        question="The broker hangs, and is killed.  The orders are persistent, and the queue is durable.  How many are lost?",
        setting=CONFIRMS,
        values=("off", "on"),
        fault=f"The broker is frozen for {FROZEN_S} s, and then killed.",
        play=freeze_and_kill,
        measure="lost",
        unit="orders are lost without an error",
        holders=queue,
        legend="Red orders end up lost: the publisher considers them safe, but they never reach the queue.",
        lesson="Without confirms, the publisher considers an order safe once its socket has it.  The frozen broker never "
        "reads it, and no error says so.  With confirms, the publisher sends an order again until the broker has it on disk.",
        chapter="learn/5-rabbit.md#the-broker-crashes-publisher-confirms",
        seconds=7,
    ),
    Experiment(
        name="rabbit-auto-ack",
        title="Crash the consumer",
        question="A consumer crashes while it processes some orders.  How many are never processed?",
        setting=AUTO_ACK,
        values=("on", "off"),
        fault=f"The consumer is disconnected {DROPS} times, each time with unfinished orders.",
        play=drop_the_worker,
        measure=NEVER_PACKED,
        unit="orders are never processed",
        also=("redelivered", "orders are redelivered"),
        holders=consumer,
        legend="Red orders are never processed: the consumer crashed with them.  The newest ones still wait their turn.",
        lesson="With automatic acks, the broker forgets an order as soon as it has sent it, and no prefetch limits how many "
        "the consumer holds.  With manual acks, it keeps the order until the ack, and redelivers it if none comes.",
        chapter="learn/5-rabbit.md#a-consumer-dies",
        seconds=8,
    ),
)
