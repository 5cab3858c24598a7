"""The alarms of kvstore.  It has no gauge for a disk that refuses writes; `/health` shows that."""

from itertools import count

from chaos.kv.simulated_cluster import BUCKET
from chaos.planted import Change
from kvstore.cluster.view import View
from kvstore.keys import partition_of
from kvstore.storage.bitcask import ROOM_BYTES, Bitcask
from tests.contracts.alarms.cases import (
    HEALTH,
    METRICS_PORT,
    Alarm,
    Gauge,
    NeedsTraffic,
    fails,
    fill_disk,
    free_disk,
    heal,
    partitioning,
    starting,
)
from tests.contracts.servers.kv.subjects import QUICK, OneNode, ThreeNodes

OWNERS = 2
ADMIN = f"--admin-bind 0.0.0.0 --admin-port {METRICS_PORT}"


class Scraped(ThreeNodes):
    """Each key has two owners, so the third node can hold a hint."""

    options = f"--n-val {OWNERS} {QUICK} {ADMIN}"

    def owners_of(self, key):
        partition = partition_of(BUCKET + key)
        return self.node().view.preference(partition, OWNERS).owners


class Alone(OneNode):
    options = f"--n-val 1 {ADMIN}"


async def write_item(subject):
    await subject.put([0])


async def write_to_a_full_disk(subject):
    """Write keys until one reaches n1.  In a cluster, a fallback takes it."""
    await fill_disk(subject)
    await subject.pipeline((b"SET", b"%d" % number, subject.item(number)) for number in range(10))


async def write_to_full_disks(subject):
    for name in subject.hosts:
        await fill_disk(subject, name)
    await write_to_a_full_disk(subject)


async def make_room(subject):
    """Give each disk room.  Unlike after `free_disk`, it still says how many bytes are free."""
    for name in subject.hosts:
        disk = subject.world.host(name).disk
        disk.options.capacity = disk.used() + 2 * ROOM_BYTES


async def write_items(subject):
    await subject.put(range(10))


async def write_without_an_owner(subject):
    """Kill n3, and write a key that it owns."""
    keys = (b"%d" % number for number in count())
    key = next(key for key in keys if "n3" in subject.owners_of(key))
    subject.world.kill("n3")
    await subject.until(lambda: all("n3" not in node.view.up for node in subject.nodes()))
    await subject.all_succeed([(b"SET", key, b"x")])


NEEDS_A_WRITE = NeedsTraffic("only a good append shows that such a disk has room", write_items, (HEALTH,))
ALARMS = {
    "a member is killed": Alarm(
        Scraped,
        write_without_an_owner,
        starting("n3"),
        [Gauge("kvstore_members_down"), Gauge("kvstore_hints", hosts=("n1", "n2"))],
    ),
    "a member is isolated": Alarm(
        Scraped,
        partitioning(["n1", "n2"], ["n3"]),
        heal,
        [Gauge("kvstore_members_down"), Gauge("kvstore_members_down", faulty=2, hosts=("n3",))],
    ),
    "the disk of a member is full": Alarm(Scraped, write_to_a_full_disk, free_disk, [fails()], prepare=write_item),
    "the disk of the only node is full": Alarm(Alone, write_to_a_full_disk, make_room, [fails()], prepare=write_item),
    "the disks of all members are full": Alarm(Scraped, write_to_full_disks, make_room, [fails()], prepare=write_item),
    "a full disk does not report its free bytes afterwards": Alarm(
        Alone, write_to_a_full_disk, free_disk, [fails()], prepare=write_item, exception=NEEDS_A_WRITE
    ),
}
OTHER_GAUGES = """
    kvstore_connections kvstore_keys kvstore_tombstones kvstore_disk_bytes kvstore_live_bytes kvstore_ring_version
"""
PLANTED_BUGS = {
    "only a write ends the error of a full disk": (
        "the disk of the only node is full",
        Change(Bitcask.forget_full_disk, "self._appender.error = None", "pass"),
        "after the repair, /health of n1 is 503",
    ),
    "every member counts as up": (
        "a member is isolated",
        Change(View.up, "self.membership.is_up(name)", "True"),
        "under the fault, kvstore_members_down of n1 is 0",
    ),
}
