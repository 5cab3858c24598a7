"""A later write wins over an earlier one, although its coordinator has missed that one and has a clock that is behind."""

from asyncio import sleep
from functools import partial

import pytest

from kvstore.cluster.buckets import Quorum
from kvstore.encoding import decode
from kvstore.errors import NoQuorum
from kvstore.network.peers import result_of
from kvstore.replica import Change
from kvstore.wire.peer import PUT
from kvstore.wire.riak_http import modified_s
from tests.kvstore.guards.stepped import KEY, TIMEOUT_S, A, B, C, stepped
from tests.kvstore.rig import NO_TREES, simulated

HOUR_US = 3_600_000_000


@pytest.mark.parametrize("command", ["SET", "MSET"])
@pytest.mark.parametrize("sync", ["always", "everysec"])
def test_a_set_wins_over_an_earlier_one_with_a_later_timestamp(command, sync):
    @simulated(NO_TREES, f"--sync {sync}", nodes=3)
    async def play(rig):
        await rig.do("kill", "n3")
        await rig.call("n1", "SET", "k", "old")
        rig.world.set_clock("n3", -10_000)
        await rig.do("start", "n3")
        await rig.call("n3", command, "k", "new")
        assert [await rig.call(name, "GET", "k") for name in rig.nodes] == 3 * [b"new"]

    play()


def write_on_b_and_c(cluster, ahead_us=HOUR_US):
    copy, _ = cluster.nodes[B].replica.make_version(KEY, Change(b"old", {}, True), cluster.clock.now_us() + ahead_us)
    cluster.nodes[C].replica.merge(KEY, copy)
    return decode(copy)


def put_through_a(cluster, change):
    return result_of(partial(cluster.nodes[A].coordinator.put, KEY, change, Quorum(3, 2, 2), True))


@pytest.mark.parametrize("value", [b"new", None], ids=["put", "delete"])
@pytest.mark.parametrize("context", [{}, {1: (1, 1)}], ids=["no context", "an old context"])
@stepped
async def test_a_hidden_overwrite_is_repeated_once_and_keeps_the_date(cluster, context, value):
    old = write_on_b_and_c(cluster)
    new = decode(await put_through_a(cluster, Change(value, context, True, (("Content-Type", "text/plain"),))))
    assert (cluster.held(), cluster.requests_sent(PUT)) == ({name: [value] for name in (A, B, C)}, {B: 2, C: 2})
    assert modified_s(new.siblings) == modified_s(old.siblings)


@pytest.mark.parametrize(
    ("overwrite", "ahead_us"), [(True, -1), (False, HOUR_US)], ids=["it wins", "it keeps siblings"]
)
@stepped
async def test_another_write_is_not_repeated(cluster, overwrite, ahead_us):
    write_on_b_and_c(cluster, ahead_us)
    await put_through_a(cluster, Change(b"new", {}, overwrite))
    assert (set(cluster.held()[B]), cluster.requests_sent(PUT)) == ({b"old", b"new"}, {B: 1, C: 1})


@stepped
async def test_a_write_that_another_has_replaced_is_not_reported_as_hidden(cluster):
    cluster.write(b"first", A, B)
    cluster.write(b"second", B)
    assert cluster.nodes[B].replica.merge(KEY, cluster.nodes[A].replica.read(KEY)) is None


@stepped
async def test_an_overwrite_that_begins_again_under_a_newer_ring_is_repeated_too(cluster):
    def change_the_ring(cluster):
        for name in (A, B, C):
            cluster.learn_newer_ring(name)

    write_on_b_and_c(cluster)
    cluster.before(PUT, B, change_the_ring)
    await put_through_a(cluster, Change(b"new", {}, True))
    assert cluster.held()[B] == [b"new"]


OBSTACLES = {
    "the disk is full": lambda cluster: cluster.before(PUT, B, lambda _: cluster.fill_disk(A)),
    "the deadline has passed": lambda cluster: cluster.delays.update({B: TIMEOUT_S + 1, C: TIMEOUT_S + 1}),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
@stepped
async def test_a_hidden_overwrite_that_cannot_be_repeated_is_neither_acknowledged_nor_passed_on(cluster, obstacle):
    write_on_b_and_c(cluster)
    OBSTACLES[obstacle](cluster)
    with pytest.raises(NoQuorum, match=r"could not be repeated; the write may still appear"):
        await put_through_a(cluster, Change(b"new", {}, True))
    await sleep(1)
    assert set(cluster.held()[B]) == {b"old", b"new"}
