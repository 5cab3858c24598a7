"""SWIM's table, what one ping carries, and when a node suspects a member.  Only the node A sends pings by itself."""

import logging
from asyncio import get_running_loop, sleep
from random import Random
from unittest.mock import Mock, patch

import pytest

from kvstore.cluster.membership import ALIVE, DEAD, SUSPECT, Membership
from kvstore.network.peers import SLOW_AFTER_S
from kvstore.wire.peer import PING, PING_REQ
from tests.kvstore.guards.stepped import RING, A, B, C, D, E, stepped


def membership():
    table = Membership("a", Random(1), 3, lambda *change: None)
    table.hear({name: (5, ALIVE, (name, 1)) for name in "bcdx"}, "abcd")
    return table


@pytest.mark.parametrize(
    ("rumours", "believed"),
    [
        ([(5, SUSPECT), (5, ALIVE)], SUSPECT),
        ([(5, SUSPECT), (6, ALIVE)], ALIVE),
        ([(5, DEAD), (5, SUSPECT)], DEAD),
        ([(5, DEAD), (6, ALIVE)], ALIVE),
        ([(4, DEAD)], ALIVE),
    ],
)
def test_rumours_override_each_other_as_in_swim(rumours, believed):
    for order in (rumours, rumours[::-1]):
        table = membership()
        for rumour in order:
            table.hear({"b": (*rumour, ("b", 1))}, "abcd")
        assert table.table["b"].status == believed


def test_a_member_denies_its_death_with_the_next_incarnation():
    table = membership()
    table.hear({"a": (9, DEAD, ("old", 1))}, "abcd")
    assert table.table["a"][:2] == (10, ALIVE)


def test_every_member_is_pinged_in_its_turn_and_a_suspect_dies_after_its_rounds():
    table = membership()
    table.suspect("b", 5)
    assert (sorted(table.next_round() for _ in range(3)), table.is_up("b")) == (["b", "c", "d"], True)
    table.next_round()
    assert not table.is_up("b")


def belief(cluster, believer, name):
    return cluster.nodes[believer].view.membership.table[name].status


async def share_the_ring_and_the_buckets(cluster):
    """Give A and B the same fingerprint.  Until then each reply brings the cluster state, which has rumours too."""
    await cluster.nodes[A].gossip.ping(B)
    await cluster.nodes[B].gossip.ping(A)


async def probe(cluster, target):
    """Let A play a round in which `target` has its turn."""
    cluster.nodes[A].view.membership.next_round = lambda: target
    cluster.nodes[A].gossip.round()
    await sleep(5)


@stepped
async def test_a_ping_carries_rumours_in_both_directions(cluster):
    await share_the_ring_and_the_buckets(cluster)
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
async def test_a_reply_brings_no_news_if_the_fingerprints_are_equal(cluster):
    await share_the_ring_and_the_buckets(cluster)
    with patch.object(cluster.nodes[A].view, "learn") as learn:
        assert await cluster.nodes[A].gossip.ping(B)
    learn.assert_not_called()


@stepped
async def test_a_late_reply_is_no_answer_but_its_rumours_count(cluster):
    cluster.believe_dead(B, D)
    cluster.delays[B] = 2 * SLOW_AFTER_S
    assert not await cluster.nodes[A].gossip.ping(B)
    await sleep(2 * SLOW_AFTER_S)
    assert belief(cluster, A, D) == DEAD


@pytest.mark.parametrize(
    ("round_trips", "is_in_time"),
    [([0.6, 1.1], True), ([0.6, 1.3], False), ([0.6, 0.1, 1.1], False), ([2, 2.9], True), ([2, 3.1], False)],
)
@stepped
async def test_a_slow_member_gets_twice_its_last_round_trip_up_to_the_failure_timeout(cluster, round_trips, is_in_time):
    node = cluster.start(A, "--failure-timeout", "3")
    for seconds in round_trips:
        cluster.delays[B] = seconds
        has_answered = await node.gossip.ping(B)
        await sleep(seconds)
    assert has_answered == is_in_time


@pytest.mark.parametrize(("round_trip", "aborts"), [(2.9, 0), (3.1, 1)])
@stepped
async def test_a_reply_that_takes_longer_than_the_failure_timeout_ends_the_connection(cluster, round_trip, aborts):
    node = cluster.start(A, "--failure-timeout", "3")
    route = Mock(is_open=True)
    cluster.delays[B] = round_trip
    with patch.object(node.peers, "route", return_value=route):
        await node.gossip.ping(B)
        await sleep(round_trip)
    assert route.channel.abort.call_count == aborts


@stepped
async def test_news_is_spread_to_the_members_that_are_up_and_those_that_reply_are_returned(cluster):
    cluster.believe_dead(A, B)
    cluster.silent.add(C)
    assert await cluster.nodes[A].gossip.spread() == [D, E]
    assert cluster.requests_sent(PING) == {C: 1, D: 1, E: 1}


@stepped
async def test_a_ping_that_has_failed_does_not_wait_for_its_timeout(cluster):
    cluster.silent.add(B)
    began = get_running_loop().time()
    assert not await cluster.nodes[A].gossip.ping(B, seconds=60)
    assert get_running_loop().time() - began < 1


@stepped
async def test_a_member_that_answers_an_indirect_ping_is_not_suspected(cluster):
    """Only the last of three helpers gets a reply, and that takes longer than one round trip may."""
    cluster.silent.add(B)
    cluster.before(PING, B, lambda cluster: cluster.silent.clear(), number=4)
    cluster.delays = dict.fromkeys((C, D, E), 1.5 * SLOW_AFTER_S)
    await probe(cluster, B)
    assert (belief(cluster, A, B), cluster.requests_sent(PING_REQ)) == (ALIVE, {C: 1, D: 1, E: 1})


@stepped
async def test_a_member_that_answers_nobody_is_suspected_and_the_log_says_so(cluster, caplog):
    caplog.set_level(logging.INFO, "kvstore")
    cluster.silent = {B, C}  # the error of the helper C is no reply from B
    await probe(cluster, B)
    assert belief(cluster, A, B) == SUSPECT
    assert "a suspects b: no reply, even via " in caplog.text


@stepped
async def test_a_node_that_leaves_the_ring_logs_no_suspicion(cluster, caplog):
    caplog.set_level(logging.INFO, "kvstore")
    cluster.nodes[A].view.change(RING.left_by(A))
    cluster.silent.add(B)
    await probe(cluster, B)
    assert belief(cluster, A, B) == SUSPECT
    assert "suspects" not in caplog.text


@stepped
async def test_a_member_that_raises_its_incarnation_during_a_probe_is_not_suspected(cluster):
    refutation = {B: (2, ALIVE, (B, 1))}
    cluster.silent.add(B)
    cluster.before(PING, B, lambda _: cluster.nodes[A].view.membership.hear(refutation, RING.members))
    await probe(cluster, B)
    assert belief(cluster, A, B) == ALIVE


@stepped
async def test_no_indirect_ping_is_spent_on_a_member_that_answers_or_is_known_to_be_dead(cluster):
    cluster.silent.add(B)
    cluster.believe_dead(A, B)
    await probe(cluster, B)
    await probe(cluster, C)
    assert cluster.requests_sent(PING_REQ) == {}
