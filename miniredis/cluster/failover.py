"""Failover: a replica of a failed master asks the masters for their votes, and takes its slots if a majority agrees.

    replica                                    each master with slots
    waits; the best replica waits least
    raises the current epoch       AUTH_REQ ──▶  has it voted in this epoch?  Is the replica's claim up to date?
                               ◀── AUTH_ACK      makes its vote durable first
    has a majority: this epoch becomes its config epoch, so its claim beats that of the old master

A master votes once in an epoch, and two majorities share a master.  So no two replicas win in one epoch, while the nodes
agree on who the masters are.  If two ever do, gossip.py gives one of them a new epoch.

Replication is asynchronous, so the winner may lack writes that the old master has acknowledged.  Those are lost.

A manual failover (CLUSTER FAILOVER) loses none: the master pauses its writes, and the replica catches up before it asks.

Source: "Redis cluster specification", Replica election and promotion; Redis 7.2 `cluster.c`, clusterHandleSlaveFailover.
"""

import logging
import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from miniredis.cluster import messages
from miniredis.cluster.messages import Message, Type
from miniredis.cluster.view import Node
from miniredis.replication.replica import CONNECTED

if TYPE_CHECKING:
    from miniredis.cluster.cluster import Cluster

logger = logging.getLogger("miniredis")

DELAY_MS = 500  # so that the FAIL message reaches the masters first; a random time up to this is added
RANK_DELAY_MS = 1000  # for each replica that has more of the stream
ELECTION_MS_MIN = 2000
MANUAL_MS = 5000  # after this, the replica gives a manual failover up; the master waits twice as long


@dataclass
class Election:
    """One attempt of this replica.  Times in this file are monotonic, because a deadline also passes during a pause."""

    starts_at: int
    rank: int  # how many other replicas have more of the master's stream
    epoch: int | None = None  # None until this replica has asked for votes
    majority: int = 0  # the votes needed when it asked; if this could shrink, both halves of a split vote could win
    votes: set[Node] = field(default_factory=set)


@dataclass
class Manual:
    """A manual failover, on the master or on the replica."""

    ends_at: int
    replica: Node
    is_forced: bool = False
    offset: int | None = None  # what the replica must reach: the master's offset in its pause


