"""A data folder that an earlier version of this broker has written opens whole: every record, every offset, every group.

The folder minikafka_1/ is from version b335aec (18 December 2026): idempotent producers with four codecs, three groups, a
topic that was deleted, two starts, and clean stops.
"""

from pathlib import Path

import pytest

from minikafka.records.batch import read_records, walk
from minikafka.wire.messages.groups import ListGroupsRequest
from minikafka.wire.messages.offsets import OffsetFetchRequest
from simulation.disk import SimulatedDisk
from tests.minikafka.simulated_nodes import Client, Nodes, in_world

WRITTEN = Path(__file__).parent / "minikafka_1"
CODECS = ("none", "gzip", "lz4", "zstd")
CLEAN = "kafka_cleanshutdown"
RECORDS = {
    "orders-0": [f"{codec} {number}" for codec in CODECS for number in (0, 2, 4)],
    "orders-1": [f"{codec} {number}" for codec in CODECS for number in (1, 3)],
    "payments-0": [f"paid by {codec}" for codec in CODECS],
}
OFFSETS = {
    "billing": {("orders", 0): 7, ("orders", 1): 3},
    "audit": {("payments", 0): 2},
    "readers": {("payments", 0): 4},
}


def put(disk: SimulatedDisk, clean: bool) -> None:
    """Copy the folder onto a disk, durably."""
    for path in sorted(WRITTEN.rglob("*")):
        if path.is_file() and (clean or path.name != CLEAN):
            name = f"data/{path.relative_to(WRITTEN)}".replace(CLEAN, f".{CLEAN}")
            disk.mkdir(name.rpartition("/")[0])
            file = disk.open(name, "w")
            file.append(path.read_bytes())
            file.fsync_now()
            file.close()
            disk.fsync_dir(name.rpartition("/")[0])


def records(nodes: Nodes) -> dict[str, list[str]]:
    """The values in each log, without those that coordinators write."""
    found = {}
    for partition in nodes.node[1].broker.partitions.values():
        log = partition.log
        data = log.read(0, 100_000, log.log_end_offset).records
        if not partition.topic.startswith("__"):
            found[log.name] = [record.value.decode() for at, _ in walk(data) for record in read_records(data, at)]
    return found


async def committed(client: Client) -> dict[str, dict[tuple[str, int], int]]:
    listed = await client.ask(ListGroupsRequest(), 4)
    asked = [OffsetFetchRequest.Group(group_id=group.group_id, topics=None) for group in listed.groups]
    answer = await client.ask(OffsetFetchRequest(groups=asked), 8)
    return {
        group.group_id: {
            (topic.name, each.partition_index): each.committed_offset
            for topic in group.topics
            for each in topic.partitions
        }
        for group in answer.groups
    }


@pytest.mark.parametrize("clean", [True, False])
def test_everything_in_an_earlier_folder_is_there(clean):
    async def story(nodes: Nodes) -> None:
        put(nodes.disk(), clean)
        nodes.start()
        await nodes.up()
        client = await nodes.connect()
        assert records(nodes) == RECORDS
        assert await committed(client) == OFFSETS
        assert (await client.produce("orders", b"more")).base_offset == 12
        assert not [name for name in nodes.disk().listdir("data") if name.endswith(("-stray", "-delete"))]

    in_world(story, started=False, offsets_topic_num_partitions=1)
