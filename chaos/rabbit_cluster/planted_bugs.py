"""The bugs that `mini simulate rabbit-cluster --bug NAME` plants.  chaos/planted.py explains the columns."""

from dataclasses import replace
from functools import partial
from typing import Any

from chaos.planted import Bug, Change
from chaos.rabbit.clients import Workload
from chaos.rabbit_cluster.scenario import Plan
from chaos.rabbit_cluster.scenes import a_worker_returns_its_jobs
from chaos.rabbit_cluster.simulated import SMALL_BACKLOG, Shape, judge_rabbit_cluster, judge_shape
from minirabbit.cluster import commit, handlers, snapshots
from minirabbit.cluster.consensus import Consensus
from minirabbit.cluster.forwarding import Forwarder
from minirabbit.cluster.home import Home
from minirabbit.cluster.hosts import QuorumHost
from minirabbit.cluster.letter_intake import LetterIntake
from minirabbit.cluster.member import Member
from minirabbit.cluster.outbox import Outbox
from minirabbit.cluster.proposals import Proposals
from minirabbit.cluster.queue_server import QueueServer
from minirabbit.cluster.replica import Replica
from minirabbit.cluster.state_machine import StateMachine
from minirabbit.cluster.transit import Transit
from simulation.world import Scenario, World

WORKLOAD = Workload(think_s=0.3, at_once=3, persistent=1.0, transactions=0.0, largest=20, prefetches=(2, 5))
REJECTING = replace(WORKLOAD, returns=0.0, rejects=0.9)
SLOW_DISKS = partial(judge_rabbit_cluster, slow_disks=True)


def under(
    route: str,
    *storm: str,
    outage: tuple[str, str] | None = None,
    snapshot_after: int = 0,
    small_limits: bool = False,
    stops: str = "none",
    clocks: str = "right",
    sleeps: bool = False,
    fills_disk: bool = False,
    absence: str = "none",
    reuses_name: bool = False,
    change: str = "none",
    client_dies: bool = False,
    **fields: Any,
) -> Scenario[object]:
    """Return the scenario with this route, a storm of these faults, an outage, and these `fields` in its plan."""
    plan = Plan(
        (outage,) if outage else (), routes=(route,), publishers=1, consumers=1, workload=WORKLOAD, timeout_s=12
    )
    shape = Shape(
        replace(plan, **fields), 3, snapshot_after, storm, 3 if storm else 0, storm_s=1.0, small_limits=small_limits
    )
    shape = replace(shape, stops=stops, clocks=clocks, sleeps=sleeps, fills_disk=fills_disk, reuses_name=reuses_name)
    shape = replace(shape, change=change, client_dies=client_dies, absence=absence)

    async def judge(world: World) -> object:
        return await judge_shape(world, shape)

    return judge


KILLED_LEADER = ("kill", "leader")
CUT_OFF_FOLLOWER = ("split", "follower")

