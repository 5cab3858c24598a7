"""The bugs that `mini simulate redis-ha --bug NAME` plants.  chaos/planted.py explains the columns."""

from dataclasses import replace
from functools import partial
from typing import Any

from chaos.planted import Bug, Change
from chaos.redis_ha.scenario import Plan
from chaos.redis_ha.simulated import Shape, judge_shape, with_slow_disks
from miniredis.commands import server
from miniredis.gate import Gate, is_health_check
from miniredis.replication.doubt import Doubt
from miniredis.replication.full_resync import FullResync
from miniredis.replication.history import History, may_continue
from miniredis.replication.liveness import Liveness
from miniredis.replication.master import Master
from miniredis.replication.replica import Replica
from miniredis.replication.shutdown import Shutdown
from miniredis.sentinel import after_failover, reconfiguration, rules, saved_state, watching
from simulation.world import Scenario, World


def under(
    outage: str, *storm: str, min_replicas: int = 0, waitaof: bool = False, change_s: float = 0, **fields: Any
) -> Scenario[object]:
    """Return the scenario with this outage, a storm of these faults, and these `fields` in its shape."""
    plan = Plan(((outage, min_replicas),), outage_s=4, timeout_s=15, max_lag_s=1, think_s=0.25)
    plan = replace(plan, waitaof=waitaof, change_s=change_s)
    if storm:
        plan = replace(plan, storm=storm, storm_faults=3, storm_s=1)

    async def judge(world: World) -> object:
        return await judge_shape(world, Shape(plan, **fields))

    return judge


def _in_episode(episode: str, servers: int, **fields: Any) -> Scenario[object]:
    """Return the scenario that has only this episode, with these `fields` in its shape."""
    return partial(judge_shape, shape=Shape(Plan((), timeout_s=30, think_s=0.25), servers, episode=episode, **fields))


def _with_slow_disks(*rounds: str) -> Scenario[object]:
    return partial(judge_shape, shape=with_slow_disks(rounds))


