"""Files that are corrupted while a broker is stopped: it never serves less in silence, and never leads with a short log."""

import asyncio

import pytest

from minikafka.cluster.directory_reports import DirectoryReports
from minikafka.log.checkpoints import write_partition_metadata
from minikafka.log.validation import Origin
from minikafka.records.batch import build_batch, read_records, walk
from minikafka.records.marker import ABORT, Marker, build_marker
from minikafka.records.record import Record
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.topics import DeleteTopicsRequest, ElectLeadersRequest
from simulation.disk import SimulatedDisk
from tests.golden.stories.fetch import fetch
from tests.minikafka.log.rig import overwrite
from tests.minikafka.rig import registered, restart
from tests.minikafka.simulated_nodes import Nodes, in_world
from tests.waiting import eventually

FOLDER = "data/orders-0"
ALL = list(range(9))


def segment(base_offset: int, suffix: str = ".log") -> str:
    return f"{FOLDER}/{base_offset:020d}{suffix}"


def files(disk: SimulatedDisk, folder: str = FOLDER) -> dict[str, bytes]:
    return {name: disk.read(f"{folder}/{name}") for name in disk.listdir(folder)} if disk.exists(folder) else {}


def put(disk: SimulatedDisk, contents: dict[str, bytes]) -> None:
    """Replace the files of the partition."""
    disk.mkdir(FOLDER)
    for name in disk.listdir(FOLDER):
        disk.unlink(f"{FOLDER}/{name}")
    for name, content in contents.items():
        overwrite(disk, f"{FOLDER}/{name}", content)


def flip(disk: SimulatedDisk, path: str, position: int, bit: int = 1) -> None:
    content = bytearray(disk.read(path))
    content[position] ^= bit
    overwrite(disk, path, content)


async def write(nodes: Nodes, numbers: range, leader: int = 1) -> None:
    """Produce a batch of 69 bytes for each number.  New segments begin at the offsets 3 and 6."""
    client = await nodes.connect(leader)
    for number in numbers:
        if number in (3, 6):
            nodes.node[leader].broker.partition_named("orders", 0).log.roll(1)
        assert (await client.produce("orders", b"%d" % number)).error_code == 0


async def served(nodes: Nodes, id: int = 1) -> list[int] | ErrorCode:
    """Return the numbers that a consumer reads from a broker, or its error."""
    client, numbers = await nodes.connect(id), []
    offset = next((each.log.log_start_offset for each in nodes.node[id].broker.partitions.values()), 0)
    while True:
        answer = (await client.ask(fetch("orders", offset), 11)).responses[0].partitions[0]
        if answer.error_code or not answer.records:
            return ErrorCode(answer.error_code) if answer.error_code else numbers
        for position, batch in walk(answer.records):
            numbers += [int(record.value) for record in read_records(answer.records, position)]
            offset = batch.last_offset + 1


async def nine_records(nodes: Nodes) -> dict[str, bytes]:
    """Write three segments in two runs, and stop.  Return the files that the first run left."""
    await (await nodes.connect()).create("orders", index_interval_bytes="0")
    await write(nodes, range(5))
    await nodes.stop()
    older = files(nodes.disk())
    await restart(nodes, 1)
    await write(nodes, range(5, 9))
    await nodes.stop()
    return older


CORRUPTIONS = {
    "no folder": (lambda disk, older: disk.rename(FOLDER, "elsewhere"), []),
    "an older folder": (put, ALL[:5]),
    "no first segment": (lambda disk, older: disk.unlink(segment(0)), ALL[3:]),
    "no middle segment": (lambda disk, older: disk.unlink(segment(3)), ALL[:3] + ALL[6:]),
    "no last segment": (lambda disk, older: disk.unlink(segment(6)), ALL[:6]),
    "an emptied last segment": (lambda disk, older: overwrite(disk, segment(6), b""), ALL[:6]),
    "a halved segment": (lambda disk, older: overwrite(disk, segment(3), disk.read(segment(3))[:100]), ALL[:4] + ALL[6:]),
    "a huge base offset": (lambda disk, older: flip(disk, segment(6), 69 + 1), ALL[:7]),
    "a higher last offset": (lambda disk, older: flip(disk, segment(6), 2 * 69 + 6), ALL[:8]),
    "another topic id": (lambda disk, older: write_partition_metadata(disk, f"{FOLDER}/partition.metadata", bytes(16)), []),
}  # fmt: skip
"""What is done to the files, and the records that are left."""


