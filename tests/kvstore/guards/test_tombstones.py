"""A tombstone is removed only when no node can bring the value back.  The node A is the first owner."""

from asyncio import get_running_loop, sleep

import pytest

from kvstore.wire.peer import REAP, REMOVABLE
from tests.kvstore.guards.stepped import KEY, NAMES, OWNERS, RING, TIMEOUT_S, A, B, C, D, E, stepped


async def delete(cluster):
    """Write the key durably and delete it, on all owners.  Return the copy that had the value."""
    cluster.write(b"v", *OWNERS)
    old = cluster.nodes[A].replica.read(KEY)
    await cluster.sync()
    cluster.write(None, *OWNERS)
    return old


@stepped
async def test_a_settled_tombstone_is_removed_and_a_power_failure_does_not_bring_the_value_back(cluster):
    await delete(cluster)
    await cluster.nodes[A].tombstones.round()
    assert cluster.held() == {}
    await cluster.lose_power(*NAMES)
    assert cluster.held() == {name: [None] for name in OWNERS}


def replace_copy(cluster, name, copy):
    replica = cluster.nodes[name].replica
    replica.drop(KEY, replica.digest(KEY))
    if copy:
        replica.merge(KEY, copy)


OBSTACLES = {
    "a fallback does not answer": lambda cluster, old: cluster.silent.add(E),
    "a fallback knows a newer ring": lambda cluster, old: cluster.learn_newer_ring(E),
    "the first owner learns a newer ring": lambda cluster, old: cluster.learn_newer_ring(A),
    "a fallback has the value": lambda cluster, old: replace_copy(cluster, E, old),
    "a fallback has the tombstone": lambda c, old: replace_copy(c, E, c.nodes[A].replica.read(KEY)),
}


@pytest.mark.parametrize("question", [1, 2])
@pytest.mark.parametrize("obstacle", OBSTACLES)
@stepped
async def test_one_obstacle_at_either_question_is_enough_to_keep_a_tombstone(cluster, obstacle, question):
    old = await delete(cluster)
    cluster.before(REMOVABLE, E, lambda _: OBSTACLES[obstacle](cluster, old), question)
    await cluster.nodes[A].tombstones.round()
    assert (cluster.requests_sent(REMOVABLE), cluster.requests_sent(REAP)) == (dict.fromkeys(NAMES, question), {})
    assert cluster.held().keys() >= {*OWNERS}


@pytest.mark.parametrize("has_the_value", [True, False])
@stepped
async def test_a_tombstone_stays_while_an_owner_lacks_it(cluster, has_the_value):
    old = await delete(cluster)
    replace_copy(cluster, C, old if has_the_value else b"")
    await cluster.nodes[A].tombstones.round()
    assert cluster.held() == {A: [None], B: [None]} | ({C: [b"v"]} if has_the_value else {})


@stepped
async def test_a_copy_that_arrives_three_timeouts_late_still_finds_the_tombstone(cluster):
    old = await delete(cluster)
    get_running_loop().call_later(3 * TIMEOUT_S, cluster.nodes[B].replica.merge, KEY, old)
    await cluster.nodes[A].tombstones.round()
    await sleep(3 * TIMEOUT_S)
    assert cluster.held() == {}


@pytest.mark.parametrize(
    ("event", "left"),
    [(lambda cluster: cluster.write(b"new", C), b"new"), (lambda cluster: cluster.learn_newer_ring(C), None)],
    ids=["a new write", "a newer ring"],
)
@stepped
async def test_an_owner_keeps_its_copy_if_something_has_changed_since_it_agreed(cluster, event, left):
    await delete(cluster)
    cluster.before(REAP, C, event)
    await cluster.nodes[A].tombstones.round()
    assert cluster.held() == {C: [left]}


@pytest.mark.parametrize(
    ("name", "event"),
    [
        (A, lambda cluster: cluster.nodes[A].view.change(RING.left_by(E))),
        (A, lambda cluster: cluster.believe_dead(A, D)),
        (B, lambda cluster: None),
    ],
    ids=["the ring changes", "a member is believed dead", "another node is the first owner"],
)
@stepped
async def test_a_round_that_may_remove_nothing_neither_asks_nor_waits(cluster, name, event):
    await delete(cluster)
    event(cluster)
    began = get_running_loop().time()
    await cluster.nodes[name].tombstones.round()
    assert (cluster.sent, get_running_loop().time() - began < TIMEOUT_S) == ({}, True)
