"""The master's side of replication: each replica gets a snapshot of the data, and then the stream of changes.

`History` records that stream, and keeps the newest bytes in its *backlog*.  Each write advances its *offset*, which counts
the bytes.  A random *replication id* names the stream.  Two servers with the same id and offset have the same data.

A replica begins as a normal client, and sends PSYNC with the id and the offset that it has.  Then it goes through states:

    PSYNC ──▶ WAITING ──▶ SAVING ──▶ SENDING ──▶ ONLINE     a full resync: a forked child writes a snapshot, which is sent
      └────────────────────────────────────────▶ ONLINE     a partial resync: the backlog has all that the replica lacks

The master replies to a write without waiting for any replica.  It learns how far they are from their acknowledgements.
A client that wants to know whether they have its write sends WAIT.

Source: Redis 7.2 `replication.c`, syncCommand.  Next: replica.py is the other end.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from durable.disk import File
from miniredis.replication import reports
from miniredis.replication.connected_replica import ONLINE, SAVING, SENDING, WAITING, ConnectedReplica
from miniredis.replication.history import History
from miniredis.replication.liveness import Liveness
from miniredis.replication.snapshot_schedule import SnapshotSchedule

if TYPE_CHECKING:
    from miniredis.engine import Engine

SEND_RETRY_S = 0.002  # how long sending rests if a replica has not taken the last chunk of its snapshot


class Master:
    """Feeds the replicas of one server.  It calls `on_change` whenever the number of live replicas may have changed."""

    def __init__(
        self,
        engine: Engine,
        history: History,
        liveness: Liveness,
        schedule: SnapshotSchedule,
        on_change: Callable[[], None],
    ) -> None:
        self.engine = engine
        self.history = history  # the stream: its id, its offset and its backlog
        self.replicas: list[ConnectedReplica] = []
        self._flushed_offset = 0  # the offset at the last `flush`
        self._liveness = liveness  # knows when each replica was last heard
        self._schedule = schedule  # knows when the next snapshot is due
        self._on_change = on_change

    def in_state(self, state: str) -> list[ConnectedReplica]:
        return [replica for replica in self.replicas if replica.state == state]

    # -- a replica arrives ----------------------------------------------------------------------------------------

    def attach(self, replica: ConnectedReplica, replication_id: str, offset: int) -> None:
        """Serve a replica that has the stream `replication_id` up to `offset`: the arguments of its PSYNC."""
        self.replicas.append(replica)
        self._liveness.start_timeouts(replica)
        if self.history.can_continue(replication_id, offset):  # it is our stream, and the backlog has the rest
            reports.partial_resync(replica, self.history, offset)
            self._resync_partially(replica, offset)
        else:
            reports.full_resync(replica, self.history, replication_id, offset)
            self._resync_fully(replica)

    def _resync_partially(self, replica: ConnectedReplica, offset: int) -> None:
        """Send a replica only the bytes after `offset`, from the backlog."""
        accepts_new_id = b"psync2" in replica.capabilities  # a failover changes the id of a stream
        reply = f"+CONTINUE {self.history.id}" if accepts_new_id else "+CONTINUE"
        replica.send(f"{reply}\r\n".encode())
        replica.sent_offset = offset
        self._go_online(replica)

    # -- a full resync: WAITING, SAVING, SENDING ------------------------------------------------------------------

    def _resync_fully(self, replica: ConnectedReplica) -> None:
        """Let a replica wait for the next snapshot, which it may share with others."""
        history = self.history
        if not history.active:  # a server without replicas records no stream
            history.begin(history.new_id(), history.offset)
            self.engine.replicate_to = history.append_changes  # from here on, each write advances `history.offset`
        replica.state = WAITING
        self.begin_saving_if_due()

    def begin_saving_if_due(self) -> None:
        """Fork a child that writes one snapshot for the waiting replicas.  If it is too early, a timer tries again."""
        engine = self.engine
        history = self.history
        due = self._schedule.due_now(self.in_state(WAITING))
        if not due:
            return

        # The snapshot and the offset must describe the same moment.  So no command runs between here and the fork.
        engine.end_unit()  # changes that are already in the data must be in the stream too
        for replica in due:
            replica.state = SAVING
            replica.sent_offset = history.offset  # the snapshot has all before it, and the stream will bring the rest
            if not replica.is_pre_psync:  # the old command SYNC gets no such reply
                replica.send(f"+FULLRESYNC {history.id} {history.offset}\r\n".encode())
        engine.replication.repeat_select()  # these replicas have missed the stream's last SELECT

        has_forked = engine.persistence.begin_snapshot(done=self._begin_sending, parts=due[0].wanted_contents)
        if not has_forked:
            self._begin_sending(open_file=None)

    def _begin_sending(self, open_file: Callable[[], File] | None) -> None:
        """Begin to send the snapshot, once the child has ended.  `open_file` is None if the child has failed."""
        for replica in self.in_state(SAVING):
            try:
                replica.open_snapshot(open_file)
            except OSError as error:
                self.drop(replica, f"there is no snapshot for it: {error}")
                continue
            replica.state = SENDING
            self._liveness.record_progress(replica)
            self.engine.call_later(0, partial(self._keep_sending, replica))

    def _keep_sending(self, replica: ConnectedReplica) -> None:
        """Send the snapshot at the replica's pace, one chunk in each turn of the event loop.  Then go online."""
        if replica.snapshot is None:  # the replica was dropped in the meantime
            return
        again = partial(self._keep_sending, replica)
        if replica.session.unsent_bytes:
            self.engine.call_later(SEND_RETRY_S, again)
            return

        try:
            sent_bytes = replica.send_snapshot_chunk()
        except OSError as error:
            self.drop(replica, f"its snapshot cannot be read: {error}")
            return
        self._liveness.record_progress(replica)

        if sent_bytes:
            self.engine.call_later(0, again)
        elif replica.snapshot_only:
            self.drop(replica, "it wanted only the snapshot")
        else:
            replica.close_snapshot()
            self._go_online(replica)

    # -- the stream: ONLINE ---------------------------------------------------------------------------------------

    def _go_online(self, replica: ConnectedReplica) -> None:
        """Begin to stream changes to a replica, from its `sent_offset` on.  Both kinds of resync end here."""
        replica.state = ONLINE
        reports.online(replica)
        self.flush()
        self._on_change()

    @property
    def must_flush(self) -> bool:
        """Whether the stream has grown since the last `flush`.  The server asks once per turn of its event loop."""
        return self.history.offset != self._flushed_offset

    def flush(self) -> None:
        """Send each online replica the bytes that it lacks, and trim the backlog."""
        history = self.history
        offset = history.offset
        self._flushed_offset = offset
        keep_from = offset - self.engine.settings.repl_backlog_size
        for replica in self.replicas:
            if replica.state == ONLINE and replica.sent_offset < offset:
                replica.send(history.since(replica.sent_offset))
                replica.sent_offset = offset
            elif replica.state in (SAVING, SENDING):  # it will need all that follows its snapshot
                keep_from = min(keep_from, replica.sent_offset)
        history.trim(keep_from)

    # -- acknowledgements -----------------------------------------------------------------------------------------

    def ask_for_acknowledgements(self) -> None:
        """Ask all replicas to acknowledge at once, as WAIT does.  By themselves they do so once a second."""
        if self.replicas:
            self.history.append_control_message(b"REPLCONF", b"GETACK", b"*")
            self.flush()

    def acknowledge(self, replica: ConnectedReplica, offset: int, fsynced_offset: int) -> None:
        """Note that `replica` has applied the stream up to `offset`, and has it on its disk up to `fsynced_offset`."""
        replica.acked_offset = max(replica.acked_offset, offset)
        replica.fsynced_offset = max(replica.fsynced_offset, fsynced_offset)
        self._liveness.record_keepalive(replica)
        self._on_change()
        self.engine.blocked_clients.check_conditions()  # a client in WAIT may have enough replicas

    def count_acknowledged(self, offset: int) -> int:
        """Count the replicas that have applied the stream up to `offset`.  This is the reply of WAIT."""
        return sum(1 for replica in self.in_state(ONLINE) if replica.acked_offset >= offset)

    # -- a replica leaves -----------------------------------------------------------------------------------------

    def drop(self, replica: ConnectedReplica, reason: str) -> None:
        """Close the connection of `replica`, and forget it.  It will try to connect again by itself."""
        if replica not in self.replicas:
            return
        self.engine.shutdown.stop_waiting_for(replica, reason)
        self.replicas.remove(replica)
        reports.lost(replica, reason)
        if replica.state == SAVING and not self.in_state(SAVING):  # no other replica needs its snapshot
            self.engine.persistence.cancel_snapshot()
        replica.close(reason)
        self._on_change()

    def drop_all(self, reason: str) -> None:
        for replica in list(self.replicas):
            self.drop(replica, reason)
