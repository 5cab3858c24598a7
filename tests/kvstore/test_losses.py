"""Corrupt folders, full disks and listings, on simulated nodes."""

from asyncio import sleep
from contextlib import suppress
from functools import partial
from unittest.mock import patch

import pytest

from chaos.kv.simulated_cluster import BUCKET
from chaos.redis.wire import ReplyError
from kvstore import node
from kvstore.cluster.buckets import UNTYPED, Quorum
from kvstore.errors import NoQuorum
from kvstore.keys import prefix_of
from kvstore.network.peers import result_of
from kvstore.repair.withheld import check_withheld
from kvstore.replica import Change
from kvstore.storage.bitcask import Bitcask
from serving.program import StartError
from tests.kvstore.rig import NO_TREES, fails_with_bug, simulated

FOLDER = "data/bitcask"
SMALL_FILES = "--file-size 1kb"


def data_files(files):
    return sorted(path for path in files if path.endswith(".data"))


def changed(index, change):
    """Return a corruption that changes the data file at `index`.  If `change` returns None, the file is missing."""

    def corruption(files, earlier):
        path = data_files(files)[index]
        return {name: content for name, content in (files | {path: change(files[path])}).items() if content is not None}

    return corruption


CORRUPTIONS = {
    "the folder is missing": lambda files, earlier: {},
    "the folder is older": lambda files, earlier: earlier,
    **{
        f"{which} file is {what}": changed(index, change)
        for which, index in (("the oldest", 0), ("a closed", 2), ("the newest", -1))
        for what, change in (
            ("missing", lambda data: None),
            ("empty", lambda data: b""),
            ("halved", lambda data: data[: len(data) // 2]),
            ("wrong in its last record", lambda data: data[:-2] + b"!" + data[-1:]),
        )
    },
}


@pytest.mark.heavy
@pytest.mark.parametrize("corruption", CORRUPTIONS)
@simulated(SMALL_FILES, nodes=1)
async def test_a_single_node_that_has_lost_records_starts_only_with_a_flag_and_deletes_nothing(rig, corruption):
    await rig.fill(20)
    earlier = rig.files("n1", FOLDER)
    await rig.call("n1", "SET", "large", "x" * 1000)
    await rig.call("n1", "SET", "larger", "x" * 3000)
    await rig.call("n1", "SET", "last", "value")
    await rig.stop("n1")
    rig.put_files("n1", left := CORRUPTIONS[corruption](rig.files("n1", FOLDER), earlier), FOLDER)
    rig.world.expect(StartError)
    before = rig.files("n1")
    await rig.do("start", "n1")
    assert "--accept-data-loss" in str(rig.world.loop.errors[-1].exception)
    assert rig.files("n1") == before

    rig.options = ["--accept-data-loss", "true"]
    await rig.do("start", "n1")
    await rig.call("n1", "SET", "after", "v")
    assert rig.total("damaged_records") == 1
    assert all(rig.files("n1")[path].startswith(left[path]) for path in data_files(left))
    await rig.do("kill", "n1")
    rig.options = []
    await rig.do("start", "n1")
    assert (await rig.call("n1", "GET", "after"), rig.total("damaged_records")) == (b"v", 0)


@simulated(nodes=1)
async def test_a_state_that_is_older_than_the_data_is_reported(rig, caplog):
    await rig.stop("n1")
    state = {path: content for path, content in rig.files("n1").items() if path.endswith(".state")}
    await rig.do("start", "n1")
    await rig.fill(1)
    await rig.stop("n1")
    rig.put_files("n1", rig.files("n1") | state)
    assert "older" not in caplog.text
    await rig.do("start", "n1")
    assert "node.state is older than the data files" in caplog.text


@simulated(NO_TREES, nodes=3)
async def test_an_owner_that_has_lost_power_before_its_fsync_misleads_one_read_with_r_1(rig):
    before = rig.files("n1")
    await rig.call("n2", "KV.PUT", "k", "v", "W", 3)
    await rig.do("power_loss", "n1")
    rig.put_files("n1", before)  # the worst that a power failure can leave
    await rig.do("start", "n1")
    assert (await rig.call("n1", "KV.GET", "k", "R", 1))[1] == []
    await sleep(0.1)
    assert rig.holders() == {"n1", "n2", "n3"}  # that read has repaired it


# A hole on one node of three


async def lose_the_deletes(rig, *names):
    """Write the keys 0 to 19, delete ten until their tombstones are gone, and wipe those deletes from some logs."""
    await rig.fill(20)
    path = f"{FOLDER}/00000001.data"
    begins = {name: len(rig.files(name)[path]) for name in names}
    await rig.call("n1", "DEL", *range(10))
    await rig.until(lambda: rig.copies() == 10 * len(rig.nodes))
    await rig.stop(*names)
    for name, begin in begins.items():
        files = rig.files(name)
        rig.put_files(name, files | {path: files[path][:begin].ljust(len(files[path]), b"\0")})


@pytest.mark.heavy
@pytest.mark.parametrize("restarts", [False, True])
@simulated("--request-timeout 1", nodes=3)
async def test_a_node_with_a_hole_revives_nothing_and_keeps_what_others_confirm(rig, restarts):
    await lose_the_deletes(rig, "n3")
    await rig.do("kill", "n2")
    await rig.do("start", "n3", then=12)
    if restarts:
        await rig.do("power_loss", "n3")
        await rig.do("start", "n3", then=12)
    assert (rig.holders(b"0"), len(rig.nodes["n3"].store), rig.total("copies_received")) == (set(), 10, 0)
    await rig.do("start", "n2", then=12)
    assert not (await rig.stats("n3"))["refilling"]
    await rig.do("power_loss", "n3")
    await rig.do("start", "n3", then=12)
    assert (rig.copies(), await rig.call("n3", "EXISTS", *range(20))) == (30, 10)


@simulated("--request-timeout 1", nodes=3)
async def test_nodes_that_all_have_a_hole_keep_what_only_one_of_them_has(rig):
    await rig.do("kill", "n2", "n3")
    await rig.call("n1", "KV.PUT", "k", "v", "W", 1)
    await rig.call("n1", "KV.PUT", "last", "v", "W", 1)
    await rig.stop("n1")
    rig.put_files("n1", changed(-1, lambda data: data[:-1])(rig.files("n1"), None))
    rig.put_files("n2", {}, FOLDER)
    await rig.do("start", "n1", "n2", "n3", then=12)
    assert rig.holders() == {"n1", "n2", "n3"}


@simulated("--request-timeout 1", nodes=3)
async def test_the_last_node_shows_withheld_copies_only_with_the_flag(rig):
    await lose_the_deletes(rig, "n3")
    await rig.do("kill", "n1", "n2")
    await rig.do("start", "n3", then=5)
    with pytest.raises(ReplyError, match="NOQUORUM"):
        await rig.call("n3", "KV.GET", "15", "R", 1)
    await rig.stop("n3")
    rig.options = ["--accept-data-loss", "true"]
    await rig.do("start", "n3", then=5)
    assert (await rig.call("n3", "KV.GET", "15", "R", 1))[1] == [b"v"]


async def leave_while_withholding(rig, name, leaver=None):
    """Start a node that has lost records, and let it or `leaver` leave before it has checked its withheld copies."""
    leaver = leaver or name

    async def slow_check(peers, replica):
        await sleep(10)  # as for many copies over a slow link
        await check_withheld(peers, replica)

    with patch.object(node, "check_withheld", slow_check):
        await rig.do("start", name)
        await rig.do("leave", leaver)
        await rig.until(lambda: not rig.running(leaver))


@simulated("--n-val 1", nodes=3)
async def test_a_node_does_not_leave_before_it_has_handed_over_its_withheld_copies(rig):
    await rig.fill(30)
    await rig.stop("n3")
    rig.put_files("n3", changed(-1, lambda data: data[:-1])(rig.files("n3"), None))
    await leave_while_withholding(rig, "n3")
    assert rig.copies() == 29  # all but the corrupt record


@simulated("--request-timeout 1", nodes=2)
async def test_a_node_with_a_hole_revives_nothing_when_it_leaves_a_pair(rig):
    await lose_the_deletes(rig, "n2")
    await leave_while_withholding(rig, "n2")
    assert await rig.call("n1", "EXISTS", *range(20)) == 10


@simulated("--request-timeout 1", nodes=2)
async def test_a_node_with_a_hole_revives_nothing_when_the_other_one_leaves_a_pair(rig):
    await lose_the_deletes(rig, "n1")
    await leave_while_withholding(rig, "n1", leaver="n2")
    await rig.until(lambda: not rig.nodes["n1"].store.withheld)
    assert await rig.call("n1", "EXISTS", *range(20)) == 10


# A full disk


@simulated("--file-size 4kb --request-timeout 0.1", nodes=1)
async def test_dead_files_free_a_full_disk_without_a_reserve_although_its_oldest_files_are_live(rig):
    for number in range(20):  # one by one, since the writes of a pipeline would all go into the first file
        await rig.call("n1", "SET", number, bytes(1000))
    await rig.call("n1", "DEL", "0")
    await rig.until(lambda: rig.copies() == 19)
    for number in range(20, 32):  # these fill the file that says that the key 0 is gone
        await rig.call("n1", "SET", number, bytes(1000))
    disk = rig.world.host("n1").disk
    await rig.call("n1", "DEL", *range(20, 32))
    await rig.do("kill", "n1")
    disk.unlink(f"{FOLDER}/reserve")  # as in the folder of an older version
    disk.options.capacity = disk.used()
    disk.unlink(f"{FOLDER}/00000001.hint")  # too little room for a value
    await rig.do("start", "n1", then=0.1)
    with pytest.raises(ReplyError, match="No space"):
        await rig.call("n1", "SET", "k", bytes(1000))
    await sleep(3)
    with suppress(ReplyError):
        await rig.call("n1", "SET", "k", bytes(1000))
    await rig.do("kill", "n1")
    await rig.do("start", "n1")
    assert [await rig.call("n1", "EXISTS", *keys) for keys in (["k"], ["0"], range(32))] == [1, 0, 19]
    assert rig.total("damaged_records") == 0


# A new n_val


@simulated(NO_TREES, nodes=1)
async def test_the_trees_are_right_although_keys_and_n_val_change_while_they_are_regrouped(rig, monkeypatch):
    async def change(node):
        for n in (2, 1):
            node.view.change(node.view.ring, node.view.catalog.rows_for(BUCKET, {"n_val": n}, 3))
            for number in range(10):
                node.replica.make_version(BUCKET + b"%d" % number, Change(b"new", {}, True), 1)
                await sleep(0)
            assert node.replica.is_regrouping
        await sleep(1)

    def roots():
        return {each: (tree.hash, tree.key_count) for each, tree in rig.nodes["n1"].replica.trees.items() if tree.hash}

    monkeypatch.setattr("kvstore.replica.SLICE_KEYS", 1)
    await rig.fill(50)
    await rig.world.spawn("n1", change(rig.nodes["n1"]))
    regrouped = roots()
    await rig.do("kill", "n1")
    await rig.do("start", "n1")
    assert regrouped == roots()


# Listings


def write(rig, name, key, value):
    begin = partial(rig.nodes[name].coordinator.put, key, Change(value, {}, True), Quorum(3, 1, 1), False)
    return rig.world.spawn(name, result_of(begin))


@pytest.mark.heavy
@pytest.mark.parametrize("bucket", [b"plain", b"redis"])
@simulated("--request-timeout 1", nodes=3)
async def test_a_key_whose_delete_wins_over_a_concurrent_write_is_not_listed(rig, bucket):
    prefix = prefix_of(b"default", bucket)
    rig.world.network.partition(["n3"], ["n1", "n2"])
    await write(rig, "n3", prefix + b"k", b"hidden")
    await sleep(5)
    await write(rig, "n1", prefix + b"k", None)
    rig.world.network.heal()
    await sleep(30)
    assert (await rig.listed("n1", prefix), await rig.listed("n1", UNTYPED)) == ([], [])
    assert rig.copies() == (3 if bucket == b"redis" else 0)  # KV.GET shows the value, so it must stay


@simulated(NO_TREES, nodes=3)
async def test_a_node_that_has_lost_its_data_does_not_list_alone(rig):
    await rig.fill(3)
    await rig.stop("n1", "n2", "n3")
    rig.put_files("n3", {}, FOLDER)
    await rig.do("start", "n3")
    for prefix in (BUCKET, UNTYPED):
        with pytest.raises(NoQuorum, match="incomplete"):
            await rig.listed("n3", prefix)
    await rig.do("start", "n1")
    assert await rig.listed("n3") == [b"0", b"1", b"2"]


@simulated(nodes=3)
async def test_buckets_are_not_listed_while_the_only_owner_of_some_keys_is_down(rig):
    await rig.world.spawn("n1", rig.nodes["n1"].set_properties(BUCKET, {"n_val": 1}, 3))
    await rig.do("kill", "n3")
    with pytest.raises(NoQuorum, match="incomplete"):
        await rig.listed("n1", UNTYPED)


# fmt: off
REVIVES_NOTHING = partial(test_a_node_with_a_hole_revives_nothing_and_keeps_what_others_confirm, restarts=True)
BUGS = {
    "nothing is withheld": (REVIVES_NOTHING, Bitcask, "withhold", "< trusted_from", "< 0"),
    "a discarded copy is loaded again": (
        REVIVES_NOTHING, Bitcask, "discard", 'self.put(partition_of(key), key, DROPPED, b"")', "pass"),
    "only the oldest file is merged": (
        test_dead_files_free_a_full_disk_without_a_reserve_although_its_oldest_files_are_live,
        node.Node, "_merge_files", "await merge.emptiest_files(store)", "()"),
}
# fmt: on


@pytest.mark.heavy
@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_caught(name):
    fails_with_bug(*BUGS[name])
