"""The procedures of minikafka that move, copy or delete data."""

import asyncio
from contextlib import suppress

from minikafka.client import admin
from minikafka.log.full_disk import FULL_FOR_MS
from minikafka.log.validation import Origin
from minikafka.records.batch import build_batch
from minikafka.records.marker import ABORT, Marker, build_marker
from minikafka.records.record import Record
from tests.contracts.cases import Procedure
from tests.contracts.servers.kafka.full_disk import Reserving
from tests.contracts.servers.kafka.subject import TOPIC, OneNode, pairs
from tests.contracts.subject import Refused

LOG = f"data/{TOPIC}-0"
ABORTED = Marker(ABORT, 0)


class Rolling(OneNode):
    """Each write begins a segment, and retention comes soon."""

    settings = "log.retention.check.interval.ms=200 log.cleaner.backoff.ms=200"
    topic_settings = "segment.ms=1 file.delete.delay.ms=100"

    async def write(self, items):
        await asyncio.sleep(0.002)
        await super().write(items)


class Compacting(Rolling):
    """An item is deleted by a tombstone."""

    deletes_are_durable = True
    topic_settings = f"{Rolling.topic_settings} cleanup.policy=compact delete.retention.ms=0"

    async def delete(self, numbers):
        await self.append([Record(b"%d" % number, None) for number in numbers])

    async def read(self):
        async with self.client() as client:
            return filter(None, {record.key: record.value for record in await self.records(client)}.values())


class DeletingTopics(OneNode):
    """All items are deleted with their topic."""

    deletes_are_durable = True
    topic_settings = "file.delete.delay.ms=0"

    async def delete(self, numbers):
        async with self.client() as client:
            await admin.delete_topic(client, TOPIC)


class DeletingCompactedTopics(DeletingTopics, Rolling):
    """No item is compacted in the new topic, so an offset of the cleaner can only be the old topic's."""

    topic_settings = f"{Rolling.topic_settings} cleanup.policy=compact"

    async def create(self, client):
        await super().create(client)
        self.topic_settings = Rolling.topic_settings

    async def read(self):
        items = await super().read()
        assert self.item(2) not in items or not self.replica().log.first_dirty_offset
        return items


class Salvaging(Rolling):
    settings = "mini.accept.damaged.logs=*"


class TwoNodes(Rolling):
    """The first node is the only controller, and the second one leads first.  Their logs must end in the same batches."""

    hosts = ("n1", "n2")
    retry_timeout_s = 3.0
    settings = "controller.quorum.voters=1@n1:9093"

    def settings_of(self, name):
        alone = {"process.roles": "broker", "listeners": "PLAINTEXT://:9092", "controller.listener.names": "CONTROLLER"}
        return super().settings_of(name) | (alone if name == "n2" else {})

    async def create(self, client):
        await admin.create_topic(client, TOPIC, assignments=[[2, 1]], configs=pairs(self.topic_settings))

    async def read(self):
        await self.until(lambda: all(self.replica(name).all_in_sync for name in self.hosts))
        assert self.stored("n1").endswith(self.stored("n2")) or self.stored("n2").endswith(self.stored("n1"))
        return await super().read()


class FollowingFromOne(TwoNodes):
    """The second node must have all that the first one has written after its election."""

    async def read(self):
        items = await super().read()
        assert self.replica("n2").log.log_start_offset <= 1
        return items


async def one_segment(subject):
    await subject.put([0])


async def three_segments(subject):
    for number in range(3):
        await subject.put([number])


async def roll(subject):
    await subject.put([1])


async def delete_records(subject):
    await subject.remove([0, 1])
    await subject.until(lambda: not any(name.startswith(f"{1:020}") for name in subject.disk.listdir(LOG)))


async def an_item_and_its_tombstone(subject):
    await subject.put([0, 1])
    await subject.remove([0])


async def compact(subject):
    await subject.put([2])
    await subject.until(lambda: subject.replica().log.first_dirty_offset)


async def kill_during_a_swap(subject):
    subject.disk.strike_before(1, lambda: subject.world.kill("n1"), ".index.deleted")
    await an_item_and_its_tombstone(subject)
    await subject.until(lambda: not subject.runs("n1"))


async def kill_during_an_append(subject):
    await subject.put([0])
    await subject.put([1])
    log = subject.replica().log
    abort_a_transaction(log, log.active.first_timestamp)
    subject.world.kill("n1")
    corrupt(subject, f"{1:020}.log", lambda content: content + content[:70])


async def checkpoint_a_later_start(subject):
    await subject.put([0, 1])
    await OneNode.delete(subject, [0])
    subject.owed.discard(subject.item(0))
    await subject.servers["n1"].folders.checkpoint_recovery_points()


async def delete_and_create_the_topic(subject):
    await subject.remove([0, 1])
    await subject.put([2])
    await subject.until(lambda: not any(name.endswith("-delete") for name in subject.disk.listdir("data")))


async def checkpoint_a_compaction(subject):
    await subject.put([0])
    await subject.put([1])
    await subject.until(lambda: subject.servers["n1"].folders.folders[0].cleaned)
    await subject.servers["n1"].folders.checkpoint_cleaner()


async def create_the_topic_again_and_roll(subject):
    await subject.remove([0, 1])
    for number in (2, 3, 4):
        await subject.put([number])


