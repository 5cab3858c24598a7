"""A hint is dropped only when all owners have it durably.  The node D holds the hints."""

from functools import partial
from itertools import islice
from unittest.mock import Mock, patch

import pytest

from kvstore.keys import partition_of
from kvstore.repair import held_hints, transfer
from kvstore.wire.peer import OFFER, PUSH
from tests.kvstore.guards.stepped import KEY, OWNERS, RING, A, B, C, D, E, keys_of, stepped


@pytest.mark.parametrize("holders", [(D,), (D, *OWNERS)], ids=["pushed", "only offered"])
@stepped
async def test_a_dropped_hint_is_durable_at_all_owners(cluster, holders):
    cluster.write(b"v", *holders)
    await cluster.nodes[D].hints.round()
    await cluster.lose_power(*OWNERS)
    assert cluster.held() == {name: [b"v"] for name in OWNERS}


@stepped
async def test_an_owner_is_sent_a_hint_only_if_it_lacks_that_very_copy(cluster):
    cluster.write(b"old", D, A)
    cluster.write(b"new", D, B)
    await cluster.nodes[D].hints.round()
    assert cluster.requests_sent(PUSH) == {A: 1, C: 1}
    assert cluster.held() == {name: [b"new"] for name in OWNERS}


@stepped
async def test_each_copy_that_a_node_does_not_own_is_a_hint_until_it_is_handed_over(cluster, monkeypatch):
    monkeypatch.setattr(held_hints, "batches", partial(transfer.batches, size=1))
    keys = list(keys_of(*OWNERS))  # some of them share a range, which changes while it is handed over
    for key in keys:
        cluster.write(b"v", D, A, key=key)
    assert (cluster.nodes[A].hints.held.count(), cluster.nodes[D].hints.held.count()) == (0, len(keys))
    await cluster.nodes[D].hints.round()
    assert cluster.nodes[D].hints.held.count() == 0


@stepped
async def test_while_a_range_moves_its_hints_go_to_the_old_and_the_new_owners(cluster):
    new_owner, fallback = RING.preference(partition_of(KEY), 3).fallbacks
    for node in cluster.nodes.values():
        node.view.change(RING.left_by(C))
    cluster.write(b"v", fallback)
    await cluster.nodes[fallback].hints.round()
    assert cluster.held().keys() == {*OWNERS, new_owner}


@stepped
async def test_after_n_has_grown_a_new_owner_does_not_take_its_copies_for_hints(cluster, monkeypatch):
    monkeypatch.setattr("kvstore.replica.SLICE_KEYS", 1)  # so the keys move to their new ranges one by one
    for key in islice(keys_of(*OWNERS), 5):
        cluster.write(b"v", D, key=key)
    cluster.set_n(5, D)
    await cluster.nodes[D].hints.round()
    assert len(cluster.nodes[D].store) == 5


