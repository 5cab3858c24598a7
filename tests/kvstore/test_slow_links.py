"""A slow link holds up neither the background work for other keys, nor the requests that other nodes can serve."""

import logging
import re
from asyncio import sleep
from functools import partial

import pytest

from chaos.kv.simulated_cluster import BUCKET, PEER_PORT
from kvstore.cluster.buckets import quorum_of
from kvstore.errors import KvError
from kvstore.replica import Change
from simulation.flow import Flow
from tests.kvstore.rig import NO_HINTS, NO_TREES, simulated

SMALL_KEYS = 60
LARGE = bytes(1_500_000)
SLOW_BYTES_PER_S = 200_000
SLOW_S = 0.2


@pytest.fixture
def bandwidth(monkeypatch):
    """Return a dict in which a test can set the bytes per second of each peer connection from or to a host."""
    limits = {}
    enqueue = Flow._enqueue

    def throttled(flow, item, gap):
        is_between_nodes = PEER_PORT in (flow.source.local[1], flow.target.local[1])
        for host in flow.path:
            if host in limits and is_between_nodes and isinstance(item, bytes):
                flow._last_arrival = max(flow._last_arrival, flow.network.loop.now) + len(item) / limits[host]
        enqueue(flow, item, gap)

    monkeypatch.setattr(Flow, "_enqueue", throttled)
    return limits


def warnings_in(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


def has_large(rig, name):
    return bool(rig.nodes[name].replica.digest(BUCKET + b"large"))


# A large copy


@pytest.mark.heavy
@simulated(NO_TREES, nodes=1)
async def test_a_join_gets_the_other_keys_and_waits_for_a_large_copy(rig, bandwidth, caplog):
    await rig.fill(SMALL_KEYS)
    await rig.call("n1", "SET", "large", LARGE)
    bandwidth["n2"] = SLOW_BYTES_PER_S
    await rig.do("start", "n2", then=12)
    assert (len(rig.nodes["n2"].store), rig.nodes["n2"].view.ring.is_stable) == (SMALL_KEYS, False)

    # The pauses are 10, 20 and 40 s, so the next minute has two tries.
    sent_before = rig.total("peer_bytes_sent")
    await sleep(60)
    assert (rig.total("peer_bytes_sent") - sent_before) // len(LARGE) == 2
    [warning] = warnings_in(caplog)
    assert re.match(r"The copy of redis/large has 1,500,\d+ bytes, .* from n1 to n2 .*--request-timeout", warning)

    bandwidth.clear()
    await rig.formed(2)
    assert has_large(rig, "n2")


@pytest.mark.heavy
@pytest.mark.parametrize("repairer", ["n1", "n3"], ids=["push", "pull"])
@simulated(NO_TREES, nodes=3)
async def test_anti_entropy_repairs_the_other_keys_and_a_smaller_large_copy(rig, bandwidth, repairer):
    await rig.do("kill", "n3")
    await rig.call("n1", "SET", "large", LARGE)
    await rig.call("n1", "SET", "medium", bytes(530_000))
    await rig.fill(SMALL_KEYS)
    await rig.do("start", "n3", then=2)
    bandwidth["n3"] = SLOW_BYTES_PER_S

    differed = await rig.world.spawn(repairer, rig.nodes[repairer].anti_entropy.round())
    assert (len(rig.nodes["n3"].store), has_large(rig, "n3")) == (SMALL_KEYS + 1, False)
    assert differed.keys() <= {"n2"}, "an exchange that has left a copy behind does not count as finished"
    assert rig.nodes[repairer].counts["keys_repaired"] == SMALL_KEYS + 1


@pytest.mark.heavy
@simulated(NO_TREES, NO_HINTS, nodes=4)
async def test_a_fallback_hands_over_the_other_hints_and_keeps_a_large_one(rig, bandwidth):
    owner, _, _, fallback = rig.order(b"large")
    writer = rig.order(b"large")[1]
    await rig.do("kill", owner, then=2)
    await rig.call(writer, "SET", "large", LARGE)
    for number in range(SMALL_KEYS):
        await rig.call(writer, "SET", number, "v")
    await rig.do("start", owner, then=2)
    hints = rig.nodes[fallback].hints
    assert hints.held.count() > 10

    bandwidth[owner] = SLOW_BYTES_PER_S
    await rig.world.spawn(fallback, hints.round())
    assert (hints.held.count(), has_large(rig, fallback), has_large(rig, owner)) == (1, True, False)

    bandwidth.clear()
    await sleep(10)
    await rig.world.spawn(fallback, hints.round())
    assert (hints.held.count(), has_large(rig, owner)) == (0, True)


# A slow owner


def slow_down(rig, slow_name):
    for name in rig.nodes:
        rig.world.network.slow(name, slow_name, SLOW_S)
        rig.world.network.slow(slow_name, name, SLOW_S)


async def latencies_of_writes(rig, count, per_second):
    """Let n1 take writes at a steady rate, and return how many virtual seconds each has taken."""
    node = rig.nodes["n1"]
    quorum = quorum_of(node.view.properties(BUCKET), {})
    latencies = []

    def on_reply(began, result):
        assert not isinstance(result, KvError)
        latencies.append(rig.world.loop.now - began)

    async def write():
        for number in range(count):
            reply = partial(on_reply, rig.world.loop.now)
            node.coordinator.put(BUCKET + b"%d" % number, Change(b"v", {}, True), quorum, False, reply)
            await sleep(1 / per_second)

    await rig.world.spawn("n1", write())
    await rig.until(lambda: len(latencies) == count)
    return latencies


@pytest.mark.heavy
@pytest.mark.parametrize(("count", "per_second"), [(600, 600), (100, 27)], ids=["busy", "with pauses"])
@simulated(NO_TREES, NO_HINTS)
async def test_no_write_waits_for_one_slow_node(rig, count, per_second):
    """With pauses, the late replies of the slow node are the only ones that have just arrived."""
    slow_down(rig, "n3")
    latencies = await latencies_of_writes(rig, count, per_second)
    assert max(latencies) < SLOW_S


@pytest.mark.heavy
@simulated(NO_TREES, NO_HINTS)
async def test_if_no_owner_is_prompt_a_write_goes_to_one_that_was_heard_without_a_nudge(rig):
    key = next(key for key in (b"%d" % number for number in range(100)) if "n1" not in rig.order(key)[:3])
    slow_down(rig, "n1")
    await rig.call("n1", "GET", key)
    began = rig.world.loop.now
    await rig.call("n1", "SET", key, "v")
    assert 2 * SLOW_S < rig.world.loop.now - began < 3 * SLOW_S  # one round trip
