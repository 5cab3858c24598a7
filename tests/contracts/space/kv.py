"""The space of kvstore."""

import asyncio
from functools import cache

from chaos.kv.simulated_cluster import BUCKET
from chaos.planted import Change
from kvstore.keys import partition_of
from kvstore.stats import figures_of
from kvstore.storage import merge
from serving.shrinking import shrink
from tests.contracts.cases import Exempt
from tests.contracts.servers.kv.subjects import OneNode
from tests.contracts.space.cases import Backlog, Shrinking

FILE_BYTES, MERGE_S, REAP_S = 20_000, 1.0, 2.0


class SmallFiles(OneNode):
    item_bytes = 20
    options = f"--file-size {FILE_BYTES} --request-timeout 0.3"


class OneCommandAtATime(SmallFiles):
    """Overlapping commands grow the tables of asyncio's tasks to a fixed size, which would blur the memory of few keys."""

    options = f"{SmallFiles.options} --sync everysec"


class LargeItems(SmallFiles):
    item_bytes = 2000


async def dead_bytes(subject):
    figures = figures_of(subject.node())
    return figures["disk_bytes"] - figures["live_bytes"]


async def overwrite(subject):
    figures = []
    for _ in range(20):
        await subject.put(range(10))
        figures.append(await dead_bytes(subject))
        await asyncio.sleep(MERGE_S / 2)
    return max(figures)


@cache
def neighbours():
    """Return items whose keys share 16 partitions, which are then as full as those of a large node."""
    return [number for number in range(60_000) if partition_of(BUCKET + b"%d" % number) < 16]


async def warm_up(subject):
    await subject.put(neighbours()[:100])
    await subject.remove(neighbours()[:100])
    await asyncio.sleep(REAP_S)


BACKLOGS = {
    "overwritten values": Backlog(
        LargeItems, overwrite, dead_bytes, 8 * FILE_BYTES, MERGE_S, 2 * FILE_BYTES, on_disk=True
    )
}
SLOW_PEERS = Exempt("a handoff and a reply hold copies of the values, and no file")
SHRINKING = {
    "deleted keys on the disk": Shrinking(
        LargeItems,
        lambda subject: subject.put(range(300)),
        lambda subject: subject.remove(range(300)),
        REAP_S + MERGE_S,
        on_disk=True,
    ),
    "deleted keys in memory": Shrinking(
        OneCommandAtATime,
        lambda subject: subject.put(neighbours()),
        lambda subject: subject.remove(neighbours()),
        REAP_S + MERGE_S,
        keeps=0.4,  # caches of a fixed size, and the index of the active file
        prepare=warm_up,
    ),
}
PLANTED_BUGS = {
    "BACKLOGS": ("overwritten values", Change(merge.is_due, "max(store.live_bytes,", "max(50 * store.live_bytes,")),
    "SHRINKING": ("deleted keys in memory", Change(shrink, "table.clear()", "pass")),
}
