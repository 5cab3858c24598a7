"""The cases of the key-value store for graceful shutdown, clocks, DNS and readiness."""

import asyncio

from kvstore.stats import stats_of
from tests.contracts.cases import Clocks, Names, Ready, Scenario, Stop
from tests.contracts.servers.kv.subjects import OneNode, ThreeNodes


class Lazy(OneNode):
    """Its replies do not wait for the disk, so the shutdown must sync."""

    options = "--sync everysec"


class ThreeLazy(ThreeNodes):
    options = "--sync everysec"


async def a_tombstone_is_collected(subject):
    await subject.all_succeed([(b"SET", b"brief", b"x")])
    await subject.all_succeed([(b"DEL", b"brief")])
    await subject.until(lambda: not any(stats_of(node)["tombstones"] for node in subject.nodes()))


class NoRepair(ThreeNodes):
    options = "--anti-entropy-interval 0"


async def a_copy_grows_old_during_a_sleep(subject):
    """A copy that is older than the grace of tombstones could bring a deleted key back."""
    await subject.start()
    await subject.put([1])
    await asyncio.sleep(1)
    subject.world.suspend("n1")
    await subject.put([2])
    subject.world.wake("n1", skipped_s=60)
    await asyncio.sleep(1)
    assert [len(node.store) for node in subject.nodes()] == [1, 2, 2]


async def a_later_write_wins_although_the_clock_was_set_back(subject):
    await subject.start()
    await subject.all_succeed([(b"SET", b"key", b"earlier")], "n1")
    for name in subject.hosts:
        subject.world.set_clock(name, -3_600_000)
    await subject.all_succeed([(b"SET", b"key", b"later")], "n2")
    await subject.stop()
    await subject.start()
    assert await subject.all_succeed([(b"GET", b"key")], "n3") == [b"later"]


async def get_all(subject):
    return await subject.all_succeed(((b"GET", b"%d" % int(item.split()[1])) for item in sorted(subject.owed)), "n1")


STOPS = {"one node": Stop(Lazy), "three nodes": Stop(ThreeLazy)}
CLOCKS = {
    "three nodes": Clocks(ThreeNodes, a_tombstone_is_collected, blames="suspects|is down"),
    "a late copy": Scenario(NoRepair, a_copy_grows_old_during_a_sleep),
    "a clock that is set back": Scenario(ThreeNodes, a_later_write_wins_although_the_clock_was_set_back),
}
NAMES = {"three nodes": Names(ThreeNodes, ("n1", "n3"), ThreeNodes.is_settled)}
READY = {
    "one node": Ready(OneNode, get_all),
    "three nodes": Ready(ThreeLazy, get_all, "1 more of the members n2, n3"),
}
