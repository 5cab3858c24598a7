"""Before a full resync replaces what may be the last copy of some data, the replica saves it.  Other resyncs save nothing."""

import asyncio
from unittest.mock import patch

import pytest

from chaos.redis.host import PORT
from miniredis.process.data_folder import DataFolder
from miniredis.replication.origin import Origin
from tests.miniredis.cluster.stories import formed
from tests.miniredis.replication.cluster import simulated
from tests.miniredis.replication.rig import (
    CACHE,
    LARGEST,
    LOG,
    REPLACED,
    SNAPSHOTS,
    files_of,
    fill,
    keys_in,
    pair_with_a_key,
    refusal_by,
    replaced_files,
    restart,
    restart_empty,
)
from tests.waiting import eventually


async def migrate(cluster, replica, name, keys):
    """Let `replica` copy a new server with so many keys."""
    master = await cluster.node(name, LOG)
    await fill(master, keys)
    await replica(f"REPLICAOF {name} {PORT}")
    await replica.catches_up_with(master)


# The data is saved


@pytest.mark.parametrize("keeping", [LOG, SNAPSHOTS])
@simulated
async def test_an_empty_master_that_takes_a_write_and_restarts_before_the_first_refusal(cluster, keeping, caplog):
    master, replica = await pair_with_a_key(cluster, keeping)
    await master("CONFIG SET repl-diskless-sync-delay 5", "CONFIG REWRITE")
    await restart_empty(master)
    await master("SET new 1", "SAVE")
    await restart(master)
    await replica.catches_up_with(master)

    replica.world.power_loss(replica.name)
    assert replaced_files(replica) == [REPLACED]
    assert await keys_in(cluster, replica) == [b"k"]
    assert "has saved its old data as" in caplog.text


