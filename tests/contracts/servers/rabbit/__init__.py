"""minirabbit's cases for the contracts."""

import asyncio

from chaos.planted import Change
from durable.reserve import ReservingDisk
from minirabbit.broker import Broker
from minirabbit.cluster.consensus import Consensus
from minirabbit.cluster.folder import MemberFile
from minirabbit.connections.fair_share import Share
from minirabbit.store.housekeeping import Housekeeping
from minirabbit.store.message_log import MessageLog
from minirabbit.store.recovery import Recovery
from raft.driver import Driver
from tests.contracts.cases import Folder, Limit, LostDisk, Scenario
from tests.contracts.servers.older_copy import an_older_copy_elects_a_node_that_lags
from tests.contracts.servers.rabbit import cluster, fairness, laptop, lifecycle, power
from tests.contracts.servers.rabbit.subjects import Drained, WithDefinitions, declare
from tests.contracts.subject import Refused


class ShortJournal(WithDefinitions):
    journal_bytes = 1500


class WithoutDiskLimit(Drained):
    """Writes fail, and the consumer is so slow that each acknowledgement is a batch of its own."""

    options = "--disk_free_limit.absolute 0"
    settle_every_s = 0.3


class WithDiskLimit(Drained):
    """The alarm stops publishers before the first segment is full."""

    options = "--disk_free_limit.absolute 5000"
    segment_bytes = 40_000

    async def write(self, items):
        await super().write(items)
        await asyncio.sleep(1)  # the server looks at its disk once a second


class WithUnreadQueue(Drained):
    """Each segment has tiny messages of a queue that nobody reads.  They are as many as the items."""

    options = "--disk_free_limit.absolute 0"
    item_bytes, segment_bytes = 30_000, 500_000

    async def write(self, items):
        async with self.client() as client:
            await declare(client, "unread")
            await self.confirmed(client, "unread", [b"x"] * len(items))
        await super().write(items)


class DeletingTheQueue(WithUnreadQueue):
    async def settle(self, numbers):
        async with self.client() as client:
            await client.call("queue.delete", 0, "items", False, False, False)


class Hoarded(Drained):
    """A consumer takes all messages and acknowledges none, so they cannot be paged out.

    It leaves before a read.  Paging alone must then end the alarm, although all messages are still there.
    """

    options = "--vm_memory_high_watermark.absolute 40000"
    hoarder = None

    async def write(self, items):
        await super().write(items)
        if self.hoarder is None:
            self.hoarder = await self.connect()
            await self.hoarder.call("basic.consume", 0, "items", "", False, False, False, False, {})

    async def read(self):
        await self.hoarder.hang_up()
        await asyncio.sleep(2.5)
        if self.broker.alarms:
            raise Refused("the alarm goes on")
        return await super().read()


FOLDERS = {"messages and definitions": Folder(ShortJournal, says_loss="may have been lost"), **cluster.FOLDERS}
LOST_DISK = {
    "three nodes": LostDisk(lifecycle.Three, lifecycle.Three.is_whole, "waits for all other members"),
    "an older copy": Scenario(lifecycle.Three, an_older_copy_elects_a_node_that_lags),
}
POWER = power.POWER | cluster.POWER
FAIRNESS = fairness.FAIRNESS | cluster.FAIRNESS
FULL_DISK = {
    "writes fail": Limit(WithoutDiskLimit, disk_bytes=20_000),
    "the disk alarm": Limit(WithDiskLimit, disk_bytes=30_000),
    "an unread queue": Limit(WithUnreadQueue, disk_bytes=2_000_000),
    "an unread queue and a deleted one": Limit(DeletingTheQueue, disk_bytes=2_000_000),
    **cluster.FULL_DISK,
}
MEMORY_LIMIT = {"unacknowledged messages": Limit(Hoarded), **cluster.MEMORY_LIMIT}
IN_NO_PROCEDURE = {}
STOPS = lifecycle.STOPS | laptop.STOPS
CLOCKS = lifecycle.CLOCKS | laptop.CLOCKS
NAMES = lifecycle.NAMES
READY = lifecycle.READY

PLANTED_BUGS = {
    "FOLDERS": ("messages and definitions", Change(Recovery._check_identity, "not in (0, self.identity)", "< 0")),
    "LOST_DISK": ("three nodes", Change(MemberFile._open, "may_vote=False", "may_vote=True")),
    "POWER": ("compaction", Change(Housekeeping._copy, "await copy.file.fsync()", "pass")),
    "FAIRNESS": ("one rejection for many", Change(Share.in_pieces, "work <= SHARE and ", "")),
    "FULL_DISK": ("the disk alarm", Change(MessageLog._run_housekeeping, "self._leaves_segment = True", "pass")),
    "FULL_DISK, no copy": ("an unread queue", Change(Housekeeping._copy, "not log.may_copy", "log.refusing")),
    "FULL_DISK, no snapshot": ("three nodes", Change(Consensus._snapshot_due, "not is_due and", "False and")),
    "FULL_DISK, no reserve": ("three nodes on one disk", Change(ReservingDisk._release, "left >= floor", "False")),
    "FULL_DISK, fatal snapshot": (
        "three nodes on one disk",
        Change(Driver._try_to_save, "not is_disk_full(error)", "True"),
    ),
    "MEMORY_LIMIT": ("unacknowledged messages", Change(Broker._page_out_soon, "self.alarms.memory_is_short", "False")),
    **lifecycle.PLANTED_BUGS,
    **laptop.PLANTED_BUGS,
}
