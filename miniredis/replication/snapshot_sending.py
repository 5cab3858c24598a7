"""The snapshots of full resyncs (master.py): which replicas share one, and how it goes to each at that replica's pace."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from durable.disk import File
from miniredis.replication.connected_replica import SENDING, ConnectedReplica
from miniredis.replication.liveness import Liveness
from miniredis.settings.typed_settings import RedisSettings

SNAPSHOT_CHUNK_BYTES = 256 * 1024  # bytes of a snapshot that are sent in one turn
SEND_RETRY_S = 0.002  # how long sending rests if the replica has not taken the last chunk

OnSent = Callable[[ConnectedReplica], None]
Drop = Callable[[ConnectedReplica, str], None]


@dataclass
class SnapshotSender:
    """Sends the snapshots of one master."""

    settings: RedisSettings
    liveness: Liveness
    call_later: Callable[[float, Callable[[], None]], object]
    is_urgent: Callable[[], bool]  # a shutdown waits for the replicas, so no snapshot is delayed

    def choose_group(self, waiting: list[ConnectedReplica]) -> list[ConnectedReplica]:
        """Return those of the `waiting` replicas that share the next snapshot, or none if it is too early for one."""
        if not waiting:
            return []
        if self._is_delayed(waiting) and not self.is_urgent():
            return []
        # `redis-cli --functions-rdb` wants less than all data, and so needs a snapshot of its own.
        return [replica for replica in waiting if replica.wanted_contents == waiting[0].wanted_contents]

    def _is_delayed(self, waiting: list[ConnectedReplica]) -> bool:
        """Return whether `repl-diskless-sync-delay` still lasts, in which more replicas may come to share the snapshot."""
        settings = self.settings
        if not settings.repl_diskless_sync or any(b"eof" not in replica.capabilities for replica in waiting):
            return False
        are_enough = 0 < settings.repl_diskless_sync_max_replicas <= len(waiting)
        if are_enough:
            return False
        longest_wait_s = self.liveness.lag_s(waiting[0])  # a waiting replica was last heard when it sent PSYNC
        return longest_wait_s < int(settings.repl_diskless_sync_delay)

    def send(
        self, replica: ConnectedReplica, open_snapshot: Callable[[], File] | None, on_sent: OnSent, drop: Drop
    ) -> None:
        """Send the snapshot's size, and then its chunks.  In the end, call either `on_sent` or `drop`.

        `open_snapshot` is None if writing the snapshot has failed.
        """
        try:
            if open_snapshot is None:
                raise OSError("it could not be written")
            replica.snapshot = open_snapshot()
            replica.send(b"$%d\r\n" % replica.snapshot.size())
        except OSError as error:
            drop(replica, f"there is no snapshot for it: {error}")
            return
        replica.state = SENDING
        self.liveness.record_progress(replica)
        self.call_later(0, partial(self._send_chunk, replica, on_sent, drop, 0))

    def _send_chunk(self, replica: ConnectedReplica, on_sent: OnSent, drop: Drop, position: int) -> None:
        """Send the chunk at `position` if the replica has taken the one before, and set a timer for the next."""
        if replica.snapshot is None:
            return
        send_chunk = partial(self._send_chunk, replica, on_sent, drop)
        if replica.session.unsent_bytes:
            self.call_later(SEND_RETRY_S, partial(send_chunk, position))
            return
        try:
            chunk = replica.snapshot.pread(SNAPSHOT_CHUNK_BYTES, position)
        except OSError as error:
            drop(replica, f"its snapshot cannot be read: {error}")
            return
        self.liveness.record_progress(replica)
        if chunk:
            replica.send(chunk)
            self.call_later(0, partial(send_chunk, position + len(chunk)))
        elif replica.snapshot_only:
            drop(replica, "it wanted only the snapshot")
        else:
            replica.close_snapshot()
            on_sent(replica)