@pytest.mark.heavy
@pytest.mark.parametrize("name", CORRUPTIONS)
def test_the_only_replica_waits_until_its_files_are_back_or_its_loss_is_accepted(name, caplog):
    corrupt, left = CORRUPTIONS[name]

    async def story(nodes: Nodes) -> None:
        older, disk = await nine_records(nodes), nodes.disk()
        whole = files(disk)
        corrupt(disk, older)
        corrupted = files(disk)
        for end in (nodes.kill, nodes.stop):
            await restart(nodes, 1)
            assert (await served(nodes), registered(nodes).leader) == (ErrorCode.KAFKA_STORAGE_ERROR, -1)
            await end()
        assert files(disk) == corrupted and "mini.accept.damaged.logs=orders-0" in caplog.text

        put(disk, whole)
        await restart(nodes, 1)
        await eventually(lambda: registered(nodes).leader == 1)
        assert await served(nodes) == ALL
        await nodes.stop()

        put(disk, corrupted)
        nodes.settings["mini.accept.damaged.logs"] = "orders-0"
        await restart(nodes, 1)
        await write(nodes, range(9, 10))
        await nodes.kill()
        del nodes.settings["mini.accept.damaged.logs"]
        await restart(nodes, 1)
        assert await served(nodes) == [*left, 9]

    in_world(story)


def test_the_bytes_after_a_bad_batch_are_kept_when_the_loss_is_accepted():
    async def story(nodes: Nodes) -> None:
        await nine_records(nodes)
        flip(nodes.disk(), segment(6), 69)
        corrupted = nodes.disk().read(segment(6))
        nodes.settings["mini.accept.damaged.logs"] = "*"
        await restart(nodes, 1)
        assert nodes.disk().read(segment(6)) + files(nodes.disk())[f"damaged-{6:020d}-69"] == corrupted

    in_world(story)


def test_a_folder_without_closed_logs_is_compared_with_its_recovery_points():
    async def story(nodes: Nodes) -> ErrorCode:
        await nine_records(nodes)
        nodes.disk().unlink("data/closed-logs")
        nodes.disk().unlink(segment(6))
        await restart(nodes, 1)
        return await served(nodes)

    assert in_world(story) == ErrorCode.KAFKA_STORAGE_ERROR


def test_a_short_log_after_a_crash_is_a_warning(caplog):
    async def story(nodes: Nodes) -> list[int]:
        await nine_records(nodes)
        await restart(nodes, 1)
        await nodes.kill()
        nodes.disk().unlink(segment(6))
        await restart(nodes, 1)
        return await served(nodes)

    assert in_world(story) == ALL[:6]
    assert "orders-0 was durable up to offset 9, but ends at 6" in caplog.text


HARMLESS = {
    "moved to another folder": lambda disk: (disk.mkdir("two"), disk.rename(FOLDER, "two/orders-0")),
    "bytes after the end": lambda disk: overwrite(disk, segment(6), disk.read(segment(6)) + b"junk"),
    "a wrong position in an index": lambda disk: flip(disk, segment(3, ".index"), 7),
    "a bit in closed-logs": lambda disk: flip(disk, "data/closed-logs", 40),
}


@pytest.mark.parametrize("name", HARMLESS)
def test_a_change_that_loses_no_record_stops_nothing(name):
    async def story(nodes: Nodes) -> None:
        await nine_records(nodes)
        HARMLESS[name](nodes.disk())
        nodes.settings["log.dirs"] = "data,two"
        await restart(nodes, 1)
        assert await served(nodes) == ALL
        log = nodes.node[1].broker.partition_named("orders", 0).log
        assert [next(walk(log.read(offset, 1000, 9).records))[1].base_offset for offset in ALL] == ALL

    in_world(story)


def test_a_lost_transaction_index_is_rebuilt():
    async def story(nodes: Nodes) -> int:
        await (await nodes.connect()).create("orders")
        log, producer = nodes.node[1].broker.partition_named("orders", 0).log, {"producer_id": 7, "producer_epoch": 0}
        data = build_batch([Record(None, b"1")], timestamp_ms=1, base_sequence=0, transactional=True, **producer)
        for batch in (data, build_marker(Marker(ABORT, 0), timestamp_ms=1, **producer)):
            log.append_as_leader(batch, 0, 1, Origin.COORDINATOR)
        await nodes.stop()
        nodes.disk().unlink(segment(0, ".txnindex"))
        await restart(nodes, 1)
        return len(nodes.node[1].broker.partition_named("orders", 0).log.aborted_transactions(0, 2))

    assert in_world(story) == 1


