"""A master's replicas, measured: how far each is behind, when it was last heard, and whether it must be dropped.

Read master.py first.  It has the subclass that sends the stream, and acts on these answers.
"""

import logging
from collections.abc import Callable

from miniredis.errors import OUTPUT_LIMIT
from miniredis.persistence.aof_encoding import encode
from miniredis.replication.connected_replica import ONLINE, SAVING, SENDING, WAITING, ConnectedReplica
from miniredis.replication.history import History
from miniredis.settings.typed_settings import RedisSettings

logger = logging.getLogger("miniredis")

NO_HISTORY = "?"  # the replication id that a replica without data sends


class ReplicaSet:
    """The replicas of one server.  `now_s` and `running_s` are the two clocks that ConnectedReplica describes."""

    def __init__(
        self, settings: RedisSettings, history: History, *, now_s: Callable[[], float], running_s: Callable[[], float]
    ) -> None:
        self.settings = settings
        self.history = history
        self.replicas: list[ConnectedReplica] = []
        self._now_s = now_s
        self._running_s = running_s
        # The offsets around the latest run of control messages (PING and GETACK) in the stream.
        self._control_start = 0
        self._control_end = 0

        started_s = now_s()
        self._backlog_needed_s = started_s  # when this server last had a replica, or was one
        self._pinged_s = started_s
        self._kept_alive_s = started_s

    def _add(self, replica: ConnectedReplica) -> None:
        """List a new replica, and start its timeouts."""
        self._record_contact(replica)
        replica.below_soft_limit_running_s = self._running_s()
        replica.session.become_replica()
        self.replicas.append(replica)

    def _log_event(self, kind: str, text: str, *values: object) -> None:
        logger.info(f"The server on port %d {text}", self.settings.port, *values, extra={"event": kind}, stacklevel=2)

    def _reason_for_full_resync(self, replication_id: str, offset: int) -> str:
        if replication_id == NO_HISTORY:
            return "it is new or has restarted"
        if replication_id == self.history.id and offset < self.history.start:
            return "it has missed more than the backlog holds"
        return "its data has another history"

    # -- how far the replicas are -----------------------------------------------------------------------------------

    def online(self) -> list[ConnectedReplica]:
        return [replica for replica in self.replicas if replica.state == ONLINE]

    def lagging(self) -> list[ConnectedReplica]:
        """Return the replicas that have not acknowledged the last write, except those that never acknowledge."""
        return [
            replica
            for replica in self.replicas
            if replica.acked_offset < self.last_write_offset and not replica.is_pre_psync
        ]

    @property
    def last_write_offset(self) -> int:
        """The offset that a replica must reach to have all changes.  Control messages at the end do not count."""
        ends_with_control = self.history.offset == self._control_end
        return self._control_start if ends_with_control else self.history.offset

    def _feed_control_message(self, *words: bytes) -> None:
        """Append PING or GETACK to the stream.  It changes no data, so it moves the offset but not `last_write_offset`."""
        self._control_start = self.last_write_offset
        self.history.backlog += encode(words)
        self._control_end = self.history.offset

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

    # -- signs of life ----------------------------------------------------------------------------------------------

    def record_keepalive(self, replica: ConnectedReplica) -> None:
        """Note a sign of life.  A replica that loads its snapshot sends empty lines for this purpose."""
        if replica.state == ONLINE:
            self._record_contact(replica)

    def _record_contact(self, replica: ConnectedReplica) -> None:
        """Note a sign of life on both clocks."""
        replica.last_contact_s = self._now_s()  # for `lag_s`
        replica.last_contact_running_s = self._running_s()  # for `repl-timeout`

    def _ping_if_due(self, now_s: float) -> None:
        """Put a PING into the stream every `repl-ping-replica-period`."""
        if now_s - self._pinged_s >= self.settings.repl_ping_replica_period:
            self._pinged_s = now_s
            self._feed_control_message(b"PING")

    def _keep_waiting_replicas_alive(self, now_s: float) -> None:
        """Send an empty line each second to the replicas that wait for a snapshot, so that they do not time out."""
        if now_s - self._kept_alive_s >= 1:
            self._kept_alive_s = now_s
            for replica in self.replicas:
                if replica.state in (WAITING, SAVING):
                    replica.send(b"\n")

    # -- delays and limits ------------------------------------------------------------------------------------------

    def _is_sync_delayed(self, waiting: list[ConnectedReplica]) -> bool:
        """Return whether `repl-diskless-sync-delay` still lasts, in which more replicas may come to share the snapshot."""
        settings = self.settings
        if not settings.repl_diskless_sync or any(b"eof" not in replica.capabilities for replica in waiting):
            return False
        are_enough = 0 < settings.repl_diskless_sync_max_replicas <= len(waiting)
        if are_enough:
            return False
        longest_wait_s = self._now_s() - waiting[0].last_contact_s
        return longest_wait_s < int(settings.repl_diskless_sync_delay)

    def _has_backlog_expired(self, now_s: float) -> bool:
        """Return whether the stream is recorded although nobody has needed it for `repl-backlog-ttl`.  0 means never."""
        return self.history.active and 0 < self.settings.repl_backlog_ttl < now_s - self._backlog_needed_s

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
