"""A node that has lost data says "not found" with authority only when it has all that the others have.  That node is A."""

from itertools import islice

import pytest

from kvstore.errors import StaleRing
from kvstore.repair import transfer
from kvstore.wire.peer import DIGESTS, HASHES, PULL
from tests.kvstore.guards.stepped import KEY, RING, A, B, E, keys_of, stepped


@stepped
async def test_what_a_node_has_received_is_durable_when_it_stops_refilling(cluster):
    cluster.write(b"v", B)
    cluster.nodes[A].view.refilling = True
    await cluster.nodes[A].anti_entropy.round()
    await cluster.lose_power(A)
    assert (cluster.nodes[A].view.refilling, cluster.held()[A]) == (False, [b"v"])


OBSTACLES = {
    "a member does not answer": lambda cluster: cluster.silent.add(E),
    "a member is believed dead": lambda cluster: cluster.believe_dead(A, E),
    "a member knows a newer ring": lambda cluster: cluster.learn_newer_ring(E),
    "the N of a bucket changes": lambda cluster: cluster.before(HASHES, E, lambda _: cluster.set_n(5, A)),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
@stepped
async def test_one_obstacle_is_enough_to_go_on_refilling(cluster, obstacle):
    cluster.nodes[A].view.refilling = True
    OBSTACLES[obstacle](cluster)
    await cluster.nodes[A].anti_entropy.round()
    assert cluster.nodes[A].view.refilling


@stepped
async def test_a_node_goes_on_refilling_while_it_withholds_a_copy(cluster):
    cluster.write(b"v", A)
    node = await cluster.lose_the_last_record(A)
    await node.anti_entropy.round()
    assert node.view.refilling


@stepped
async def test_a_round_between_equal_nodes_writes_nothing(cluster):
    fsyncs = cluster.disks[A].fsyncs
    await cluster.nodes[A].anti_entropy.round()
    assert cluster.disks[A].fsyncs == fsyncs


@pytest.mark.parametrize(("message", "learner"), [(DIGESTS, B), (PULL, B), (PULL, A)], ids=["digests", "pull", "reply"])
@stepped
async def test_an_exchange_ends_as_soon_as_either_node_knows_a_newer_ring(cluster, message, learner):
    cluster.write(b"v", B)
    cluster.before(message, B, lambda _: cluster.learn_newer_ring(learner))
    with pytest.raises(StaleRing):
        await cluster.nodes[A].anti_entropy.exchange(B, RING.version)
    assert (cluster.held().keys(), list(cluster.sent)[-1]) == ({B}, (message, B))


@stepped
async def test_a_key_that_the_other_node_drops_during_an_exchange_is_not_written(cluster):
    cluster.write(b"v", B)
    replica = cluster.nodes[B].replica
    cluster.before(PULL, B, lambda _: replica.drop(KEY, replica.digest(KEY)))
    await cluster.nodes[A].anti_entropy.exchange(B, RING.version)
    assert cluster.nodes[A].store.total_bytes == 0


@stepped
async def test_a_batch_ends_with_the_copy_that_reaches_its_bytes(cluster, monkeypatch):
    monkeypatch.setattr(transfer, "BATCH_BYTES", 1500)
    keys = list(islice(keys_of(A, B, E), 3))
    for key in keys:
        cluster.write(bytes(1000), B, key=key)
    assert list(await cluster.nodes[A].peers.ask(B, PULL, keys)) == keys[:2]