async def take_metadata_snapshots(subject):
    quorum = subject.servers["n1"].quorum
    journal = quorum.host.store.journal
    quorum.driver.snapshot_due, journal.segment_bytes = lambda: True, 1
    await subject.put([0])
    await subject.until(lambda: journal.start)


async def stop_and_corrupt_the_folder(subject):
    """The start must give the folder a new identity, salvage the first segment, and rebuild its index."""
    await subject.put([0])
    await subject.put([1])
    await subject.stop()
    subject.disk.unlink("data/meta.properties")
    subject.disk.fsync_dir("data")
    corrupt(subject, f"{0:020}.log", lambda content: content[:-1])
    subject.owed.discard(subject.item(0))


async def diverge(subject):
    """Leave the second node with two aborted transactions that the first one, which now leads, has never got."""
    await subject.put([0])
    subject.world.network.cut("n2", "n1")
    log = subject.replica("n2").log
    for later_ms in (0, 10):  # the first joins the segment of the item, and the second begins a new one
        abort_a_transaction(log, log.active.first_timestamp + later_ms)
    await log.flush()
    await subject.until(lambda: subject.replica("n1").leading)


async def truncate(subject):
    subject.world.network.heal()
    await subject.until(lambda: subject.replica("n2").log.log_end_offset == 1)


async def diverge_below_the_start(subject):
    """Leave the second node with a start offset above the end of the first one's log, as an unclean election can."""
    await diverge(subject)
    log = subject.replica("n2").log
    log.high_watermark = 3
    log.advance_log_start(3)
    subject.owed.discard(subject.item(0))
    await subject.servers["n2"].folders.checkpoint_recovery_points()
    for number in (1, 2, 3):
        await subject.put([number])


async def fall_behind_the_start(subject):
    await subject.put([0])
    await subject.put([1])
    subject.world.network.cut("n2", "n1")
    await subject.until(lambda: subject.replica("n1").leading)
    await subject.put([2, 3])
    await subject.remove([0, 1, 2])  # the leader's log now starts inside a batch


async def start_over(subject):
    subject.world.network.heal()
    await subject.until(lambda: subject.replica("n2").log.log_end_offset == 4)


async def stop_and_corrupt_a_follower(subject):
    await subject.put([0])
    await subject.stop("n2")
    corrupt(subject, f"{0:020}.log", lambda content: content[:-1], "n2")


async def copy_again(subject):
    await subject.start("n2")
    await subject.until(lambda: subject.replica("n2").log.log_end_offset == 1)


async def fill_the_disk(subject):
    await subject.put([0, 1])
    subject.disk.options.capacity = subject.disk.used() + 100


async def make_room(subject):
    with suppress(Refused):
        await subject.put([2])
    await subject.remove([0, 1])
    await subject.until(lambda: not subject.replica().log.size)
    subject.disk.options.capacity = None
    subject.servers["n1"].folders.folders[0].full_ms -= FULL_FOR_MS
    await subject.until(lambda: not subject.disk.exists("data/.full"))


def abort_a_transaction(log, now_ms):
    header = {"producer_id": 7, "producer_epoch": 0, "timestamp_ms": now_ms}
    for batch in (build_batch([Record(b"", b"")], transactional=True, **header), build_marker(ABORTED, **header)):
        log.append_as_leader(batch, 0, now_ms, Origin.COORDINATOR)


def corrupt(subject, name, change, host="n1"):
    disk = subject.world.host(host).disk
    disk.restore({f"{LOG}/{name}": change(disk.read(f"{LOG}/{name}"))})


async def nothing(subject):
    pass


async def start(subject):
    await subject.start()


async def stop(subject):
    await subject.stop()


POWER = {
    "roll": Procedure(Rolling, one_segment, roll),
    "DeleteRecords and retention": Procedure(Rolling, three_segments, delete_records),
    "compaction": Procedure(Compacting, an_item_and_its_tombstone, compact),
    "truncation": Procedure(TwoNodes, diverge, truncate),
    "a follower starts over": Procedure(TwoNodes, fall_behind_the_start, start_over),
    "a follower starts over below its start": Procedure(FollowingFromOne, diverge_below_the_start, start_over),
    "a damaged log is copied again": Procedure(TwoNodes, stop_and_corrupt_a_follower, copy_again),
    "a full disk": Procedure(Reserving, fill_the_disk, make_room),
    "a topic is deleted and created": Procedure(DeletingTopics, checkpoint_a_later_start, delete_and_create_the_topic),
    "a compacted topic is deleted and created": Procedure(
        DeletingCompactedTopics, checkpoint_a_compaction, create_the_topic_again_and_roll
    ),
    "metadata snapshots": Procedure(OneNode, nothing, take_metadata_snapshots),
    "checkpoints and the stop": Procedure(OneNode, one_segment, stop),
    "a start after a torn append": Procedure(Rolling, kill_during_an_append, start),
    "a start during a swap": Procedure(Compacting, kill_during_a_swap, start),
    "a start that accepts damage": Procedure(Salvaging, stop_and_corrupt_the_folder, start),
}
IN_NO_PROCEDURE = {
    "minikafka/groups/joining.py: restore_old_id": "It renames a member of a group, and no file.",
    "minikafka/groups/joining.py: take_over": "It renames a member of a group, and no file.",
    "minikafka/log/closed_metadata.py: check_end": "It removes one file, and only where no cluster and no item exists yet.",
    "minikafka/log/removing.py: delete_stray": "It renames a folder that no start opens, under either of its names.",
}