class Failover:
    """One node as a candidate and as a voter."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.view = cluster.view
        self.engine = cluster.engine
        self.election: Election | None = None
        self.manual: Manual | None = None
        self._obstacle = ""  # why this replica cannot be a candidate; kept so that it is logged only once

    def reset(self) -> None:
        self.election = self.manual = None
        self.engine.pause.set_for_failover(False)

    def tick(self) -> None:
        self._advance()
        if self.manual is not None and self.view.myself.is_master:
            self.cluster.gossip.ping(self.manual.replica)  # the PING tells the replica which offset it must reach

    def receive(self, sender: Node | None, message: Message) -> None:
        """Act on a message of any type."""
        election = self.election
        manual = self.manual
        if sender is None:
            return
        if message.type == Type.AUTH_REQ:
            self._consider_vote(sender, message)
        elif message.type == Type.AUTH_ACK and election and election.epoch is not None:
            if sender.slots and message.current_epoch >= election.epoch:
                election.votes.add(sender)
        elif message.type == Type.MFSTART and sender.master is self.view.myself:
            self._pause_for(sender)
        elif manual and manual.offset is None and sender is self.view.myself.master:
            # The master's offset is final only once it has paused its writes.
            manual.offset = message.offset if message.message_flags & messages.PAUSED else None
        self._advance()

    # -- the candidate ----------------------------------------------------------------------------------------------

    def _advance(self) -> None:
        """Take the next step of an election, if this node is a replica that should replace its master."""
        now = self.engine.monotonic_ms()
        if self.manual is not None and now > self.manual.ends_at:
            logger.warning("Manual failover timed out")
            self.reset()
        if not self._should_run():
            return

        # An election lasts for `duration`.  If it brings no majority, the next one is scheduled after twice that time.
        duration = max(2 * self.cluster.timeout_ms, ELECTION_MS_MIN)
        if self.election is None or now > self.election.starts_at + 2 * duration:
            self.election = self._schedule(now)
        election = self.election

        # While it waits, this replica may learn that others have more of the stream.  Those go first.
        has_requested_votes = election.epoch is not None
        if not has_requested_votes and not self.manual:
            rank = self._rank()
            if rank > election.rank:
                election.starts_at += (rank - election.rank) * RANK_DELAY_MS
                election.rank = rank

        if not election.starts_at <= now <= election.starts_at + duration:
            return
        if has_requested_votes:
            self._count_votes(election)
        else:
            self._ask_for_votes(election)

    def _ask_for_votes(self, election: Election) -> None:
        """Begin a new epoch, make it durable, and send AUTH_REQ to all nodes."""
        view = self.view
        view.current_epoch += 1
        election.epoch = view.current_epoch
        election.majority = view.majority
        self.cluster.save()
        text = "Starting a failover election for epoch %d: the replica on port %d asks for votes"
        logger.info(text, election.epoch, view.myself.port, extra={"event": "election-started"})
        self.cluster.send(view.others, Type.AUTH_REQ)

    def _count_votes(self, election: Election) -> None:
        """Replace the master if a majority has voted for this replica."""
        assert election.epoch is not None
        view = self.view
        valid_votes = election.votes.intersection(view.voters)
        if len(valid_votes) >= max(election.majority, view.majority):
            text = "Failover election won: the replica on port %d is the new master, in epoch %d"
            logger.info(text, view.myself.port, election.epoch, extra={"event": "election-won"})
            view.myself.config_epoch = election.epoch
            self.replace_master()

    def _should_run(self) -> bool:
        """Return whether this node is a candidate: in a manual failover, or with recent data of a failed master."""
        master = self.view.myself.master
        settings = self.cluster.settings
        if master is None or not master.slots:
            return False
        if self._has_caught_up():
            return True
        if not master.has_failed or settings.cluster_replica_no_failover:
            return False

        # The data may be `factor` node timeouts old; 0 means any age.  Two delays are not the replica's fault, and are
        # added: the time between the master's pings, and the node timeout that it took to notice the failure.
        factor = settings.cluster_replica_validity_factor
        limit_ms = 1000 * settings.repl_ping_replica_period + (factor + 1) * self.cluster.timeout_ms
        obstacle = ""
        if self.engine.replication.has_gap:
            obstacle = "it has stopped before a write of its master; see INFO replication"
        elif factor and self._data_age_ms() > limit_ms:
            obstacle = "its data is too old; see cluster-replica-validity-factor"
        if obstacle and obstacle != self._obstacle:
            logger.warning("Currently unable to failover: %s", obstacle)
        self._obstacle = obstacle
        return not obstacle

    def _data_age_ms(self) -> float:
        """Return how long ago this replica last heard its master.  If it has not done so since its start, that is forever."""
        replica = self.engine.replication.replica
        if replica is None:
            return math.inf
        since_s = replica.heard_s if replica.state == CONNECTED else replica.down_since_s
        return math.inf if since_s is None else self.engine.monotonic_ms() - 1000 * since_s

    def _schedule(self, now: int) -> Election:
        """Return a new election.  It starts the later, the more replicas are ahead of this one."""
        if self.manual:
            return Election(now, rank=0)
        self.cluster.gossip.announce()  # the other replicas need this one's last offset for their ranks
        rank = self._rank()
        jitter_ms = self.engine.random.randrange(DELAY_MS)
        delay_ms = DELAY_MS + jitter_ms + rank * RANK_DELAY_MS
        return Election(now + delay_ms, rank)

    def _rank(self) -> int:
        """Return how many of the master's replicas have more of its stream than this one."""
        rivals = [node for node in self.view.others if node.master is self.view.myself.master and not node.no_failover]
        ahead = [node for node in rivals if node.offset > self.engine.replication_offset]
        return len(ahead)

    def replace_master(self) -> None:
        """Become a master, with the slots of the former one.  `Cluster.settle` then tells all nodes."""
        slots = self.view.shard_master.slots
        self.cluster.lead()
        self.view.assign(slots, self.view.myself)
        self.view.last_vote_epoch = self.view.current_epoch  # the old master may have cast this shard's vote already

    # -- the voter --------------------------------------------------------------------------------------------------

    def _consider_vote(self, replica: Node, request: Message) -> None:
        """Answer an AUTH_REQ with a vote.  A denial is only logged, and gets no reply."""
        view = self.view
        master = replica.master
        if not view.myself.slots or master is None:
            return
        if reason := self._reason_to_deny(master, request):
            logger.info("Failover auth denied to %s: %s", replica.id, reason)
            return
        view.last_vote_epoch = view.current_epoch
        master.voted_at = self.cluster.running_ms()
        self.cluster.save()  # or it could vote a second time in this epoch, after a restart
        self.cluster.send([replica], Type.AUTH_ACK)
        logger.info("Failover auth granted to %s for epoch %d", replica.id, view.current_epoch)

    def _reason_to_deny(self, master: Node, request: Message) -> str | None:
        """Return why a replica of `master` gets no vote, or None if it gets one."""
        view = self.view
        if request.current_epoch < view.current_epoch:
            return f"epoch {request.current_epoch} is over"
        if view.last_vote_epoch == view.current_epoch:
            return f"already voted for epoch {view.current_epoch}"
        if not master.has_failed and not request.message_flags & messages.FORCE_VOTE:
            return "its master is up"
        if self.cluster.running_ms() - master.voted_at < 2 * self.cluster.timeout_ms:
            return "another election for its master may still be running"
        if view.newer_owner(request.slots, request.config_epoch) is not None:
            return "its slots have a newer owner"
        return None

    # -- the manual failover ----------------------------------------------------------------------------------------

    def begin_manual(self, *, force: bool) -> None:
        """Ask the master to pause.  With `force`, do without it, and accept that its last writes are lost."""
        self.reset()
        self.manual = Manual(self.engine.monotonic_ms() + MANUAL_MS, self.view.myself, is_forced=force)
        if not force:
            self.cluster.send([self.view.shard_master], Type.MFSTART)

    def _pause_for(self, replica: Node) -> None:
        logger.info("Manual failover requested by replica %s", replica.id)
        self.manual = Manual(self.engine.monotonic_ms() + 2 * MANUAL_MS, replica)
        self.engine.pause.set_for_failover(True)
        self.engine.replication.doubt.ask_witnesses()  # now, since it moves the offset that the replica is about to be told
        self.cluster.gossip.ping(replica)

    def _has_caught_up(self) -> bool:
        """Return whether this replica has all writes of its master, which has paused for it."""
        manual = self.manual
        replica = self.engine.replication.replica
        if manual is None:
            return False
        if manual.is_forced:
            return True
        if manual.offset is None or replica is None:
            return False
        # Until its first resync has ended, the offset of a replica counts in another history.
        return replica.state == CONNECTED and self.engine.replication_offset >= manual.offset

    @property
    def message_flags(self) -> int:
        """What each message of this node says about a manual failover."""
        if self.view.myself.is_master:
            return messages.PAUSED if self.manual else 0
        return messages.FORCE_VOTE if self._has_caught_up() else 0