@simulated
async def test_both_servers_restart_after_a_refusal(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    await restart_empty(master)
    await master("SET new 1")
    await refusal_by(replica)
    await restart(master)
    await restart(replica)
    await replica.catches_up_with(master)
    assert await keys_in(cluster, replica) == [b"k"]


@pytest.mark.parametrize("lacks_origin", [None, "replica", "master"])
@simulated
async def test_another_server_has_the_masters_address(cluster, lacks_origin):
    master, replica = await pair_with_a_key(cluster, LOG)
    other = await cluster.node("c", LOG)
    if lacks_origin:
        (replica if lacks_origin == "replica" else other).replication.origin = Origin()
    await fill(other, 5)
    await other("BGREWRITEAOF")
    await asyncio.sleep(1)
    await restart(master, files_of(other))
    await replica.catches_up_with(master)
    assert await keys_in(cluster, replica) == [b"k"]


@pytest.mark.parametrize(("keys_left", "files"), [(0, [REPLACED]), (4, [REPLACED]), (5, [])])
@simulated
async def test_a_master_without_files_or_origin_returns_with_less_than_half_of_the_keys(cluster, keys_left, files):
    """A redis-server has no origin either."""
    master = await cluster.node("a", CACHE)
    replica = await cluster.replica("b", master, LOG)
    await fill(master, 10)
    await replica.catches_up_with(master)
    replica.world.kill(replica.name)
    await restart_empty(master)
    await fill(master, keys_left)
    await replica.start()
    await replica.catches_up_with(master)
    assert replaced_files(replica) == files


@simulated
async def test_a_master_in_a_cluster_keeps_only_its_nodes_conf(cluster):
    master, replica = await formed(cluster, 1, 1, LOG)
    await master("SET k v")
    await replica.catches_up_with(master)
    await restart(master, {"nodes.conf": master.disk.read("nodes.conf")})
    await replica.catches_up_with(master)
    assert await keys_in(cluster, replica) == [b"k"]


@simulated
async def test_the_file_on_the_master_restores_both_servers(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    other = await cluster.node("c", LOG)
    await other("SET new 1")
    await restart(master, files_of(other))
    await replica.catches_up_with(master)

    await restart(master, {"dump.rdb": replica.disk.read(REPLACED)})
    await replica.catches_up_with(master)
    assert await replica("KEYS *") == [b"k"]
    assert [await keys_in(cluster, replica, name) for name in (REPLACED, LARGEST)] == [[b"new"], [b"k"]]


@simulated
async def test_only_the_newest_file_and_the_largest_before_it_stay(cluster):
    replica = await cluster.node("a", LOG)
    await fill(replica, 10)
    for number, keys in enumerate([50, 3, 2, 1]):
        await migrate(cluster, replica, f"master-{number}", keys)
    assert replaced_files(replica) == [REPLACED, LARGEST]
    assert [len(await keys_in(cluster, replica, name)) for name in (REPLACED, LARGEST)] == [2, 50]


@simulated
async def test_a_later_flushall_leaves_the_file(cluster):
    replica = await cluster.node("a", LOG)
    await replica("SET k v")
    await migrate(cluster, replica, "b", keys=1)
    await replica("REPLICAOF NO ONE", "FLUSHALL")
    assert await keys_in(cluster, replica) == [b"k"]


# Nothing is saved


@pytest.mark.parametrize("keeping", [LOG, SNAPSHOTS])
@pytest.mark.parametrize("event", ["nothing", "FLUSHALL", "expiry", "a restart of the master"])
@simulated
async def test_a_replica_that_was_away_saves_nothing_of_its_own_masters_data(cluster, keeping, event):
    master, replica = await cluster.pair(keeping)
    await fill(master, 10, *(("EX", 5) if event == "expiry" else ()))
    await replica.catches_up_with(master)
    await replica("SAVE")
    replica.world.kill(replica.name)
    if event == "FLUSHALL":
        await master("FLUSHALL")
    elif event == "expiry":
        await asyncio.sleep(10)
    elif event == "a restart of the master":
        await master("SAVE")
        await restart(master)
    master.replication.history.end()  # so the replica needs a full resync
    before, _ = await master.copies()

    await replica.start()
    await eventually(lambda: replica.is_linked, deadline_s=5)
    assert (await master.copies())[0] == before + 1
    assert replaced_files(replica) == []


@simulated
async def test_keys_that_have_expired_on_a_master_without_an_origin_are_not_saved(cluster):
    master = await cluster.node("a", CACHE)
    replica = await cluster.replica("b", master, LOG)
    await fill(master, 10, "EX", 5)
    await replica.catches_up_with(master)
    replica.world.kill(replica.name)
    await asyncio.sleep(10)
    await replica.start()
    await replica.catches_up_with(master)
    assert (await replica("DBSIZE"), replaced_files(replica)) == (0, [])


@simulated
async def test_an_older_backup_of_the_same_origin_saves_nothing(cluster):
    """Such a master cannot be told from one that has deleted the other keys."""
    master, replica = await pair_with_a_key(cluster, LOG)
    await master("SAVE")
    backup = master.disk.read("dump.rdb")
    await fill(master, 10)
    await replica.catches_up_with(master)
    await restart(master, {"dump.rdb": backup})
    await replica.catches_up_with(master)
    assert (await replica("DBSIZE"), replaced_files(replica)) == (1, [])


@pytest.mark.parametrize(("keeping", "keys"), [(CACHE, 10), (LOG, 0)], ids=["a cache", "without keys"])
@simulated
async def test_a_server_with_nothing_to_keep_saves_nothing(cluster, keeping, keys):
    replica = await cluster.node("a", keeping)
    await fill(replica, keys)
    await migrate(cluster, replica, "b", keys=1)
    assert replaced_files(replica) == []


# The disk


@pytest.mark.parametrize(("free_bytes", "files"), [(140_000, []), (450_000, [REPLACED])])
@simulated
async def test_the_file_never_takes_more_than_half_of_the_free_space(cluster, free_bytes, files, caplog):
    """A master on the same disk would fail its writes, even if the disk were full only for a moment."""
    replica = await cluster.node("a", LOG, "rdbcompression no")
    await fill(replica, 200, value="x" * 1000)
    disk = replica.disk
    disk.options.capacity = disk.used() + free_bytes
    rooms = []
    begin = disk.begin

    def note_room(path):
        rooms.append(disk.room())
        begin(path)

    with patch.object(disk, "begin", note_room):
        await migrate(cluster, replica, "b", keys=1)
    assert min(rooms) >= free_bytes / 2 - 1000
    assert replaced_files(replica) == files
    assert ("cannot save the data that a full resync replaces" in caplog.text) == (not files)


@simulated
async def test_the_file_leaves_room_for_a_snapshot_of_the_new_data(cluster):
    master = await cluster.node("a", LOG, "rdbcompression no")
    await fill(master, 200, value="x" * 1000)
    replica = await cluster.node("b", LOG, "rdbcompression no")
    await fill(replica, 50, value="y" * 1000)
    await replica("BGREWRITEAOF")
    await asyncio.sleep(1)
    replica.disk.options.capacity = replica.disk.used() + 380_000
    await replica(f"REPLICAOF a {PORT}")
    await replica.catches_up_with(master)
    assert await replica("SAVE") == b"OK"


@pytest.mark.parametrize("operation", ["append", "fsync"])
@simulated
async def test_a_replica_follows_although_it_cannot_write_the_file(cluster, operation, caplog):
    replica = await cluster.node("a", LOG)
    await replica("SET k v")
    replica.disk.fail_next(operation, path="replaced")
    await migrate(cluster, replica, "b", keys=1)
    assert replaced_files(replica) == []
    assert "cannot save the data that a full resync replaces" in caplog.text


@pytest.mark.parametrize("step", range(1, 5))
@simulated
async def test_a_power_failure_during_the_save_loses_nothing_and_leaves_no_temporary_file(cluster, step):
    master = await cluster.node("a", LOG)
    await master("SET new 1")
    replica = await cluster.node("b", LOG, "appendfsync always")
    await replica("SET k v")
    replica.disk.strike_before(step, lambda: cluster.world.power_loss(replica.name), path="replaced")
    await replica(f"REPLICAOF a {PORT}")
    await eventually(lambda: not cluster.world.host(replica.name).running)
    await replica.start()
    assert (await replica("KEYS *"), replaced_files(replica)) == ([b"k"], [])


@simulated
async def test_a_start_deletes_only_the_unfinished_files_that_no_server_writes(cluster):
    node = await cluster.node("a", LOG)
    kept = [REPLACED, "temp-replaced-8.rdb", "temp-replaced-notes.rdb"]
    with patch.object(DataFolder, "is_claimed_by_another", lambda _, name: name == "temp-replaced-8.rdb"):
        await restart(node, dict.fromkeys([*kept, "temp-replaced-7.rdb"], b"REDIS"))
    assert replaced_files(node) == kept
