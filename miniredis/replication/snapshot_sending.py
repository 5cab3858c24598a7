"""The SENDING step of a full resync (master.py): a snapshot goes to each replica in chunks, at that replica's pace."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from durable.disk import File
from miniredis.replication.connected_replica import SENDING, ConnectedReplica

SNAPSHOT_CHUNK_BYTES = 256 * 1024  # bytes of a snapshot that are sent in one turn
SEND_RETRY_S = 0.002  # how long sending rests if the replica has not taken the last chunk


@dataclass
class SnapshotSender:
    """Sends snapshots for one master, which gives it these callbacks."""

    call_later: Callable[[float, Callable[[], None]], object]
    on_progress: Callable[[ConnectedReplica], None]  # the replica takes what it is sent, so it is alive
    on_sent: Callable[[ConnectedReplica], None]
    drop: Callable[[ConnectedReplica, str], None]

    def begin(self, replica: ConnectedReplica, open_snapshot: Callable[[], File] | None) -> None:
        """Send the snapshot's size, and then its chunks.  `open_snapshot` is None if writing it has failed."""
        try:
            if open_snapshot is None:
                raise OSError("it could not be written")
            replica.snapshot = open_snapshot()
            replica.send(b"$%d\r\n" % replica.snapshot.size())
        except OSError as error:
            self.drop(replica, f"there is no snapshot for it: {error}")
            return
        replica.state = SENDING
        self.on_progress(replica)
        self.call_later(0, partial(self._send_chunk, replica, 0))

    def _send_chunk(self, replica: ConnectedReplica, position: int) -> None:
        """Send the chunk at `position` if the replica has taken the one before, and set a timer for the next."""
        if replica.snapshot is None:
            return
        if replica.session.unsent_bytes:
            self.call_later(SEND_RETRY_S, partial(self._send_chunk, replica, position))
            return
        try:
            chunk = replica.snapshot.pread(SNAPSHOT_CHUNK_BYTES, position)
        except OSError as error:
            self.drop(replica, f"its snapshot cannot be read: {error}")
            return
        self.on_progress(replica)
        if chunk:
            replica.send(chunk)
            self.call_later(0, partial(self._send_chunk, replica, position + len(chunk)))
        elif replica.snapshot_only:
            self.drop(replica, "it wanted only the snapshot")
        else:
            replica.snapshot.close()
            replica.snapshot = None
            self.on_sent(replica)