# fmt: off
BUGS = [
    # Replication
    Bug("second-id-without-limit", "A promoted replica lets the old master continue behind the offset of the promotion.",
        Change(may_continue, " and replica_offset <= second_until", ""),
        verdict="different data|follows the wrong one", needs=under("pause"), seed=9),
    Bug("promoted-keeps-id", "A promoted replica goes on under the id of the old master.",
        Change(History.branch, "self.id = replication_id", "pass"),
        verdict="different data", needs=under("pause"), seed=7),
    Bug("select-forgotten", "After a partial resync, a replica forgets which database the stream had selected.",
        Change(Replica._sync_with_master, "max(history.database, 0)", "0"),
        verdict="different data", needs=under("minority", "reset"), seed=1),
    Bug("old-log-kept", "After a full resync, a replica goes on with its old append-only file.",
        Change(FullResync.replace_data, "self.files.reset_to(self._path)", "pass"),
        verdict="follows the wrong one", needs=under("split", "blackout"), seed=1),
    Bug("wait-counts-sent", "WAIT counts the replicas to which a write was sent, instead of those that have acknowledged it.",
        Change(Master.flush, "replica.sent_offset = offset", "replica.sent_offset = replica.acked_offset = offset"),
        verdict="by WAIT, but only", needs=under("split"), seed=1),
    Bug("waitaof-before-own-fsync", "WAITAOF counts the master's append-only file before its fsync.",
        Change(server.waitaof, "persistence.durable_offset >= offset", "persistence.queued_offset >= offset"),
        verdict="in the master's log by WAITAOF", needs=under("kill", waitaof=True), seed=1),
    Bug("replica-reports-before-fsync", "A replica reports an offset as durable when it is only written.",
        Change(Replica._advance_fsynced, "log.durable_offset", "log.flushed_offset"),
        verdict="replicas' logs by WAITAOF", needs=under("kill", waitaof=True), seed=1),
    Bug("durable-offset-outlives-copy", "After a full resync, a replica reports offsets of its old data as durable.",
        Change(Replica._full_resync, "self._unsynced.clear()", "pass"),
        verdict="replicas' logs by WAITAOF", needs=under("minority", "power_loss", waitaof=True, down_after_s=3), seed=28),
    Bug("closed-log-counts", "WAITAOF still counts the master's append-only file after CONFIG SET has switched it off.",
        Change(server.waitaof, "bool(engine.settings.appendonly) and ", ""),
        verdict="in the master's log by WAITAOF", needs=under("kill", waitaof=True, change_s=0.2), seed=1),
    Bug("silent-replica-counts", "A replica counts for `min-replicas-to-write`, however long it has been silent.",
        Change(Liveness.count_good, "self.lag_s(replica) <= self.settings.min_replicas_max_lag", "1"),
        verdict="had no replica", needs=under("split", min_replicas=1), seed=1),
    Bug("snapshot-dies-with-link", "A replica throws a whole snapshot away if its master dies during the loading.",
        Change(Replica.lose, "if self.is_loading:", "if False:"),
        verdict="had its whole snapshot", needs=_in_episode("the master dies while a replica loads", 2), seed=1),
    Bug("stop-leaves-replicas-behind", "A master stops without waiting for its replicas to acknowledge the last write.",
        Change(Shutdown.delay, "seconds > 0", "False"),
        verdict="lost in a graceful shutdown", needs=_in_episode("the master restarts", 2), seed=1),
    Bug("empty-master-is-copied", "A replica copies a master that has restarted without its data, as in Redis.",
        Change(Replica._full_resync, "self._master_has_lost_data(resync.origin)", "False"),
        verdict="lost in an empty restart", needs=_in_episode("the master restarts empty", 2), seed=1),
    Bug("restart-ends-refusal", "A replica that has restarted too copies an empty master at once.",
        Change(Replica._may_refuse, "return not resync.has_keys and", "return False and"),
        verdict="lost in a restart of all nodes", needs=_in_episode("all nodes restart, the master empty", 2), seed=1),
    Bug("replaced-data-not-saved", "A full resync destroys the last copy of the old data, as in Redis.",
        Change(FullResync.replace_data, "self._may_replace_last_copy()", "False"),
        verdict="has destroyed its copy", needs=_in_episode("old replicas return to a reset master", 2), seed=1),
    # A disk that stalls
    Bug("ping-waits-for-fsync", "A health check waits for the fsync like every reply, so a stall silences the master.",
        Change(is_health_check, "return True", "return False"),
        verdict="lost in a stall|only a disk has stalled", needs=_in_episode("all disks stall", 2, persistence="default"),
        seed=2),
    Bug("gate-without-limit", "No limit counts the replies that wait for an fsync.",
        Change(Gate.hold, "client.gated_bytes > BYTES_MAX", "False"),
        verdict="replies pile up", needs=_in_episode("the master's disk stalls", 2, persistence="default"), seed=1),
    Bug("master-has-no-doubt", "A master that a slow disk has silenced acknowledges writes alone, as in Redis.",
        Change(Doubt.confirmed_offset, "if not witnesses:", "if True:"),
        verdict="lost although no node has failed", needs=_with_slow_disks("disks"), seed=8),
    Bug("replicas-leave-early", "The replicas leave a silent master after 10 s.  If its disk hangs, all get too old.",
        Change(Replica.tick, "> self.settings.repl_timeout", "> 10"),
        verdict="no progress while one disk hangs", needs=_with_slow_disks("hung disk"), seed=3),
    # Sentinel
    Bug("votes-twice", "A sentinel votes again in the same epoch.",
        Change(rules.may_vote, "epoch > last_vote_epoch", "epoch >= last_vote_epoch"),
        verdict="voted twice", needs=under("minority", quorum=1), seed=1),
    Bug("vote-not-saved", "A sentinel does not save the epoch of its vote.",
        Change(saved_state.lines_of, "name, group.vote_epoch", "name, 0"),
        verdict="gone back behind its vote", needs=under("kill", "blackout"), seed=1),
    Bug("quorum-elects", "The quorum is enough to be elected, even if it is no majority.",
        Change(rules.is_elected, "max(majority_of(sentinels), quorum)", "quorum"),
        verdict="without a majority", needs=under("minority", quorum=1), seed=1),
    Bug("all-must-vote", "A leader needs the votes of all sentinels, so a failover waits for a sentinel that is away.",
        Change(rules.is_elected, "majority_of(sentinels),", "sentinels,"),
        verdict="no progress during", needs=under("split_with_sentinels"), seed=1),
    Bug("lowest-offset-wins", "The replica that has received the least is promoted.",
        Change(rules.promotion_rank, "-offset", "offset"),
        verdict="although WAIT confirmed it", needs=under("lagging_replica"), seed=2),
    Bug("any-hello-wins", "A sentinel believes the latest hello, instead of the one with the highest epoch.",
        Change(watching.take_hello, "int(config_epoch) > group.config_epoch", "int(config_epoch) != group.config_epoch"),
        verdict="gone back", needs=under("split_with_sentinels"), seed=1),
    Bug("old-master-stays", "Nobody demotes the old master when it returns.",
        Change(after_failover.correct_role, "and grace_is_over", "and grace_is_over and replica.role != MASTER"),
        verdict="does not settle on one master", needs=under("split"), seed=1),
    Bug("unconnected-is-down", "The leader ends its failover without a replica that is only restarting.",
        Change(reconfiguration.pending_replicas, "not replica.is_down", "replica.is_reachable"),
        verdict="to leave the dead master", needs=_in_episode("a replica restarts during a failover", 3), seed=1),
]
# fmt: on
