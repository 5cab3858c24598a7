"""The greedy connections and the background jobs of the key-value store.

Much of the work goes through the partitions, some at a time.  To get full partitions with few keys, all keys are in the first
32 or 64 of the 1,024.  These are as full as those of a node with a million keys.
"""

import asyncio
from functools import cache
from itertools import count, islice

from chaos.kv.simulated_cluster import BUCKET
from chaos.redis.wire import ReplyError
from kvstore import encoding
from kvstore.keys import PARTITION_SHIFT, partition_of, position_of
from tests.contracts.cases import Job
from tests.contracts.servers.kv.power import nothing
from tests.contracts.servers.kv.subjects import HTTP, OneNode, TwoNodes

VALUE, TOMBSTONE = (encoding.overwrite(b"", {}, 1, 1, (), value) for value in (b"v", None))
QUIET_S = 0.1  # before an even load, so that the contract sees what the probe alone costs
ON_COMMAND = "--anti-entropy-interval 0 --hint-interval 0"


class Large(OneNode):
    options = "--request-timeout 0.1"
    http = f"n1:{HTTP}"


class SmallFiles(OneNode):
    options = "--file-size 40kb"


class Pair(TwoNodes):
    options = f"--n-val 2 {ON_COMMAND}"


class OneOwner(TwoNodes):
    options = f"--n-val 1 {ON_COMMAND}"


@cache
def keys(partitions=32):
    named = (b"%b%d" % (BUCKET, number) for number in count())
    return list(islice((key for key in named if position_of(key) >> PARTITION_SHIFT < partitions), 50_000))


def holding(number, copy=VALUE, hosts=("n1",), partitions=32):
    """Return the preparation that gives nodes so many keys, without the cost of requests."""

    async def prepare(subject):
        for name in hosts:
            await subject.on(name, lambda node: [node.replica.merge(key, copy) for key in keys(partitions)[:number]])

    return prepare


# Connections


def commands(*each):
    async def run(subject):
        await asyncio.sleep(QUIET_S)
        await subject.all_succeed(each, "n1")

    return run


def requests(target, number=1):
    """Return the job that sends HTTP requests in one write, and reads all responses."""

    async def run(subject):
        await asyncio.sleep(QUIET_S)
        reader, writer = await asyncio.open_connection("n1", HTTP)
        request = f"GET {target} HTTP/1.1\r\nHost: n1\r\n".encode()
        writer.write((request + b"\r\n") * (number - 1) + request + b"Connection: close\r\n\r\n")
        assert (await reader.read()).count(b"HTTP/1.1 200") == number
        writer.close()

    return run


# Background jobs


def overwritten(number, keep_hint_files=True):
    """Return the preparation that makes most of the data files dead, and so a merge due."""

    async def prepare(subject):
        subject.node().store.on_full = None  # all keys come in one turn, and would otherwise go into one file
        await holding(number)(subject)
        await subject.on(
            "n1", lambda node: [node.replica.drop(key, node.replica.digest(key)) for key in keys()[:number]]
        )
        await subject.on("n1", lambda node: node.store.begin_next_file())
        if not keep_hint_files:
            subject.world.host("n1").disk.unlink("data/bitcask/00000001.hint")
            subject.node().store.file_bytes = 1024

    return prepare


async def until_merged(subject):
    await subject.until(lambda: len(subject.node().store.files) <= 2 and subject.node().counts["files_merged"])


async def fill_the_disk(subject):
    """Put 300,000 entries into the keydir.  The merge only counts them, so they need no records."""
    await holding(1)(subject)
    keydir = subject.node().store.keydir
    (entry,) = keydir[partition_of(keys()[0])].values()
    for partition in range(300):
        keydir[partition] |= dict.fromkeys((b"%d" % number for number in range(1000)), entry)
    disk = subject.world.host("n1").disk
    disk.options.capacity = disk.used()


async def look_for_room(subject):
    assert isinstance((await subject.pipeline([(b"SET", b"k", b"v")]))[0], ReplyError)
    await asyncio.sleep(1.1)


async def until_reaped(subject):
    await subject.until(lambda: not subject.node().replica.tombstones)


async def change_n_val(subject):
    await subject.on("n1", lambda node: node.set_properties(BUCKET, {"n_val": 2}, 3))
    await subject.until(lambda: not subject.node().replica.is_regrouping)
    assert sum(tree.key_count for (_, n), tree in subject.node().replica.trees.items() if n == 2) == 40_000


async def differ_in_each_partition(subject):
    await holding(50_000, hosts=("n1", "n2"))(subject)
    await subject.on("n2", lambda node: [node.replica.drop(key, node.replica.digest(key)) for key in keys()[:400]])


def repair(name):
    async def run(subject):
        await asyncio.sleep(QUIET_S)
        assert any((await subject.on(name, lambda node: node.anti_entropy.round())).values())

    return run


async def hand_off(subject):
    await subject.on("n1", lambda node: node.hints.round())
    assert subject.node().counts["hints_delivered"]


FAIRNESS = {
    "pipeline": Job(Large, nothing, commands(*[(b"GET", b"k")] * 10_000)),
    "command with many keys": Job(Large, nothing, commands((b"MGET", *[b"k"] * 12_000))),
    "HTTP pipeline": Job(Large, nothing, requests("/ping", 2000)),
    "listing keys": Job(Large, holding(36_000, partitions=64), requests("/buckets/redis/keys?keys=true")),
    "merge of small files": Job(SmallFiles, overwritten(30_000), until_merged),
    "merge without a hint file": Job(Large, overwritten(15_000, keep_hint_files=False), until_merged),
    "merge on a full disk": Job(Large, fill_the_disk, look_for_room),
    "reaping tombstones": Job(Large, holding(8_000, TOMBSTONE), until_reaped),
    "building trees for a new n_val": Job(Large, holding(40_000), change_n_val),
    "anti-entropy": Job(Pair, differ_in_each_partition, repair("n1")),
    "filling an empty node": Job(Pair, holding(27_000), repair("n2")),
    "hinted handoff": Job(OneOwner, holding(15_000), hand_off),
}