# fmt: off
BUGS = [
    # The log
    Bug("resent-entry-applied", "An entry that was sent to two leaders is applied twice.",
        Change(StateMachine._apply_batch, "batch.sequence <= incarnation.last_sequence", "False"),
        verdict="delivered before", needs=under("news", "reset"), seed=5),
    Bug("entry-not-resent", "A node does not send its open entries to a new leader.",
        Change(Proposals.send_again, "self._send(entry)", "_ or self._send(entry)"),
        verdict="no progress during an outage", needs=under("nowhere", outage=KILLED_LEADER), seed=1),
    Bug("confirm-before-commit", "A node confirms a publish as soon as it has put it into its outbox.",
        Change(Outbox.publish, "self._publishers.append(on_answer)", "on_answer(True)"),
        verdict="without a majority", needs=under("nowhere", outage=CUT_OFF_FOLLOWER), seed=2),
    Bug("own-clock-in-apply", "A replica uses its node's clock instead of the time in the entry.",
        Change(Replica._advance_time, "entry_ms)", "self.broker.now_ms)"),
        verdict="different states", needs=under("delay"), seed=1),
    Bug("emptied-node-votes", "A node with an empty folder votes at once, although it may have forgotten entries.",
        Change(Consensus.start_if_safe, "(None in terms and not self._file.may_vote)", "not terms"),
        verdict="different states|is lost", needs=under("news", "empty"), seed=13),
    Bug("log-never-upgraded", "The log keeps the rules of 0.8.0, under which a requeue into a full queue drops messages.",
        Change(Member.upgrade_log, "if is_due and", "if False and"),
        verdict="never done", needs=a_worker_returns_its_jobs, seed=1),
    # Snapshots
    Bug("snapshot-forgets-upgrade", "A snapshot does not restore the format of the log, so its node has older rules.",
        Change(snapshots.restore, 'head.get("log_format", OLDEST_FORMAT)', "OLDEST_FORMAT"),
        verdict="different states", needs=under("short", "kill", snapshot_after=1000), seed=1),
    Bug("snapshot-forgets-numbers", "A snapshot does not restore how many deliveries a channel has had.",
        Change(snapshots._restore_member, "channel.last_delivery = last_delivery", "pass"),
        verdict="different states", needs=under("news", "kill", snapshot_after=1000), seed=1),
    Bug("snapshot-mixes-bodies", "A snapshot gives every shared body the number of the first one.",
        Change(snapshots._rows, "numbers[id(body)] = len(numbers)", "numbers[id(body)] = 0"),
        verdict="different states", needs=under("news", "kill", snapshot_after=1000, small_limits=True), seed=2),
    # Members come and go
    Bug("deliveries-stay-down", "The deliveries of a node that is down are not requeued.",
        Change(StateMachine.end, "self._queues.close(clients, clients.channels)", "pass"),
        verdict="do not come again", needs=under("nowhere", outage=KILLED_LEADER), seed=1),
    Bug("down-requeues-all", "If one node is down, the deliveries of all nodes are requeued.",
        Change(StateMachine.end, "self._queues.close(clients, clients.channels)",
               "for each in self.incarnations.values():\n    self._queues.close(each.clients, each.clients.channels)"),
        verdict="it came back", needs=under("nowhere", outage=KILLED_LEADER), seed=1),
    Bug("election-closes-clients", "Every node closes its clients when a new leader is elected.",
        Change(Member.on_leader, "self._renew_lease()", 'self.pause("of an election")'),
        verdict="was in the majority|must serve has failed", needs=under("nowhere", outage=KILLED_LEADER), seed=1),
    Bug("minority-serves-on", "A node goes on serving when its lease has ended.",
        Change(Member.check_lease, "self.serving and self.now_ms >= self._lease_ends_ms", "False"),
        verdict="in place of CONNECTION_FORCED", needs=under("nowhere", outage=CUT_OFF_FOLLOWER), seed=1),
    Bug("binding-answered-early", "A binding is answered as soon as the client's own node has applied it.",
        Change(Member._is_applied_everywhere, "self.peers[node].applied >= index", "True"),
        verdict="binding of .* was answered", needs=under("nowhere", "split"), seed=3),
    Bug("backlog-unlimited", "A full backlog raises no alarm.",
        Change(Member._is_backlog_full, "return self.replica", "return False and self.replica"),
        verdict="confirmed during an alarm", needs=under("nowhere", backlog_limit=SMALL_BACKLOG), seed=1),
    # Queues
    Bug("prefetch-not-sent", "The prefetch of a consumer does not reach its quorum queue.",
        Change(handlers.consume, "prefetch = prefetch or QUORUM_PREFETCH", "prefetch = QUORUM_PREFETCH"),
        verdict="more than its prefetch", needs=under("solo"), seed=3),
    Bug("count-from-replica", "A passive declare is answered by the client's own node, and so overtakes the acks before it.",
        Change(handlers.declare, 'yield from ask(queue, "count", queue.number)', "(queue.local or queue).ready_count, 0"),
        verdict="it came back", needs=under("nowhere", outage=CUT_OFF_FOLLOWER), seed=1),
    Bug("classic-confirm-early", "A home node confirms a message before its message log is durable.",
        Change(Home._answer_publish, "if logged:", "if False:"),
        verdict="is lost", needs=under("chores", "blackout"), seed=6),
    Bug("classic-purge-early", "A home node answers a purge before its message log is durable.",
        Change(Home._answer_purge, "written_batch > store.durable_batch", "False"),
        verdict="undone an answered queue.purge", needs=under("nowhere", change="purge"), seed=11),
    Bug("commit-answered-early", "A transaction is answered as soon as its messages are in the outboxes.",
        Change(commit._publish, "yield all_of(answers)", "yield all_of([])"),
        verdict="is lost", needs=under("news", "blackout", workload=replace(WORKLOAD, transactions=1.0)), seed=3),
    Bug("commit-dies-with-client", "A commit that waits for room in an outbox is dropped when its connection ends.",
        Change(commit._publish, "yield room", "yield room\nif not node.is_open(channel):\n    return False"),
        verdict="a part of the transaction stays: [1-9] of", needs=under("nowhere", client_dies=True), seed=1),
    Bug("close-overtakes-commit", "The channel of a dead client is closed before its commit has sent the acks.",
        Change(Forwarder._close_channels, "if session in self._commits:", "if False:"),
        verdict="12 of its 12 messages are there, and its job is back", needs=under("nowhere", client_dies=True), seed=1),
    Bug("letter-not-held", "A quorum queue lets go of a dead letter before the classic target has it.",
        Change(QuorumHost._offer_letter, "return UNDER_WAY", 'return ""'),
        verdict="is lost", needs=under("pledges", "blackout"), seed=2),
    Bug("snapshot-skips-letters", "No replica keeps the dead letters for a classic queue, so its home misses some.",
        Change(QuorumHost._send_letter, "self.log_format >= LETTERS_FORMAT", "False"),
        verdict="is lost", needs=under("fresh", absence="stop", snapshot_after=1000, small_limits=True), seed=1),
    Bug("letter-reported-early", "A home tells the log that it has a dead letter before its message log is durable.",
        Change(LetterIntake._report_durable, " and self._undurable[0].batch <= self._store.durable_batch", ""),
        verdict="is lost", needs=under("fresh", "blackout", workload=REJECTING), seed=2),
    Bug("full-disk-drops-letters", "A home answers for a full disk as for a full queue, so the dead letter is dropped.",
        Change(QueueServer.publish, "DiskFull() if queue.accepts(message) else False", "False"),
        verdict="is lost", needs=under("errands", fills_disk=True, workload=REJECTING), seed=3),
    Bug("queue-found-by-name", "A home finds its stored queues by name, so a new queue inherits from a deleted one.",
        Change(Home.reconcile, "[number for number in self._unopened if number not in own]", "[]"),
        Change(Home.open, "recovered = None",
               "recovered = None\n"
               "self._unopened = {proxy.number if old[0][1] == proxy.name else n: old for n, old in self._unopened.items()}"),
        verdict="a message of the deleted one", needs=under("nowhere", reuses_name=True), seed=2),
    # Slow disks
    Bug("hung-leader-stays", "A leader whose disk hangs keeps its role, as if the disks of all nodes stalled.",
        Change(Consensus.keep_leader, "if is_stall_shared", "if True"),
        verdict="to serve a quorum queue without", needs=SLOW_DISKS, seed=1),
    Bug("stalled-node-declared-down", "A node whose disk stalls is declared down, and so loses its transient queues.",
        Change(Member._declare_down_if_lost, "or stays_unlinked:", "or stays_unlinked or peer.is_stalled:"),
        verdict="has not failed, and yet it has lost", needs=SLOW_DISKS, seed=1),
    Bug("waiting-home-sheds", "While a home waits for an fsync, it confirms further messages and drops them.",
        Change(Home.publish, "super().publish(origin, ticket, numbers, messages)",
               "if ticket and self._undurable:\n"
               "    return self._answer_publish(origin, ticket, [True] * len(messages), [])\n"
               "super().publish(origin, ticket, numbers, messages)"),
        verdict="is lost", needs=SLOW_DISKS, seed=1),
    # Stops and clocks
    Bug("letter-only-in-memory", "A dead letter of a classic queue waits for its target in memory, and not in the log.",
        Change(Transit.send, "durable=target.durable", "durable=False"),
        verdict="is lost", needs=under("chores", stops="one after the other", workload=REJECTING), seed=1),
    Bug("letter-before-join", "A node that starts drops the dead letters for its classic queues until it has joined.",
        Change(Member.on_joined, "letters.for_home(self.id)", "[]"),
        verdict="is lost", needs=under("fresh", stops="each in turn", workload=REJECTING), seed=1),
    Bug("leaders-own-time", "A leader writes its own time into the log, so timers stand still after a clock was ahead.",
        Change(Consensus._append, "log_time.now_ms()", "broker.clock.now_ms()"),
        verdict="messages to expire", needs=under("delay", stops="each in turn", clocks="offset"), seed=2),
    Bug("sleep-drops-queues", "A node that has only slept joins like a new process, and so loses its transient queues.",
        Change(Member.join, "self._kind_of_join()", '"join_whole"'),
        verdict="lost its transient queue", needs=under("nowhere", sleeps=True), seed=1),
    Bug("exclusive-queue-stays", "A node that has slept keeps the exclusive queues of the clients that it has closed.",
        Change(Replica._drop_transient_queues, "proxy.owner is not None or ", ""),
        verdict="outlived its connection", needs=under("nowhere", sleeps=True), seed=1),
]
# fmt: on
