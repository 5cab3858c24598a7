"""While no owner of a key can be reached, reads and writes meet at the same fallbacks."""

import asyncio

import pytest

from chaos.redis.wire import ReplyError
from kvstore.network.peers import SLOW_AFTER_S
from kvstore.requests.coordinator import Coordinator
from tests.kvstore.rig import NO_TREES, fails_with_bug, simulated


async def overwrite_and_delete(rig, first, last):
    """Write through the first fallback and then through the last one, and check what each of the two reads."""
    await rig.call(first, "SET", "k", "old")
    await rig.call(last, "SET", "k", "new")
    assert [await rig.call(name, "GET", "k") for name in (first, last)] == [b"new", b"new"]
    assert await rig.call(last, "DEL", "k") == 1
    assert [await rig.call(name, "GET", "k") for name in (first, last)] == [None, None]


@pytest.mark.parametrize(("action", "victims"), [("kill", 1), ("kill", 3), ("pause", 1), ("pause", 3)])
@simulated("--n-val 1")
async def test_a_read_finds_the_last_write_or_delete_through_any_node(rig, action, victims):
    order = rig.order()
    await rig.do(action, *order[:victims], then=0)
    await overwrite_and_delete(rig, order[victims], order[-1])


@pytest.mark.parametrize("victims", [1, 2, 3])
@simulated()
async def test_with_three_replicas_it_does_so_whichever_owners_are_down(rig, victims):
    order = rig.order()
    await rig.do("kill", *order[:victims])
    await overwrite_and_delete(rig, order[victims], order[-1])


@simulated("--n-val 2", NO_TREES)
async def test_the_copy_of_a_coordinator_behind_the_first_fallbacks_is_one_more_hint(rig):
    a, b, c, d, e = rig.order()
    await rig.do("kill", a, b)
    await rig.call(e, "SET", "k", "v")
    assert (rig.holders(), await rig.call(c, "GET", "k")) == ({c, d, e}, b"v")
    await rig.do("start", a, b, then=10)
    assert rig.holders() == {a, b}


@pytest.mark.parametrize("isolated_s", [0, 10])
@simulated("--n-val 1", NO_TREES)
async def test_an_isolated_node_takes_a_write_with_w_1_and_hands_it_over_later(rig, isolated_s):
    *others, last = rig.order()
    rig.world.network.partition([last], others)
    await asyncio.sleep(isolated_s)
    await rig.call(last, "KV.PUT", "k", "v", "W", 1)
    rig.world.network.heal()
    await asyncio.sleep(10)
    assert (rig.holders(), await rig.call(others[0], "GET", "k")) == ({others[0]}, b"v")


@simulated("--n-val 1", f"--request-timeout {3 * SLOW_AFTER_S}")
async def test_an_isolated_node_does_not_wait_for_one_silent_fallback_after_the_other(rig):
    *others, last = rig.order()
    rig.world.network.partition([last], others)
    try:
        await rig.call(last, "KV.PUT", "k", "v", "W", 1)
    except ReplyError as error:
        pytest.fail(str(error))
    assert rig.holders() == {last}


def test_it_would_time_out_if_it_did():
    test = test_an_isolated_node_does_not_wait_for_one_silent_fallback_after_the_other
    fails_with_bug(test, Coordinator, "_route_write", "self._nudge_fallbacks(preference.fallbacks)", "pass")


@simulated("--n-val 2")
async def test_an_isolated_node_cannot_meet_w_2(rig):
    *others, last = rig.order()
    rig.world.network.partition([last], others)
    with pytest.raises(ReplyError, match="W-value unsatisfied: 1/2"):
        await rig.call(last, "KV.PUT", "k", "v", "W", 2)
