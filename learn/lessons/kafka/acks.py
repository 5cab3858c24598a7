"""`mini learn acks`: which records are lost with their leader, for each setting of acks and min.insync.replicas."""

import asyncio
from collections.abc import Iterator
from statistics import median
from typing import NamedTuple

from chaos.kafka.simulated_cluster import SimulatedCluster
from minikafka.client import admin
from minikafka.client.producer import Producer, ProducerSettings
from simulation.world import World

from ..picture import Bars, Part, Strips, Tone
from .small_cluster import LATENCY_S, client_of, read_all, run, start

LEADER = 1
FOLLOWERS = (2, 3)
ALL = -1
CUT_S = 1
DEATH_S = 3
END_S = 4
EVERY_S = 0.125
LAG_MS = 800
SLOW_S = 0.1
SETTINGS = {"replica.lag.time.max.ms": LAG_MS, "unclean.leader.election.enable": "true"}
CHOICES = {"acks=0": (0, 1), "acks=1": (1, 1), "acks=all, min.insync=1": (ALL, 1), "acks=all, min.insync=2": (ALL, 2)}
TOPICS = {f"topic-{number}": label for number, label in enumerate(CHOICES)}
LEGEND: dict[str, tuple[Tone, str]] = {
    "-": ("none", ""),
    "c": ("grey", "isolated"),
    "x": ("purple", "dead"),
    "o": ("green", "kept"),
    "s": ("sky", "kept, but slow"),
    "L": ("red", "lost"),
}

OPENING = f"""\
Four producers send a record every {EVERY_S * 1000:g} ms, each to a topic of its own.  Every
topic has three replicas and the same leader.  A fourth node is the controller.

  at {CUT_S} s   The followers can no longer reach the leader.  About a second later
           the leader drops them from the in-sync replicas, and is alone.
  at {DEATH_S} s   The leader's machine dies for good.  A follower is elected, even if
           it was out of sync (unclean.leader.election.enable is on).

The first row is the leader.  Each other row is one producer, and each letter
is a record, in the order of sending.
The producers try again after errors.  In the end, a consumer reads the topics."""
CLOSING = """\
acks=0 does not even notice that the leader is dead.  acks=1 loses what only the
leader had.  So does acks=all, once the leader is the only replica in sync.
With min.insync.replicas=2 that leader refuses the records instead.  The
producer must wait for the next leader, but it loses nothing."""


class Sent(NamedTuple):
    """A record that its producer counts as sent, and how long that took."""

    value: bytes
    waited_s: float

    @property
    def letter(self) -> str:
        """The letter of this record in the picture, unless it is lost."""
        return "s" if self.waited_s > SLOW_S else "o"


async def produce(cluster: SimulatedCluster, topic: str, acks: int) -> list[Sent]:
    """Send records at a steady rate, and wait until the producer counts all of them as sent."""
    world = cluster.world
    # The producers take turns, so that no record waits behind the followers' fetch of another topic.
    await asyncio.sleep(0.01 * list(TOPICS).index(topic))
    settings = ProducerSettings(acks=acks, idempotent=False, linger_ms=0, request_timeout_ms=2000)

    async def send(number: int) -> Sent:
        await asyncio.sleep((number + 0.5) * EVERY_S)
        value = str(number).encode()
        began = world.loop.time()
        await (await producer.send(topic, value))
        return Sent(value, world.loop.time() - began)

    async with client_of(cluster, topic) as client, Producer(client, world.host("client").clock, settings) as producer:
        return await asyncio.gather(*map(send, range(round(END_S / EVERY_S))))


async def fail(cluster: SimulatedCluster) -> None:
    """Isolate the leader from its followers, and later cut its power."""
    await asyncio.sleep(CUT_S)
    cluster.world.network.partition([cluster.host_name(LEADER)], map(cluster.host_name, FOLLOWERS))
    await asyncio.sleep(DEATH_S - CUT_S)
    cluster.power_loss(LEADER)


async def play(world: World) -> list[Part]:
    """Let all producers meet the same failure, and compare what they have sent with what is left."""
    cluster = await start(world, 4, SETTINGS)
    async with client_of(cluster) as client:
        for topic, label in TOPICS.items():
            configs = {"min.insync.replicas": str(CHOICES[label][1])}
            await admin.create_topic(client, topic, assignments=[(LEADER, *FOLLOWERS)], configs=configs)
    await asyncio.sleep(1)  # the followers begin to fetch
    failing = asyncio.create_task(fail(cluster))
    results = await asyncio.gather(*(produce(cluster, topic, CHOICES[label][0]) for topic, label in TOPICS.items()))
    await failing

    # Mark each record by what has become of it.
    phases = "-" * round(CUT_S / EVERY_S) + "c" * round((DEATH_S - CUT_S) / EVERY_S)
    rows = {}
    waits = {}
    async with client_of(cluster) as client:
        for (topic, label), sent in zip(TOPICS.items(), results, strict=True):
            left = {record.value for record in await read_all(client, topic)}
            rows[label] = "".join(one.letter if one.value in left else "L" for one in sent)
            waits[label] = 1000 * median(one.waited_s for one in sent[: round(CUT_S / EVERY_S)])
    return [
        Strips(
            "What has become of each record that counted as sent",
            {"the first leader": phases.ljust(round(END_S / EVERY_S), "x"), **rows},
            LEGEND,
            axis=[f"{second} s" for second in range(END_S + 1)],
            notes={label: f"{letters.count('L')} lost" for label, letters in rows.items()},
        ),
        f"Safety costs time even while all is well.  A round trip takes {2 * LATENCY_S * 1000:g} ms here.",
        Bars("The wait for one record before the failure", waits, "{:.0f} ms"),
    ]


def lesson() -> Iterator[Part]:
    """Show what each setting loses, and what it costs."""
    yield OPENING
    yield from run(play)
    yield CLOSING
