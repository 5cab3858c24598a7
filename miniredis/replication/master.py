"""The master's side of replication: each replica gets a snapshot of the data, and then the stream of changes.

An *offset* counts the bytes of that stream, and the *backlog* keeps the newest of them (history.py).  A random *replication
id* names the stream, and a promoted replica draws a new one.  Two servers with the same id and offset have the same data.

A replica begins as a normal client, and sends PSYNC with its id and offset.  Then it goes through these states:

    PSYNC ──▶ WAITING ──▶ SAVING ──▶ SENDING ──▶ ONLINE     a full resync: a forked child writes a snapshot, which is sent
      └────────────────────────────────────────▶ ONLINE     a partial resync: the backlog has all that the replica lacks

    _resync_fully          the replica is WAITING for the next snapshot
    _begin_snapshot        SAVING: the child is forked, and the backlog keeps all changes from that moment on
    _on_snapshot_written   SENDING: snapshot_sending.py sends the file, chunk by chunk
    _go_online             ONLINE: `flush` sends it the changes since the fork, and all later ones

The master replies to a write without waiting for any replica.  It learns how far they are from their acknowledgements,
and only WAIT, `min-replicas-to-write` and a shutdown use that knowledge.  With fewer live replicas than that setting
demands, writes are refused.  `update_refusals` decides this again whenever their number may have changed.

A master that has restarted empty would wipe its replicas with a full resync.  So its snapshots have a field that tells of
the *empty start*, and a replica that has data refuses them.  origin.py has that rule.

A replica can have replicas of its own.  It serves them with this same class, and passes its master's bytes on unchanged.

Source: Redis 7.2 `replication.c`, syncCommand and replicationCron.  Next: replica.py is the other end.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from durable.disk import File
from miniredis.persistence.aof_encoding import EXEC, MULTI, NO_DATABASE, Unit, encode, select
from miniredis.replication.connected_replica import ONLINE, SAVING, SENDING, WAITING, ConnectedReplica
from miniredis.replication.history import History
from miniredis.replication.replica_set import NO_HISTORY, ReplicaSet
from miniredis.replication.snapshot_sending import SnapshotSender

if TYPE_CHECKING:
    from miniredis.engine import Engine


class Master(ReplicaSet):
    """Feeds the replicas of one server.

    The base class (replica_set.py) has the list `replicas`, and all methods that this file calls but does not define.
    They add a replica, tell which ones lag, keep the timeouts, and put a PING or a GETACK into the stream.
    """

    def __init__(self, engine: Engine, history: History) -> None:
        super().__init__(
            engine.settings,
            history,
            now_s=lambda: engine.clock.monotonic_us() / 1e6,
            running_s=lambda: engine.replication.running_s(),  # a clock without this server's own pauses
        )
        self.engine = engine
        self._flushed_offset = 0  # the offset at the last `flush`
        self._sender = SnapshotSender(
            call_later=lambda delay_s, callback: engine.call_later(delay_s, callback),
            on_progress=self._record_contact,
            on_sent=self._go_online,
            drop=self.drop,
        )

    # -- the stream -----------------------------------------------------------------------------------------------

    def feed(self, unit: Unit) -> None:
        """Append the changes of one command, script or transaction to the stream.

        `unit` lists them, each as a database number and a command.  MULTI and EXEC make a replica apply all or none.
        """
        history = self.history
        backlog = history.backlog  # a bytearray that `+=` extends in place; `history.offset` is where it ends
        several = len(unit) > 1
        if several:
            backlog += MULTI
        for database, request in unit:
            if database != history.database:  # that of the last SELECT in the stream
                backlog += select(database)
                history.database = database
            backlog += encode(request)
        if several:
            backlog += EXEC

    @property
    def must_flush(self) -> bool:
        """Whether the stream has grown since the last `flush`."""
        return self.history.offset != self._flushed_offset

    def flush(self) -> None:
        """Send each online replica the bytes that it lacks, and trim the backlog.  Called once per event loop turn."""
        history = self.history
        offset = history.offset
        self._flushed_offset = offset
        keep_from = offset - self.settings.repl_backlog_size
        for replica in self.replicas:
            if replica.state == ONLINE and replica.sent_offset < offset:
                replica.send(history.since(replica.sent_offset))
                replica.sent_offset = offset
            elif replica.state in (SAVING, SENDING):  # it will need all that follows its snapshot
                keep_from = min(keep_from, replica.sent_offset)
        history.trim(keep_from)

    # -- a replica arrives ----------------------------------------------------------------------------------------

    def attach(self, replica: ConnectedReplica, replication_id: str, offset: int) -> None:
        """Serve a replica that has the stream `replication_id` up to `offset`: the arguments of its PSYNC."""
        self._add(replica)  # it begins as WAITING
        if self.history.can_continue(replication_id, offset):  # it is our stream, and the backlog has the rest
            self._resync_partially(replica, offset)
        else:
            self._resync_fully(replica, replication_id, offset)

    def _resync_partially(self, replica: ConnectedReplica, offset: int) -> None:
        """Send a replica only the bytes after `offset`, from the backlog."""
        history = self.history
        self.engine.replication.forget_empty_start()  # a replica can continue, so this server has lost no data (origin.py)
        self.engine.stats.partial_resyncs += 1
        lacking = history.offset - offset
        self._log_event("partial-copy", "sends replica %s the %d bytes that it has missed", replica.name, lacking)

        # A replica with the capability psync2 can take a new id, as this server has after a promotion.
        reply = f"+CONTINUE {history.id}" if b"psync2" in replica.capabilities else "+CONTINUE"
        replica.send(f"{reply}\r\n".encode())
        replica.sent_offset = offset
        self._go_online(replica)

    def _resync_fully(self, replica: ConnectedReplica, replication_id: str, offset: int) -> None:
        """Let a replica wait for the next snapshot, and start that at once if possible."""
        history = self.history
        stats = self.engine.stats
        stats.full_resyncs += 1
        if replication_id != NO_HISTORY:
            stats.partial_resyncs_refused += 1
        reason = self._reason_for_full_resync(replication_id, offset)
        self._log_event("full-copy", "starts a full resync of replica %s, because %s", replica.name, reason)

        if not history.active:  # the stream is recorded only from the first replica on
            history.begin(history.new_id(), history.offset)
            self.engine.replicate_to = self.feed  # the engine calls it with every change
        self._begin_snapshot()

    def _go_online(self, replica: ConnectedReplica) -> None:
        """Begin to stream changes to a replica, from the first byte that it lacks."""
        replica.state = ONLINE
        self._log_event("replica-connected", "sends its changes to replica %s from now on", replica.name)
        self.flush()
        self.engine.replication.update_refusals()

    # -- the snapshot of a full resync ----------------------------------------------------------------------------

    def _begin_snapshot(self) -> None:
        """Fork a child that writes one snapshot for all waiting replicas.  If that must wait, `tick` tries again."""
        engine = self.engine
        served = self._replicas_for_next_snapshot()
        if not served:
            return

        # The snapshot and the offset must describe the same moment.  So no command runs between these lines.
        engine.end_unit()  # changes that are already in the data must be in the stream too
        for replica in served:
            replica.state = SAVING
            replica.sent_offset = self.history.offset  # the snapshot has all before it, and `flush` keeps all after it
        self._announce_snapshot(served)
        has_forked = engine.persistence.begin_snapshot(self._on_snapshot_written, served[0].parts)
        if not has_forked:
            self._on_snapshot_written(None)

    def _announce_snapshot(self, served: list[ConnectedReplica]) -> None:
        """Tell the replicas the id and the offset at which their stream will begin."""
        history = self.history
        for replica in served:
            if not replica.is_pre_psync:  # the old command SYNC gets no such reply
                replica.send(f"+FULLRESYNC {history.id} {history.offset}\r\n".encode())

        # They have missed the stream's last SELECT, so `feed` must repeat it.  Only a true master may add to a stream.
        if self.engine.replication.is_master:
            history.database = NO_DATABASE

    def _replicas_for_next_snapshot(self) -> list[ConnectedReplica]:
        """Return the WAITING replicas that can share a snapshot now, or none if it is too early for one."""
        engine = self.engine
        waiting = [replica for replica in self.replicas if replica.state == WAITING]
        if not waiting or engine.persistence.state.child is not None:  # only one child runs at a time
            return []
        if self._is_sync_delayed(waiting) and not engine.shutdown.is_waiting:  # more replicas may come to share it
            return []
        # `parts` is None for all data.  `redis-cli --functions-rdb` wants less, and so needs a snapshot of its own.
        return [replica for replica in waiting if replica.parts == waiting[0].parts]

    def _on_snapshot_written(self, open_snapshot: Callable[[], File] | None) -> None:
        """Begin to send the snapshot to the replicas for which it was written.  None means that writing has failed."""
        for replica in [replica for replica in self.replicas if replica.state == SAVING]:
            self._sender.begin(replica, open_snapshot)  # it is SENDING, and then goes online or is dropped

    # -- a replica leaves -----------------------------------------------------------------------------------------

    def drop(self, replica: ConnectedReplica, reason: str) -> None:
        """Close the connection of `replica`, and forget it.  It will try to connect again by itself."""
        if replica not in self.replicas:
            return
        if self.engine.shutdown.is_waiting and replica in self.lagging():
            self.engine.shutdown.give_up_on_replica(replica, reason)

        self.replicas.remove(replica)
        self._log_event("replica-lost", "has lost replica %s: %s", replica.name, reason)
        if replica.snapshot is not None:
            replica.snapshot.close()
            replica.snapshot = None
        if replica.state == SAVING and not any(other.state == SAVING for other in self.replicas):
            self.engine.persistence.cancel_snapshot()  # no other replica needs it
        if not replica.session.closing:
            replica.session.close(reason)
        self.engine.replication.update_refusals()

    def drop_all(self, reason: str) -> None:
        for replica in list(self.replicas):
            self.drop(replica, reason)

    # -- acknowledgements -----------------------------------------------------------------------------------------

    def acknowledge(self, replica: ConnectedReplica, offset: int, fsynced_offset: int) -> None:
        """Note that `replica` has applied the stream up to `offset`, and has it on its disk up to `fsynced_offset`."""
        replica.acked_offset = max(replica.acked_offset, offset)
        replica.fsynced_offset = max(replica.fsynced_offset, fsynced_offset)
        self.record_keepalive(replica)
        self.engine.replication.update_refusals()
        self.engine.blocked_clients.check_conditions()  # those of WAIT and WAITAOF

    def ask_for_acknowledgements(self) -> None:
        """Ask all replicas to acknowledge at once.  The request is part of the stream, so only a true master can add it."""
        if self.replicas and self.engine.replication.is_master:
            self._feed_control_message(b"REPLCONF", b"GETACK", b"*")
            self.flush()

    # -- the regular work -----------------------------------------------------------------------------------------

    def tick(self) -> None:
        """Drop silent and slow replicas, show the others that this server is alive, and start a full resync that is due."""
        now_s = self._now_s()
        for replica in list(self.replicas):
            if reason := self._reason_to_drop(replica):
                self.drop(replica, reason)

        # In a cluster's manual failover the offset must stand still, because a replica is catching up with it.
        is_master = self.engine.replication.is_master
        in_manual_failover = self.engine.cluster and self.engine.cluster.is_in_manual_failover
        if self.replicas and is_master and not in_manual_failover:
            self._ping_if_due(now_s)
        self._keep_waiting_replicas_alive(now_s)

        # A master that has long had no replica stops recording the stream.
        if self.replicas or not is_master:
            self._backlog_needed_s = now_s
        elif self._has_backlog_expired(now_s):
            self.history.end()
            self.engine.replicate_to = None

        self._begin_snapshot()
        self.flush()
        self.engine.replication.update_refusals()
        self.engine.blocked_clients.check_conditions()  # those of WAIT and WAITAOF
