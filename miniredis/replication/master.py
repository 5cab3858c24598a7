"""The master's side of replication: each replica gets a snapshot of the data, and then the stream of changes.

An *offset* counts the bytes of that stream, and the *backlog* keeps the newest of them (history.py).  A random *replication
id* names the stream, and a promoted replica draws a new one.  Two servers with the same id and offset have the same data.

A replica begins as a normal client, and sends PSYNC with its id and offset.  Then it goes through these states:

    PSYNC ──▶ WAITING ──▶ SAVING ──▶ SENDING ──▶ ONLINE     a full resync: a child writes a snapshot, which is sent
      └────────────────────────────────────────▶ ONLINE     a partial resync: the backlog has all that the replica lacks

The master replies to a write without waiting for any replica.  It learns how far they are from their acknowledgements,
and only WAIT, `min-replicas-to-write` and a shutdown use that knowledge.

A replica can have replicas of its own.  It serves them with this same class, and passes its master's bytes on unchanged.

Source: Redis 7.2 `replication.c`, syncCommand and replicationCron.  Next: replica.py is the other end.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from durable.disk import File
from miniredis.clients.blocking import Wait
from miniredis.persistence.aof import EXEC, MULTI, NO_DATABASE, Unit, encode, select
from miniredis.replication.history import History
from miniredis.replication.origin import Origin
from miniredis.session import OUTPUT_LIMIT, Session

if TYPE_CHECKING:
    from miniredis.engine import Engine

logger = logging.getLogger("miniredis")

WAITING = "waiting"
SAVING = "saving"
SENDING = "sending"
ONLINE = "online"

NO_HISTORY = "?"  # the replication id that a replica without data sends
SNAPSHOT_CHUNK_BYTES = 256 * 1024  # bytes of a snapshot that are sent in one turn
SEND_RETRY_S = 0.002  # how long sending rests if the replica has not taken the last chunk


@dataclass(eq=False)
class ConnectedReplica:
    """What a master knows of one replica.

    Its times are seconds on one of two clocks.  The *monotonic* clock always advances, and measures the replica's lag.
    The *running* clock, `running_s`, leaves out the master's own pauses, which are no reason to drop a replica.
    """

    session: Session

    # What it has said with REPLCONF.
    ip: str
    port: int = 0
    capabilities: frozenset[bytes] = frozenset()  # psync2: it accepts a new id; eof: it accepts a diskless snapshot
    snapshot_only: bool = False  # it wants no stream, as `redis-cli --rdb`
    parts: frozenset[bytes] | None = None  # it wants only these parts of a snapshot, as `redis-cli --functions-rdb`

    # How far it is.
    state: str = WAITING
    is_pre_psync: bool = False  # it has sent the old command SYNC, so it knows no offsets and acknowledges nothing
    snapshot: File | None = None  # while SENDING
    sent_offset: int = (
        0  # it was sent the stream this far; during a full resync, this stays at the offset of its snapshot
    )
    acked_offset: int = -1  # it has applied the stream this far; -1 until its first acknowledgement
    fsynced_offset: int = -1  # it has the stream this far durably in its append-only file

    # When it last gave a sign of life, on both clocks, and when its unsent output was last below the soft limit.
    last_contact_s: float = 0
    last_contact_running_s: float = 0
    below_soft_limit_running_s: float = 0

    @property
    def name(self) -> str:
        return f"{self.ip}:{self.port}"

    def send(self, data: bytes) -> None:
        """Queue `data`.  It leaves like a reply: under `appendfsync always`, only when the master's log is durable."""
        if not self.session.closing:
            self.session.out.append(data)
            self.session.engine.stats.replication_output_bytes += len(data)
            self.session.schedule()


