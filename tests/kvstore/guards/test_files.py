"""When the data files of a node are made durable, merged and forgotten."""

from asyncio import sleep
from random import Random
from unittest.mock import Mock

import pytest

from kvstore.cluster.view import View
from kvstore.errors import Unavailable
from kvstore.keys import partition_of
from kvstore.node import Node
from kvstore.storage import merge, record
from kvstore.storage.bitcask import Bitcask, CorruptRecord
from simulation.disk import NameChange, SimulatedDisk
from tests.kvstore.guards.stepped import KEY, A, refuse_stop, stepped
from tests.waiting import eventually

FIRST = "d/00000001.data"


@pytest.fixture
def disk():
    return SimulatedDisk(Random(1))


def opened(disk, inventory=(), file_bytes=300, refuses_loss=False):
    return Bitcask(disk, "d", file_bytes, lambda error: pytest.fail(str(error)), inventory, refuses_loss)


def put(store, *keys, value=b"value"):
    for key in keys:
        store.put(partition_of(key), key, record.VALUE, value)


def content(store):
    return {key: store.read(key, entry) for keys in store.keydir.values() for key, entry in keys.items()}


def rewrite(disk, path, change):
    data = change(disk.read(path))
    disk.open(path, "w").append(data)


def after_power_failure(disk, survives=lambda change: False):
    (after := SimulatedDisk(Random(1))).restore(disk.image(survives))
    return after


def markers(disk, folder):
    return [name for name in disk.listdir(folder) if name.endswith(".merged")]


def test_a_closed_store_is_durable(disk):
    put(store := opened(disk), b"key")
    store.close()
    assert content(opened(after_power_failure(disk))) == {b"key": b"value"}


def test_a_corrupt_newest_file_is_made_durable_before_the_next_one_begins(disk):
    put(opened(disk), b"hit", b"behind")
    rewrite(disk, FIRST, lambda data: b"!" + data[1:])
    inventory = opened(disk).inventory()
    again = opened(after_power_failure(disk), inventory)
    assert (content(again), again.trusted_from) == ({b"behind": b"value"}, 0)


def test_corruption_in_the_last_durable_record_is_not_taken_for_a_torn_tail(disk):
    put(store := opened(disk), b"key", value=bytes(200))
    store.sync_for_stop()
    inventory = store.inventory()
    rewrite(
        disk, FIRST, lambda data: data[:100] + b"!" + data[101:]
    )  # the inventory's checksums do not cover this byte
    with pytest.raises(CorruptRecord):
        opened(disk, inventory, refuses_loss=True)


def test_the_merge_moves_a_live_record_that_a_corrupt_file_no_longer_names(disk):
    put(store := opened(disk, file_bytes=50), b"first", b"second", b"next")
    disk.unlink("d/00000001.hint")
    rewrite(disk, FIRST, lambda data: b"!" + data[1:])  # only the header is hit, and a read does not need that
    list(merge.move_live_records(store, 1, content(store).get))
    store.remove_file(1)
    assert content(store) == dict.fromkeys([b"first", b"second", b"next"], b"value")


@pytest.mark.parametrize(("limit", "two_records"), [("SLICE_RECORDS", 2), ("SLICE_BYTES", 10)])
def test_either_limit_ends_a_slice_of_the_merge(disk, monkeypatch, limit, two_records):
    monkeypatch.setattr(merge, limit, two_records)
    put(store := opened(disk, file_bytes=100), b"1", b"2", b"3", b"4", b"next")
    moved, values = [], content(store)
    next(merge.move_live_records(store, 1, lambda key: moved.append(key) or values[key]), None)
    assert moved == [b"1", b"2"]


def test_a_power_failure_never_leaves_a_removed_file_without_its_marker(disk):
    def only_removals(change):
        return isinstance(change, NameChange) and not change.new

    put(store := opened(disk, file_bytes=1), b"key", b"key")
    store.sync_for_stop()
    inventory, disks = store.inventory(), []
    disk.begin = lambda path: disks.append(after_power_failure(disk, only_removals))
    store.remove_file(1)
    assert {opened(each, inventory).has_lost_records for each in disks} == {False}
    assert not after_power_failure(disk).exists(FIRST)


def test_the_marker_of_a_file_that_could_not_be_removed_stays(disk):
    put(store := opened(disk, file_bytes=1), b"key", b"key", b"key")
    store.remove_file(1)
    disk.open("d/00000002.merged", "w").close()
    store.remove_markers()
    assert markers(disk, "d") == ["00000002.merged"]


@stepped
async def test_a_write_is_durable_after_about_a_second(cluster):
    cluster.nodes[A].begin_work()
    cluster.write(b"v", A)
    await sleep(1.1)
    await cluster.lose_power(A)
    assert cluster.held() == {A: [b"v"]}


async def with_a_dead_file(cluster):
    """Return the node, with a first file that is due for the merge and has one durable live record."""
    await cluster.nodes[A].stop()
    node = cluster.start(A, "--file-size", "1kb")
    cluster.write(b"v", A)
    for value in (bytes(5000), b"small"):
        cluster.write(value, A, key=KEY + b"other")
    await cluster.sync()
    return node


@stepped
async def test_the_moved_records_are_durable_before_their_file_is_removed(cluster):
    node = await with_a_dead_file(cluster)
    node.begin_work()
    await eventually(lambda: 1 not in node.store.files)
    await cluster.lose_power(A)
    assert cluster.held() == {A: [b"v"]}


@stepped
async def test_a_marker_stays_until_the_new_inventory_is_saved(cluster):
    node, disk = await with_a_dead_file(cluster), cluster.disks[A]
    node.begin_work()
    await eventually(lambda: 1 not in node.store.files)
    cluster.fill_disk(A)
    await sleep(1.1)
    assert markers(disk, "data/bitcask") == ["00000001.merged"]
    cluster.free_disk(A)
    await sleep(1.1)
    assert markers(disk, "data/bitcask") == []


@stepped
async def test_a_full_disk_is_searched_for_empty_files_only_once_while_nothing_changes(cluster, monkeypatch):
    monkeypatch.setattr(merge, "emptiest_files", search := Mock(wraps=merge.emptiest_files))
    cluster.fill_disk(A)
    with pytest.raises(Unavailable):
        cluster.write(b"v", A)
    cluster.nodes[A].begin_work()
    await sleep(3)
    assert search.call_count == 1


@stepped
async def test_a_node_that_has_not_found_its_cluster_saves_no_state(cluster):
    await Node(
        cluster.nodes[A].settings, disk := SimulatedDisk(Random(1)), cluster.clock, Random(1), refuse_stop
    ).stop()
    assert not disk.exists("data/node.state")


@stepped
async def test_a_new_data_file_is_in_the_saved_inventory_after_about_a_second(cluster):
    await cluster.nodes[A].stop()
    node = cluster.start(A, "--file-size", "1kb")
    node.begin_work()
    await sleep(5)  # gossip saves node.state at first, for reasons of its own
    for key in (KEY, KEY + b"other"):
        cluster.write(bytes(2000), A, key=key)
    await sleep(1.1)
    assert [listed.number for listed in View(node.settings, cluster.disks[A], Random(1), A).inventory] == [1, 2]


def test_the_hint_file_of_an_equal_data_file_is_not_believed(disk):
    put(opened(disk, file_bytes=1), b"key", b"key", b"next")
    rewrite(disk, "d/00000002.hint", lambda _: disk.read("d/00000001.hint"))
    (store := opened(disk)).remove_file(1)
    assert content(store) == {b"key": b"value", b"next": b"value"}
