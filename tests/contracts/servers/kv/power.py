"""The procedures of the key-value store that move, copy or delete data."""

import asyncio
from contextlib import suppress

from chaos.kv.simulated_cluster import BUCKET
from tests.contracts.cases import Procedure
from tests.contracts.servers.kv.subjects import QUICK, Joining, OneNode, ThreeNodes, TwoNodes
from tests.contracts.subject import Refused

FIRST = "data/bitcask/00000001"


class SmallFiles(OneNode):
    """Three items fill a file."""

    options = "--file-size 1kb --request-timeout 0.1"
    item_bytes = 300


class SmallCluster(ThreeNodes):
    options = QUICK


class Leaving(TwoNodes):
    async def start(self, *names):
        with suppress(Refused):  # n2 ends if it has left
            await super().start(*names)


class Properties(OneNode):
    """An item is a property of a bucket, so it is in node.state."""

    async def write(self, items):
        changes = {str(number): item.decode() for number, item in items.items()}
        await self.on("n1", lambda node: node.set_properties(BUCKET, changes, 3))

    async def delete(self, numbers):
        await self.on("n1", lambda node: node.set_properties(BUCKET, dict.fromkeys(map(str, numbers)), 3))

    async def read(self):
        return [value.encode() for value in self.node().view.catalog.own(BUCKET).values()]


async def nothing(subject):
    pass


async def fill_files(subject, numbers):
    """Store the items one by one.  A full data file ends only after an fsync, so a pipeline would all go into one."""
    for number in numbers:
        await subject.put([number])


async def write(subject):
    await fill_files(subject, range(7))


async def change_properties_and_stop(subject):
    await subject.put([1, 2])
    await subject.remove([1])
    await subject.stop()


# The merge


async def leave_one_item_in_each_file(subject):
    await fill_files(subject, range(9))
    await subject.remove([1, 2, 4, 5, 7, 8])


async def until_merged(subject):
    await subject.until(lambda: subject.node().counts["files_merged"] >= 2)
    await asyncio.sleep(1.1)  # the next inventory replaces the markers


async def fill_the_disk_behind_a_live_file(subject):
    """The key 0 is in the oldest file, and the record that drops it is in a file that is mostly dead."""
    await fill_files(subject, range(9))
    await subject.remove([0])
    await subject.until(lambda: not subject.node().replica.tombstones)
    await fill_files(subject, range(9, 13))
    await subject.remove([9, 10])
    disk = subject.world.host("n1").disk
    disk.options.capacity = disk.used()
    await subject.remove([3])


async def until_writable(subject):
    await subject.until(lambda: not subject.node().store.write_error)


# Recovery


async def kill_in_a_write(subject):
    await subject.put(range(5))
    await subject.remove([0])
    subject.world.kill("n1")
    disk = subject.world.host("n1").disk
    disk.open("data/bitcask/00000002.data", "a").append(b"k1 and half a record")
    disk.unlink(f"{FIRST}.hint")
    disk.open("data/bitcask/fsync-failed", "a").close()


async def start_and_write(subject):
    await subject.start()
    await subject.put([100])


async def lose_a_delete(subject):
    """n1 loses the end of its log, in which a key was deleted and its tombstone removed."""
    await subject.put(range(3))
    await asyncio.sleep(0.1)
    disk = subject.world.host("n1").disk
    size = disk.size(f"{FIRST}.data")
    await subject.remove([0])
    await until_reaped(subject)
    await subject.stop("n1")
    (file := disk.open(f"{FIRST}.data", "a")).truncate(size)
    file.fsync_now()


# Between nodes


def start(name):
    """Return the procedure that starts a node, and ends when the cluster has settled and has synced its files."""

    async def run(subject):
        await subject.start(name)
        await subject.until(subject.is_settled)
        await asyncio.sleep(1.1)

    return run


async def write_hints(subject):
    subject.world.kill("n2")
    await subject.until(lambda: subject.node().peers.down)
    await write(subject)
    assert subject.node().hints.held.count()


async def leave(subject):
    await subject.on("n2", lambda node: node.changes.leave())
    await subject.until(lambda: not subject.runs("n2"))


async def delete_without_n3(subject):
    await subject.put(range(2))
    await subject.stop("n3")
    await subject.remove([0])


async def until_reaped(subject):
    await subject.until(lambda: all(node.counts["tombstones_reaped"] for node in subject.nodes()))


async def repair_and_reap(subject):
    await subject.start("n3")
    await until_reaped(subject)
    await asyncio.sleep(1.1)


POWER = {
    "next file and hint file": Procedure(SmallFiles, nothing, write),
    "merge": Procedure(SmallFiles, leave_one_item_in_each_file, until_merged),
    "merge on a full disk": Procedure(SmallFiles, fill_the_disk_behind_a_live_file, until_writable),
    "node.state": Procedure(Properties, nothing, change_properties_and_stop),
    "recovery": Procedure(SmallFiles, kill_in_a_write, start_and_write),
    "recovery with withheld copies": Procedure(SmallCluster, lose_a_delete, start("n1")),
    "hinted handoff": Procedure(TwoNodes, write_hints, start("n2")),
    "join": Procedure(Joining, write, start("n2")),
    "leave": Procedure(Leaving, write, leave),
    "anti-entropy and reaping tombstones": Procedure(SmallCluster, delete_without_n3, repair_and_reap),
}