class Master:
    """Feeds the replicas of one server."""

    def __init__(self, engine: Engine, history: History) -> None:
        self.engine = engine
        self.settings = engine.settings
        self.history = history
        self.replicas: list[ConnectedReplica] = []
        self._flushed_offset = 0  # the offset at the last `flush`
        self._waits: dict[Session, tuple[Wait, Callable[[], bool]]] = {}  # the clients in WAIT or WAITAOF
        # The offsets around the latest run of control messages (PING and GETACK) in the stream.
        self._control_start = 0
        self._control_end = 0

        now_s = self._now_s()
        self._backlog_needed_s = now_s  # when this server last had a replica, or was one
        self._pinged_s = now_s
        self._kept_alive_s = now_s

    def _now_s(self) -> float:
        """Return the time on the monotonic clock."""
        return self.engine.clock.monotonic_us() / 1e6

    def _running_s(self) -> float:
        """Return the time on the running clock, which leaves out this server's own pauses."""
        return self.engine.replication.running_s()

    def _log_event(self, kind: str, text: str, *values: object) -> None:
        logger.info(f"The server on port %d {text}", self.settings.port, *values, extra={"event": kind}, stacklevel=2)

    # -- the stream -----------------------------------------------------------------------------------------------

    def feed(self, unit: Unit) -> None:
        """Append the changes of one command, script or transaction to the stream.  Several get MULTI and EXEC."""
        history = self.history
        backlog = history.backlog  # a bytearray, which `+=` extends in place
        several = len(unit) > 1
        if several:
            backlog += MULTI
        for database, request in unit:
            if database != history.database:
                backlog += select(database)
                history.database = database
            backlog += encode(request)
        if several:
            backlog += EXEC

    def _feed_control_message(self, *words: bytes) -> None:
        """Append PING or GETACK to the stream.  It changes no data, so it moves the offset but not `last_write_offset`."""
        self._control_start = self.last_write_offset
        self.history.backlog += encode(words)
        self._control_end = self.history.offset

    @property
    def last_write_offset(self) -> int:
        """The offset that a replica must reach to have all changes.  Control messages at the end do not count."""
        ends_with_control = self.history.offset == self._control_end
        return self._control_start if ends_with_control else self.history.offset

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
        self._record_contact(replica)
        replica.below_soft_limit_running_s = self._running_s()
        replica.session.become_replica()
        self.replicas.append(replica)

        if self.history.can_continue(replication_id, offset):  # it is our stream, and the backlog has the rest
            self._resync_partially(replica, offset)
        else:
            self._resync_fully(replica, replication_id, offset)

    def _resync_partially(self, replica: ConnectedReplica, offset: int) -> None:
        """Send a replica only the bytes after `offset`, from the backlog."""
        history = self.history
        self._forget_empty_start()
        self.engine.stats.partial_resyncs += 1
        lacking = history.offset - offset
        self._log_event("partial-copy", "sends replica %s the %d bytes that it has missed", replica.name, lacking)

        reply = f"+CONTINUE {history.id}" if b"psync2" in replica.capabilities else "+CONTINUE"
        replica.send(f"{reply}\r\n".encode())
        replica.sent_offset = offset
        self._go_online(replica)

    def _forget_empty_start(self) -> None:
        """Stop warning replicas that this server began without data.

        A master that has restarted empty would wipe its replicas.  So it says so, and they refuse a full resync (origin.py).
        A partial resync proves that no data was lost, so the warning is no longer needed.
        """
        replication = self.engine.replication
        replication.origin = Origin(replication.origin.id, began_empty=False)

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
            self.engine.replicate_to = self.feed
        self._begin_snapshot()

    def _reason_for_full_resync(self, replication_id: str, offset: int) -> str:
        if replication_id == NO_HISTORY:
            return "it is new or has restarted"
        if replication_id == self.history.id and offset < self.history.start:
            return "it has missed more than the backlog holds"
        return "its data has another history"

    def _go_online(self, replica: ConnectedReplica) -> None:
        """Begin to stream changes to a replica, from the first byte that it lacks."""
        replica.state = ONLINE
        self._log_event("replica-connected", "sends its changes to replica %s from now on", replica.name)
        self.flush()
        self.engine.replication.update_refusals()  # there may be enough replicas for `min-replicas-to-write` now

    # -- the snapshot of a full resync ----------------------------------------------------------------------------

    def _begin_snapshot(self) -> None:
        """Fork a child that writes one snapshot for all waiting replicas.  If that must wait, `tick` tries again."""
        engine = self.engine
        history = self.history
        waiting = [replica for replica in self.replicas if replica.state == WAITING]
        if not waiting or engine.persistence.state.child is not None or self._is_sync_delayed(waiting):
            return
        parts = waiting[0].parts  # replicas that want other parts of a snapshot wait for the next one
        served = [replica for replica in waiting if replica.parts == parts]

        # The snapshot and the offset must describe the same moment.  So no command runs between these lines.
        engine.end_unit()  # changes that are already in the data must be in the stream too
        if engine.replication.is_master:
            history.database = NO_DATABASE  # so the stream after the snapshot begins with a SELECT
        for replica in served:
            replica.state = SAVING
            replica.sent_offset = history.offset
            if not replica.is_pre_psync:
                replica.send(f"+FULLRESYNC {history.id} {history.offset}\r\n".encode())
        if not engine.persistence.begin_snapshot(self._on_snapshot_written, parts):
            self._on_snapshot_written(None)

    def _is_sync_delayed(self, waiting: list[ConnectedReplica]) -> bool:
        """Return whether `repl-diskless-sync-delay` still lasts, in which more replicas may come to share the snapshot."""
        settings = self.settings
        if not settings.repl_diskless_sync or any(b"eof" not in replica.capabilities for replica in waiting):
            return False
        are_enough = 0 < settings.repl_diskless_sync_max_replicas <= len(waiting)
        if are_enough or self.engine.shutdown.is_waiting:
            return False
        longest_wait_s = self._now_s() - waiting[0].last_contact_s
        return longest_wait_s < int(settings.repl_diskless_sync_delay)

    def _on_snapshot_written(self, open_snapshot: Callable[[], File] | None) -> None:
        """Begin to send the snapshot to the replicas for which it was written.  None means that writing has failed."""
        for replica in [replica for replica in self.replicas if replica.state == SAVING]:
            try:
                if open_snapshot is None:
                    raise OSError("it could not be written")
                replica.snapshot = open_snapshot()
                replica.send(b"$%d\r\n" % replica.snapshot.size())
            except OSError as error:
                self.drop(replica, f"there is no snapshot for it: {error}")
                continue
            replica.state = SENDING
            self._record_contact(replica)
            self.engine.call_later(0, partial(self._send_snapshot, replica, 0))

    def _send_snapshot(self, replica: ConnectedReplica, position: int) -> None:
        """Send the chunk at `position` if the replica has taken the one before, and set a timer for the next."""
        if replica.snapshot is None:
            return
        if replica.session.unsent_bytes:
            self.engine.call_later(SEND_RETRY_S, partial(self._send_snapshot, replica, position))
            return
        try:
            chunk = replica.snapshot.pread(SNAPSHOT_CHUNK_BYTES, position)
        except OSError as error:
            self.drop(replica, f"its snapshot cannot be read: {error}")
            return
        self._record_contact(replica)
        if chunk:
            replica.send(chunk)
            self.engine.call_later(0, partial(self._send_snapshot, replica, position + len(chunk)))
        elif replica.snapshot_only:
            self.drop(replica, "it wanted only the snapshot")
        else:
            replica.snapshot.close()
            replica.snapshot = None
            self._go_online(replica)

    # -- a replica leaves -----------------------------------------------------------------------------------------

    def drop(self, replica: ConnectedReplica, reason: str) -> None:
        """Close the connection of `replica`, and forget it.  It will try to connect again by itself."""
        if replica not in self.replicas:
            return
        if self.engine.shutdown.is_waiting and replica in self.lagging():
            self._give_up_during_shutdown(replica, reason)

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

    def _give_up_during_shutdown(self, replica: ConnectedReplica, reason: str) -> None:
        """Let a shutdown that waits for `replica` to catch up go on without it."""
        self.engine.shutdown.give_up_on(f"replica {replica.name}")
        if not replica.session.connection.closing:
            replica.session.connection.abort(reason)  # a graceful close would wait for this replica again

    # -- acknowledgements -----------------------------------------------------------------------------------------

    def record_keepalive(self, replica: ConnectedReplica) -> None:
        """Note a sign of life.  A replica that loads its snapshot sends empty lines for this purpose."""
        if replica.state == ONLINE:
            self._record_contact(replica)

    def _record_contact(self, replica: ConnectedReplica) -> None:
        """Note a sign of life on both clocks."""
        replica.last_contact_s = self._now_s()  # for `lag_s`
        replica.last_contact_running_s = self._running_s()  # for `repl-timeout`

    def acknowledge(self, replica: ConnectedReplica, offset: int, fsynced_offset: int) -> None:
        """Note that `replica` has applied the stream up to `offset`, and has it on its disk up to `fsynced_offset`."""
        replica.acked_offset = max(replica.acked_offset, offset)
        replica.fsynced_offset = max(replica.fsynced_offset, fsynced_offset)
        self.record_keepalive(replica)
        self.engine.replication.update_refusals()
        self.end_waits()

    def online(self) -> list[ConnectedReplica]:
        return [replica for replica in self.replicas if replica.state == ONLINE]

    def lagging(self) -> list[ConnectedReplica]:
        """Return the replicas that have not acknowledged the last write, except those that never acknowledge."""
        return [
            replica
            for replica in self.replicas
            if replica.acked_offset < self.last_write_offset and not replica.is_pre_psync
        ]

    def lag_s(self, replica: ConnectedReplica) -> int:
        """Return the whole seconds since `replica` was last heard."""
        return int(self._now_s() - replica.last_contact_s)

    def good_replicas(self) -> int:
        """Count the replicas that were heard within `min-replicas-max-lag`."""
        good = [replica for replica in self.online() if self.lag_s(replica) <= self.settings.min_replicas_max_lag]
        return len(good)

    def has_too_few_replicas(self) -> bool:
        """Return whether there are fewer good replicas than `min-replicas-to-write`."""
        required = self.settings.min_replicas_to_write
        if not required or not self.settings.min_replicas_max_lag:  # 0 in either setting switches the check off
            return False
        return self.good_replicas() < required

    def wait(self, session: Session, wait: Wait, is_over: Callable[[], bool]) -> Wait:
        """Register a client of WAIT or WAITAOF, and return the `wait` that blocks it.  It ends as soon as `is_over()`."""
        self._waits[session] = wait, is_over
        self.ask_for_acknowledgements()
        return wait

    def ask_for_acknowledgements(self) -> None:
        """Ask all replicas to acknowledge at once.  A replica cannot ask, because it may add nothing to the stream."""
        if self.replicas and self.engine.replication.is_master:
            self._feed_control_message(b"REPLCONF", b"GETACK", b"*")
            self.flush()

    def end_waits(self) -> None:
        """Reply to the waiting clients that have their acknowledgements, and forget those that wait no longer."""
        blocked_clients = self.engine.blocked_clients
        for session, (wait, is_over) in list(self._waits.items()):
            if session not in blocked_clients.sessions or is_over():
                del self._waits[session]
                blocked_clients.fulfil(session, wait)

    # -- the regular work -----------------------------------------------------------------------------------------

    def tick(self) -> None:
        """Drop silent and slow replicas, show the others that this server is alive, and start a full resync that is due."""
        now_s = self._now_s()
        for replica in list(self.replicas):
            if reason := self._reason_to_drop(replica):
                self.drop(replica, reason)
        if self.replicas:
            self._ping_if_due(now_s)
        self._keep_waiting_replicas_alive(now_s)
        self._free_unused_backlog(now_s)

        self._begin_snapshot()
        self.flush()
        self.engine.replication.update_refusals()
        self.end_waits()

    def _ping_if_due(self, now_s: float) -> None:
        """Put a PING into the stream every `repl-ping-replica-period`."""
        # In a manual failover the offset must stand still, because a replica is catching up with it.
        in_manual_failover = self.engine.cluster and self.engine.cluster.is_in_manual_failover
        is_due = now_s - self._pinged_s >= self.settings.repl_ping_replica_period
        if self.engine.replication.is_master and is_due and not in_manual_failover:
            self._pinged_s = now_s
            self._feed_control_message(b"PING")

    def _keep_waiting_replicas_alive(self, now_s: float) -> None:
        """Send an empty line each second to the replicas that wait for a snapshot, so that they do not time out."""
        if now_s - self._kept_alive_s >= 1:
            self._kept_alive_s = now_s
            for replica in self.replicas:
                if replica.state in (WAITING, SAVING):
                    replica.send(b"\n")

    def _free_unused_backlog(self, now_s: float) -> None:
        """Stop recording the stream if this master has had no replica for `repl-backlog-ttl`.  0 means never."""
        if self.replicas or not self.engine.replication.is_master:
            self._backlog_needed_s = now_s
        elif self.history.active and 0 < self.settings.repl_backlog_ttl < now_s - self._backlog_needed_s:
            self.history.end()
            self.engine.replicate_to = None

    def _reason_to_drop(self, replica: ConnectedReplica) -> str | None:
        """Return why `replica` must be dropped, or None.  The master never slows down for a replica."""
        timeout_s = self.settings.repl_timeout
        running_s = self._running_s()
        must_answer = replica.state == SENDING or (replica.state == ONLINE and not replica.is_pre_psync)
        if must_answer and running_s - replica.last_contact_running_s > timeout_s:
            return f"it was silent for {timeout_s} s"
        if self._exceeds_output_limit(replica, running_s):
            return OUTPUT_LIMIT
        return None

    def _exceeds_output_limit(self, replica: ConnectedReplica, running_s: float) -> bool:
        """Return whether the unsent output is above the hard limit, or was above the soft one for too long."""
        hard_bytes, soft_bytes, soft_seconds = self.settings.client_output_buffer_limit["slave"]  # 0 means no limit
        unsent = self.unsent_bytes(replica)
        if not soft_bytes or unsent < soft_bytes:
            replica.below_soft_limit_running_s = running_s
        if running_s - replica.below_soft_limit_running_s > soft_seconds:
            return True
        # A hard limit below the size of the backlog would end every large partial resync.
        return hard_bytes != 0 and unsent > max(hard_bytes, self.settings.repl_backlog_size)

    def unsent_bytes(self, replica: ConnectedReplica) -> int:
        """Return how many bytes of the stream this server holds for `replica`."""
        if replica.state == ONLINE:
            return replica.session.unsent_bytes
        return 0 if replica.state == WAITING else self.history.offset - replica.sent_offset
