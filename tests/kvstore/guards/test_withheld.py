"""What becomes of the copies that the node A withholds after it has lost records."""

from asyncio import sleep

import pytest

from kvstore.repair.withheld import check_withheld
from kvstore.wire.peer import OFFER, REFILLING
from tests.kvstore.guards.stepped import KEY, RING, A, B, C, D, E, stepped

RESTORED, WITHHELD, DISCARDED = (True, False), (False, True), (False, False)
"""Whether the node serves the copy, and whether it withholds it."""


def refills(cluster, name, is_refilling=True):
    cluster.nodes[name].view.refilling = is_refilling


def ends_refilling(cluster):
    refills(cluster, B)
    cluster.before(OFFER, B, lambda _: refills(cluster, B, False))


def removes_the_other_owners(cluster):
    for name in (A, D, E):
        cluster.nodes[name].view.change(RING.without((B, C)))


FATES = {
    "all answer, and nobody has it": (lambda cluster: None, DISCARDED),
    "a member has another copy": (lambda cluster: cluster.write(b"other", B), DISCARDED),
    "the key has one owner": (lambda cluster: cluster.set_n(1, A), RESTORED),
    "the other owners are being removed": (removes_the_other_owners, RESTORED),
    "a member was refilling before the offer": (ends_refilling, RESTORED),
    "a member is refilling after the offer": (lambda c: c.before(OFFER, B, lambda _: refills(c, B)), RESTORED),
    "a member is believed dead": (lambda cluster: cluster.believe_dead(A, E), WITHHELD),
    "a member does not answer": (lambda cluster: cluster.silent.add(E), WITHHELD),
    "a member falls silent": (lambda c: c.before(REFILLING, E, lambda _: c.silent.add(E), number=2), WITHHELD),
    "a member knows a newer ring": (lambda cluster: cluster.learn_newer_ring(E), WITHHELD),
}


@pytest.mark.parametrize("case", FATES)
@stepped
async def test_each_reason_alone_decides_about_a_withheld_copy(cluster, case, caplog):
    cluster.write(b"v", A)
    node, (event, fate) = await cluster.lose_the_last_record(A), FATES[case]
    event(cluster)
    await check_withheld(node.peers, node.replica)
    assert (A in cluster.held(), KEY in node.store.withheld) == fate
    assert ("Discarded" in caplog.text) == (fate == DISCARDED)


@pytest.mark.parametrize(
    ("holders", "values"), [((A, B), {b"v", b"new"}), ((A,), {b"new"})], ids=["restored", "discarded"]
)
@stepped
async def test_a_copy_that_has_arrived_meanwhile_is_kept(cluster, holders, values):
    cluster.write(b"v", *holders)
    node = await cluster.lose_the_last_record(A)
    cluster.write(b"new", C, A)
    await check_withheld(node.peers, node.replica)
    assert (set(cluster.held()[A]), node.store.withheld) == (values, {})


@pytest.mark.parametrize("holders", [(A, B), (A,)], ids=["restored", "discarded"])
@stepped
async def test_a_key_that_is_dropped_during_the_check_stays_dropped(cluster, holders):
    def reap(cluster):
        cluster.write(None, A)
        node.replica.drop(KEY, node.replica.digest(KEY))
        sizes.append(node.store.total_bytes)

    cluster.write(b"v", *holders)
    node, sizes = await cluster.lose_the_last_record(A), []
    cluster.before(REFILLING, E, reap, number=2)
    await check_withheld(node.peers, node.replica)
    assert (A in cluster.held(), [node.store.total_bytes]) == (False, sizes)


@stepped
async def test_a_node_trusts_its_files_again_only_when_the_discarding_is_durable(cluster):
    cluster.write(b"v", A)
    node = await cluster.lose_the_last_record(A)
    node.begin_work()
    await sleep(0.5)  # less than the time to the next regular fsync
    assert node.view.trusted_from == 0
    await cluster.lose_power(A)
    assert (cluster.held(), cluster.nodes[A].store.withheld) == ({}, {})


@stepped
async def test_the_merge_spares_the_files_of_withheld_copies(cluster):
    cluster.write(bytes(5000), A, D)
    node = await cluster.lose_the_last_record(A, "--file-size", "1kb")
    cluster.silent = {D}
    node.begin_work()
    await sleep(1.5)
    cluster.silent = set()
    await sleep(5)
    assert cluster.held()[A] == [bytes(5000)]


@stepped
async def test_a_copy_that_one_member_confirms_is_restored_even_on_a_full_disk(cluster):
    cluster.write(b"v", A, B)
    node = await cluster.lose_the_last_record(A)
    cluster.fill_disk(A)
    await check_withheld(node.peers, node.replica)
    assert cluster.held() == {A: [b"v"], B: [b"v"]}
