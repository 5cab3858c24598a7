"""`mini learn cap`: one and the same split of the network, applied to all four stores.  stores.py has their clients."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from kvstore.network import peers
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World

from ..picture import Part, Strips, Tone
from .stores import FAILURES, Dynamo, Kafka, Rabbit, Redis, Store, Versions

SIDES = ("minority", "majority")
WHOLE_S = 3
SPLIT_S = 10
HEALING_S = 14
TIMEOUT_S = 0.24  # a write and a read of each client fit into one second

OPENING = f"""\
Each store keeps three copies of a collection.  After {WHOLE_S} s the network splits.
The minority has one copy, which is the master or leader if there is one.
The majority has the other two.  Each side has a client that reaches only it.
Dynamo has five nodes, so each side also has one without a copy.  In a sloppy
quorum that node may stand in for a missing one, and in a strict quorum not.

Once a second, each client adds a value and then reads the collection.  After
{SPLIT_S} s of the split, they stop.  The network heals, and we look at what is left.

A row is one client, and a letter is one second.  The split begins at the gap.
A client waits only {TIMEOUT_S} s for a reply."""
CLOSING = f"""\
No store gives both sides writes and fresh reads.  Redis and Kafka with acks=1
take writes on both sides, and then lose those of the minority.  A sloppy quorum
takes them too, but it keeps both versions, for the application to merge.
Its first writes time out, because a node waits {peers.SLOW_AFTER_S} s for a silent owner before
it asks a stand-in.  Later it knows who is silent, and does not wait.

The others lose nothing, because the minority gets no acknowledgement.  Even so,
a Kafka leader that is cut off goes on answering reads from its old log."""

FAILED = f"an error, or no reply in {TIMEOUT_S} s"
WRITES: dict[str, tuple[Tone, str]] = {
    "+": ("green", "acknowledged and kept"),
    "L": ("red", "acknowledged and lost"),
    "-": ("grey", FAILED),
}
FOOTNOTE: dict[str, tuple[Tone, str]] = {
    "*": ("none", f"at first it waits {peers.SLOW_AFTER_S} s for the silent owners, and the client gives up")
}
READS: dict[str, tuple[Tone, str]] = {
    "+": ("green", "fresh"),
    "s": ("orange", "stale: it lacks an acknowledged write"),
    "-": ("grey", FAILED),
}


@dataclass
class History:
    """What the clients of one store have seen.  `writes` has each acknowledged value, and None for a failure."""

    writes: dict[str, list[bytes | None]] = field(default_factory=lambda: {side: [] for side in SIDES})
    reads: dict[str, str] = field(default_factory=lambda: dict.fromkeys(SIDES, ""))
    at_the_end: Versions = field(default_factory=list)

    def acknowledged(self) -> set[bytes]:
        return {value for values in self.writes.values() for value in values if value}

    def fate_of_writes(self, side: str) -> str:
        """Return a letter of WRITES for each write of one side."""
        kept = set().union(*self.at_the_end)
        letters = ""
        for value in self.writes[side]:
            if value is None:
                letters += "-"
            elif value in kept:
                letters += "+"
            else:
                letters += "L"
        return letters


async def write_and_read(store: Store, host: str, side: str, history: History) -> None:
    """Add one value, read the collection, and note both results."""
    value = f"{side}-{len(history.writes[side])}".encode()
    written = None
    letter = "-"
    with suppress(*FAILURES):
        await asyncio.wait_for(store.write(host, value), TIMEOUT_S)
        written = value
    history.writes[side].append(written)
    with suppress(*FAILURES):
        versions = await asyncio.wait_for(store.read(host), TIMEOUT_S)
        letter = "+" if history.acknowledged() <= set().union(*versions) else "s"
    history.reads[side] += letter


async def split(world: World, store: Store, history: History) -> None:
    """Let the two clients take turns before and during the split.  Then heal it, and read once more."""
    hosts = dict(zip(SIDES, await store.start(world), strict=True))
    for second in range(WHOLE_S + SPLIT_S):
        if second == WHOLE_S:
            world.network.partition(*([*hosts[side], side] for side in SIDES))  # a client's host is named as its side
        for side in SIDES:
            await asyncio.gather(
                world.spawn(side, write_and_read(store, hosts[side][0], side, history)), asyncio.sleep(0.5)
            )
    world.network.heal()
    await asyncio.sleep(HEALING_S)
    history.at_the_end = await store.read(hosts["minority"][0])


def lesson() -> Iterator[Part]:
    """Split each store in a world of its own, and draw its writes and its reads."""
    yield OPENING
    stores: dict[str, Store] = {
        "Redis with Sentinel": Redis(),
        "Kafka, acks=1": Kafka(acks=1),
        "Dynamo, sloppy quorum": Dynamo("R", "W"),
        "Dynamo, strict quorum": Dynamo("PR", "PW"),
        "RabbitMQ, quorum queue": Rabbit(),
        "Kafka, acks=all": Kafka(acks=-1),
    }
    writes = {}
    reads = {}
    notes = {}
    for name, store in stores.items():
        history = History()
        world = World(1, network=NetworkOptions(split=0.0), disk=DiskOptions(fsync_s=(0.001, 0.001), stall=0.0))
        world.run(partial(split, store=store, history=history))
        for side in SIDES:
            label = f"{name}: {side}"
            writes[label], reads[label] = with_gap(history.fate_of_writes(side)), with_gap(history.reads[side])
            if lost := writes[label].count("L"):
                notes[label] = f"{lost} lost"
            elif len(history.at_the_end) > 1:
                notes[label] = f"in one of {len(history.at_the_end)} siblings"
                if "-" in writes[label]:  # the picture must say why a sloppy quorum has failed
                    notes[label] += " *"
    yield Strips("Writes, and what is left of them after the healing", writes, WRITES | FOOTNOTE, notes=notes)
    yield Strips("Reads", reads, READS)
    yield CLOSING


def with_gap(letters: str) -> str:
    """Return a row with a blank where the split begins."""
    return f"{letters[:WHOLE_S]} {letters[WHOLE_S:]}"