@pytest.mark.parametrize("position", [9, 16], ids=["length", "magic"])
def test_a_corrupt_header_in_a_full_segment_is_an_error_of_the_reader(position):
    async def story(nodes: Nodes) -> int:
        await nine_records(nodes)
        flip(nodes.disk(), segment(3), 69 + position)  # in the second batch, which a start does not read
        await restart(nodes, 1)
        return (await (await nodes.connect()).ask(fetch("orders", 4), 11)).responses[0].partitions[0].error_code

    assert in_world(story) == ErrorCode.CORRUPT_MESSAGE


def test_a_corrupt_topic_can_be_deleted_and_created_again():
    async def story(nodes: Nodes) -> list[int]:
        await nine_records(nodes)
        nodes.disk().unlink(segment(6))
        await restart(nodes, 1)
        client = await nodes.connect()
        await client.ask(DeleteTopicsRequest(topic_names=["orders"], timeout_ms=5000), 4)
        await client.create("orders")
        await write(nodes, range(1))
        assert not nodes.disk().exists("data/damaged-logs")
        return await served(nodes)

    assert in_world(story) == [0]


def test_an_emptied_metadata_snapshot_refuses_the_start_and_the_logs_are_still_compared_afterwards():
    async def story(nodes: Nodes) -> ErrorCode:
        await nine_records(nodes)
        disk = nodes.disk()
        ((name, content),) = files(disk, "data/metadata-quorum/snapshots").items()
        overwrite(disk, f"data/metadata-quorum/snapshots/{name}", b"")
        nodes.start()
        await nodes.ended()
        assert name in nodes.refused[1] and "put back" in nodes.refused[1]
        overwrite(disk, f"data/metadata-quorum/snapshots/{name}", content)
        disk.unlink(segment(3))
        await restart(nodes, 1)
        return await served(nodes)

    assert in_world(story) == ErrorCode.KAFKA_STORAGE_ERROR


async def last_to_stop_is_corrupt(nodes: Nodes, min_isr: int) -> tuple[int, int]:
    """Stop the follower, then the leader, and start both after the leader has lost a segment.  Return both."""
    await (await nodes.connect()).create(
        "orders", replicas=2, min_insync_replicas=str(min_isr), index_interval_bytes="0"
    )
    await asyncio.sleep(1)
    leader, follower = registered(nodes).replicas
    await write(nodes, range(9), leader)
    await nodes.stop(follower)
    await nodes.stop(leader)
    nodes.disk(leader).unlink(segment(6))
    await restart(nodes, leader)
    await restart(nodes, follower)
    await asyncio.sleep(2)
    return leader, follower


@pytest.mark.heavy
@pytest.mark.parametrize("min_isr", [1, 2])
def test_a_corrupt_replica_is_copied_again_from_another_one(min_isr):
    async def story(nodes: Nodes) -> None:
        corrupt, other = await last_to_stop_is_corrupt(nodes, min_isr)
        if min_isr == 1:  # the other replica left the in-sync set first, so only an operator may trust it
            assert registered(nodes, other).leader == -1
            await (await nodes.connect(other)).ask(ElectLeadersRequest(election_type=1, timeout_ms=5000), 2)
        await eventually(lambda: len(registered(nodes, other).isr) == 2)
        await nodes.stop(other)
        await eventually(lambda: registered(nodes, corrupt).leader == corrupt)
        assert await served(nodes, corrupt) == ALL
        assert sum(name.endswith("-stray") for name in nodes.disk(corrupt).listdir("data")) == 1

    in_world(story, nodes=3)


@pytest.mark.heavy
def test_a_corrupt_replica_that_is_elected_by_an_older_controller_serves_nothing(monkeypatch):
    async def unheard(reports: DirectoryReports) -> None:
        pass

    async def story(nodes: Nodes) -> None:
        corrupt, other = await last_to_stop_is_corrupt(nodes, min_isr=1)
        assert (registered(nodes, other).leader, await served(nodes, corrupt)) == (
            corrupt,
            ErrorCode.KAFKA_STORAGE_ERROR,
        )
        assert nodes.node[other].broker.partition_named("orders", 0).log.log_end_offset == 9

    monkeypatch.setattr(DirectoryReports, "report_corrupt", unheard)
    in_world(story, nodes=3)
