"""The invariant about refilling.  Seeds seldom reach it, since the pushes of other nodes fill a wiped one first."""

from chaos.kv.invariants_of_replies import Promises
from kvstore.repair.anti_entropy import AntiEntropy
from tests.kvstore.rig import NO_TREES, fails_with_bug, simulated


@simulated(NO_TREES, "--sync everysec", nodes=3)  # otherwise the read itself would wait for the fsync
async def test_a_node_counts_as_refilled_only_when_what_it_has_pulled_is_durable(rig):
    await rig.fill(10)
    await rig.do("wipe", "n3")
    await rig.do("start", "n3", then=2.1)
    node, violations = rig.nodes["n3"], []
    Promises(node, violations)
    await rig.world.spawn("n3", node.anti_entropy.round())
    await rig.call("n1", "KV.GET", "0", "R", 3)
    assert (node.view.refilling, violations) == (False, [])


def test_a_refill_without_an_fsync_is_noticed():
    test = test_a_node_counts_as_refilled_only_when_what_it_has_pulled_is_durable
    fails_with_bug(test, AntiEntropy, "_end_refill", "await self.until_durable()", "pass")
