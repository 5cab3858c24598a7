"""The bugs that `mini simulate redis-cluster --bug NAME` plants.  chaos/planted.py explains the columns."""

from functools import partial

from chaos.planted import Bug, Change
from chaos.redis_cluster.scenario import Plan
from chaos.redis_cluster.simulated import Shape, judge_shape, with_slow_disks
from miniredis.cluster import routing
from miniredis.cluster.cluster import Cluster
from miniredis.cluster.failover import Failover
from miniredis.cluster.failures import Failures
from miniredis.cluster.gossip import Gossiping
from miniredis.cluster.migration import Migration
from miniredis.cluster.sockets import Inbound
from miniredis.replication.doubt import Doubt
from simulation.world import Scenario


def under(
    *operations: str, outage: str = "", storm: tuple[str, ...] = (), replicas: tuple[int, ...] = (1, 0, 0)
) -> Scenario[object]:
    return partial(judge_shape, shape=Shape(Plan(operations, outage, storm), replicas=replicas))


def _with_slow_disks(*rounds: str) -> Scenario[object]:
    return partial(judge_shape, shape=with_slow_disks(rounds))


# fmt: off
BUGS = [
    Bug("migrate-holds-nothing", "A key in flight takes writes, which its copy on the target lacks.",
        Change(Migration.holds, "not self.keys.isdisjoint(keys)", "False"),
        verdict="without a cause", needs=under("reshard", "reshard", "reshard"), seed=2),
    Bug("asking-not-required", "The target of a move serves every client, and so creates keys that the source still has.",
        Change(routing._as_new_owner, "query.has_said_asking", "True"),
        verdict="BUSYKEY", needs=under("reshard", "reshard", "reshard"), seed=3),
    Bug("source-drops-unmoved-keys", "The source of a move deletes its keys when `fix` claims the slot for the target.",
        Change(Gossiping._accept_claim, "lost & ~unmoved", "lost"),
        verdict="without a cause", needs=under("fix a move", "fix a move"), seed=1),
    Bug("fix-claims-too-early", "A node announces the claim that `fix` gives it, before the old owner has let the slot go.",
        Change(Cluster._announce_changes, "not self.defers_announcement", "True"),
        verdict="without a cause", needs=under("fix a forgotten move"), seed=2),
    Bug("no-pause", "In a manual failover, the master goes on taking writes.",
        Change(Failover._pause_for, "set_for_failover(True)", "set_for_failover(False)"),
        verdict="without a cause", needs=under("manual failover", "manual failover"), seed=1),
    Bug("vote-not-saved", "A master sends its vote before it is durable.",
        Change(Failover._consider_vote, "self.cluster.save()", "pass"),
        verdict="a restart would forget it", needs=under("manual failover"), seed=1),
    Bug("votes-twice", "A master votes for a second replica in the same epoch.",
        Change(Failover._reason_to_deny, "view.last_vote_epoch == view.current_epoch", "False"),
        verdict="voted twice", needs=under(storm=("forced failovers",), replicas=(1, 1, 0)), seed=10),
    Bug("any-claim-wins", "A node believes the latest claim to a slot, instead of the one with the highest epoch.",
        Change(Gossiping._accept_claim, "node.config_epoch >= claimant.config_epoch", "node is claimant"),
        verdict="without a cause|does not serve all slots", needs=under(outage="partition"), seed=1),
    Bug("minority-serves", "A master serves although it reaches no majority.",
        Change(Cluster._update_state, "len(reachable) >= view.majority", "True"),
        verdict="takes writes in a minority", needs=under(outage="bus partition"), seed=1),
    Bug("all-must-agree", "A failure needs the reports of all masters, so also that of the failed one.",
        Change(Failures._fail_if_agreed, "self.view.majority", "len(self.view.voters)"),
        verdict="no progress during the outage", needs=under(outage="kill"), seed=1),
    Bug("paused-master-has-no-doubt", "A master that was frozen acknowledges writes alone, as in Redis.",
        Change(Doubt.confirmed_offset, "if not witnesses:", "if True:"),
        verdict="without a cause", needs=_with_slow_disks("pause"), seed=3),
    Bug("bus-ignores-hung-disk", "A master whose disk hangs still answers on the bus, so nobody replaces it.",
        Change(Inbound.put, "not self.bus.gives_way", "True"),
        verdict="no progress while one disk hangs", needs=_with_slow_disks("hung disk"), seed=3),
]
# fmt: on