OBSTACLES = {
    "an owner is believed dead": lambda cluster: cluster.believe_dead(D, B),
    "an owner does not answer": lambda cluster: cluster.silent.add(B),
    "an owner cannot write": lambda cluster: cluster.fill_disk(B),
    "an owner knows a newer ring": lambda cluster: cluster.learn_newer_ring(A),
    "an owner learns a newer ring": lambda cluster: cluster.before(PUSH, B, lambda _: cluster.learn_newer_ring(B)),
    "the holder learns a newer ring": lambda cluster: cluster.before(PUSH, C, lambda _: cluster.learn_newer_ring(D)),
    "the holder becomes an owner": lambda cluster: cluster.before(PUSH, C, lambda _: cluster.set_n(5, D)),
    "the hint changes": lambda cluster: cluster.before(PUSH, C, lambda _: cluster.write(b"newer", D)),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
@stepped
async def test_one_obstacle_is_enough_to_keep_a_hint(cluster, obstacle):
    cluster.write(b"v", D, A)
    OBSTACLES[obstacle](cluster)
    await cluster.nodes[D].hints.round()
    assert cluster.held().keys() >= {C, D}


@stepped
async def test_a_large_hint_is_kept_while_its_delivery_is_postponed(cluster):
    cluster.write(bytes(transfer.BATCH_BYTES), D)
    cluster.before(PUSH, B, lambda _: cluster.silent.add(B))
    await cluster.nodes[D].hints.round()
    assert cluster.held().keys() == {A, C, D}


@stepped
async def test_a_round_ends_with_the_batch_in_which_the_ring_has_changed(cluster, monkeypatch):
    monkeypatch.setattr(held_hints, "batches", partial(transfer.batches, size=1))
    for key in (*islice(keys_of(*OWNERS), 2), *islice(keys_of(A, B, E), 2)):
        cluster.write(b"v", D, key=key)
    cluster.before(PUSH, A, lambda _: cluster.learn_newer_ring(D))
    await cluster.nodes[D].hints.round()
    assert cluster.requests_sent(OFFER)[A] == 1


@stepped
async def test_a_bug_in_one_handoff_is_reported_and_the_other_owners_get_their_hints(cluster):
    for key in (KEY, next(keys_of(A, B, E))):
        cluster.write(b"v", D, key=key)
    bug = RuntimeError("a bug")
    cluster.before(OFFER, A, Mock(side_effect=bug))
    with patch("serving.background.report") as report:
        await cluster.nodes[D].hints.round()
    report.assert_called_once_with("a handoff failed", bug)
    assert cluster.nodes[D].hints.held.count() == 1


@stepped
async def test_a_hint_that_could_not_be_dropped_is_dropped_in_the_next_round(cluster):
    cluster.write(b"v", D)
    cluster.fill_disk(D)
    await cluster.nodes[D].hints.round()
    assert cluster.held().keys() == {*OWNERS, D}
    cluster.free_disk(D)
    await cluster.nodes[D].hints.round()
    assert cluster.held().keys() == {*OWNERS}


@stepped
async def test_while_an_owner_is_dead_the_others_are_offered_only_what_they_have_not_got(cluster):
    async def offers_in_a_round():
        cluster.sent.clear()
        await cluster.nodes[D].hints.round()
        return cluster.requests_sent(OFFER)

    cluster.write(b"v", D)
    cluster.believe_dead(D, C)
    cluster.silent = {B}
    assert await offers_in_a_round() == {A: 1, B: 1}
    cluster.silent = set()
    assert [await offers_in_a_round() for _ in range(2)] == [{A: 1, B: 1}, {}]
    cluster.write(b"newer", D)
    assert await offers_in_a_round() == {A: 1, B: 1}


@stepped
async def test_a_silent_owner_is_asked_only_once_in_a_round(cluster, monkeypatch):
    monkeypatch.setattr(held_hints, "batches", partial(transfer.batches, size=1))
    for key in islice(keys_of(*OWNERS), 2):
        cluster.write(b"v", D, key=key)
    cluster.silent = {B}
    await cluster.nodes[D].hints.round()
    assert cluster.requests_sent(OFFER) == {A: 2, B: 1, C: 2}


@stepped
async def test_an_owner_that_was_silent_for_one_range_counts_as_dead_for_the_next(cluster):
    for key in (KEY, next(keys_of(A, B, E))):
        cluster.write(b"v", D, key=key)
    cluster.silent = {B}
    for _ in range(2):
        await cluster.nodes[D].hints.round()
    assert cluster.requests_sent(OFFER) == {A: 3, B: 2, C: 2, E: 1}


@stepped
async def test_no_further_batch_is_collected_when_all_owners_are_silent(cluster, monkeypatch):
    monkeypatch.setattr(held_hints, "batches", partial(transfer.batches, size=1))
    for key in islice(keys_of(*OWNERS), 3):
        cluster.write(b"v", D, key=key)
    cluster.silent, replica = {*OWNERS}, cluster.nodes[D].replica
    with patch.object(replica, "digests_in", wraps=replica.digests_in) as digests_in:
        await cluster.nodes[D].hints.round()
    assert digests_in.call_count == 1


@stepped
async def test_no_batch_is_collected_when_all_owners_are_believed_dead(cluster):
    cluster.write(b"v", D)
    for owner in OWNERS:
        cluster.believe_dead(D, owner)
    with patch.object(cluster.nodes[D].replica, "digests_in") as digests_in:
        await cluster.nodes[D].hints.round()
    digests_in.assert_not_called()
