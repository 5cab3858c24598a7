"""How a master (master.py) and its replicas know that the other is alive, and when a replica must be dropped.

A replica acknowledges once a second, and the master puts a PING into the stream.  With fewer live replicas than
`min-replicas-to-write`, the master refuses writes.  roles.py asks these questions on each tick, and acts on the answers.

Source: Redis 7.2 `replication.c`, replicationCron.
"""

from collections.abc import Callable

from miniredis.errors import OUTPUT_LIMIT
from miniredis.replication.connected_replica import ONLINE, SAVING, SENDING, WAITING, ConnectedReplica
from miniredis.replication.history import History
from miniredis.settings.typed_settings import RedisSettings


class Liveness:
    """The timers of one master.  `now_s` measures a replica's lag, and `running_s` its timeouts (see ConnectedReplica)."""

    def __init__(
        self, settings: RedisSettings, history: History, *, now_s: Callable[[], float], running_s: Callable[[], float]
    ) -> None:
        self.settings = settings
        self.history = history
        self._now_s = now_s
        self._running_s = running_s
        self._pinged_s = now_s()
        self._kept_alive_s = now_s()

    # -- the signs of life that replicas give -----------------------------------------------------------------------

    def start_timeouts(self, replica: ConnectedReplica) -> None:
        self.record_progress(replica)
        replica.below_soft_limit_running_s = self._running_s()

    def record_progress(self, replica: ConnectedReplica) -> None:
        """Note that `replica` is alive, because it has done its next step, such as taking a chunk of its snapshot."""
        replica.last_contact_s = self._now_s()  # for `lag_s`
        replica.last_contact_running_s = self._running_s()  # for `repl-timeout`

    def record_keepalive(self, replica: ConnectedReplica) -> None:
        """Note an acknowledgement, or the empty line of a replica that loads its snapshot.  Both count only when ONLINE."""
        if replica.state == ONLINE:
            self.record_progress(replica)

    def lag_s(self, replica: ConnectedReplica) -> int:
        """Return the whole seconds since `replica` was last heard."""
        return int(self._now_s() - replica.last_contact_s)

    def count_good(self, replicas: list[ConnectedReplica]) -> int:
        """Count the online replicas that were heard within `min-replicas-max-lag`."""
        online = [replica for replica in replicas if replica.state == ONLINE]
        good = [replica for replica in online if self.lag_s(replica) <= self.settings.min_replicas_max_lag]
        return len(good)

    def has_too_few(self, replicas: list[ConnectedReplica]) -> bool:
        """Return whether there are fewer good replicas than `min-replicas-to-write`."""
        required = self.settings.min_replicas_to_write
        if not required or not self.settings.min_replicas_max_lag:  # 0 in either setting switches the check off
            return False
        return self.count_good(replicas) < required

    # -- the signs of life that the master gives --------------------------------------------------------------------

    def ping_if_due(self) -> None:
        """Put a PING into the stream every `repl-ping-replica-period`."""
        now_s = self._now_s()
        if now_s - self._pinged_s >= self.settings.repl_ping_replica_period:
            self._pinged_s = now_s
            self.history.append_control_message(b"PING")

    def keep_waiting_replicas_alive(self, replicas: list[ConnectedReplica]) -> None:
        """Send an empty line each second to the replicas that wait for a snapshot, so that they do not time out."""
        now_s = self._now_s()
        if now_s - self._kept_alive_s >= 1:
            self._kept_alive_s = now_s
            for replica in replicas:
                if replica.state in (WAITING, SAVING):
                    replica.send(b"\n")

    # -- silent and slow replicas -----------------------------------------------------------------------------------

    def reason_to_drop(self, replica: ConnectedReplica) -> str | None:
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
