"""What one ping carries, and when a node suspects a member.  Only the node A sends pings by itself."""

import logging
from asyncio import get_running_loop, sleep

from kvstore.cluster.membership import ALIVE, DEAD, SUSPECT
from kvstore.wire.peer import PING, PING_REQ
from tests.kvstore.guards.stepped import RING, A, B, C, D, E, stepped


def belief(cluster, believer, name):
    return cluster.nodes[believer].view.membership.table[name].status


async def probe(cluster, target):
    """Let A play a round in which `target` has its turn."""
    cluster.nodes[A].view.membership.next_round = lambda: target
    cluster.nodes[A].gossip.round()
    await sleep(5)


@stepped
async def test_a_ping_carries_rumours_in_both_directions(cluster):
    cluster.believe_dead(A, C)
    cluster.believe_dead(B, D)
    assert await cluster.nodes[A].gossip.ping(B)
    assert (belief(cluster, B, C), belief(cluster, A, D)) == (DEAD, DEAD)


@stepped
async def test_the_reply_to_a_ping_brings_a_newer_ring(cluster):
    cluster.learn_newer_ring(B)
    await cluster.nodes[A].gossip.ping(B)
    assert cluster.nodes[A].view.ring.version == RING.version + 1


@stepped
async def test_a_ping_that_has_failed_does_not_wait_for_its_timeout(cluster):
    cluster.silent.add(B)
    began = get_running_loop().time()
    assert not await cluster.nodes[A].gossip.ping(B, seconds=60)
    assert get_running_loop().time() - began < 1


@stepped
async def test_a_member_that_answers_an_indirect_ping_is_not_suspected(cluster):
    cluster.silent.add(B)
    cluster.before(PING, B, lambda cluster: cluster.silent.clear(), number=2)
    await probe(cluster, B)
    assert (belief(cluster, A, B), cluster.asked(PING_REQ)) == (ALIVE, {C: 1, D: 1, E: 1})


@stepped
async def test_a_member_that_answers_nobody_is_suspected_and_the_log_says_so(cluster, caplog):
    caplog.set_level(logging.INFO, "kvstore")
    cluster.silent.add(B)
    await probe(cluster, B)
    assert belief(cluster, A, B) == SUSPECT
    assert "a suspects b: no reply, even via " in caplog.text


@stepped
async def test_no_indirect_ping_is_spent_on_a_member_that_answers_or_is_known_to_be_dead(cluster):
    cluster.silent.add(B)
    cluster.believe_dead(A, B)
    await probe(cluster, B)
    await probe(cluster, C)
    assert cluster.asked(PING_REQ) == {}
