"""What a master knows of one replica.  master.py explains the states."""

from dataclasses import dataclass
from typing import Any, Protocol

from durable.disk import File
from miniredis.monitoring.stats import Stats
from miniredis.settings.typed_settings import RedisSettings

WAITING = "waiting"
SAVING = "saving"
SENDING = "sending"
ONLINE = "online"


class ReportingEngine(Protocol):
    settings: RedisSettings
    stats: Stats


class ReplicaSession(Protocol):
    """What a master uses of the `Session` with which a replica has connected."""

    out: list[bytes]
    closing: str | None
    connection: Any

    @property
    def engine(self) -> ReportingEngine: ...
    @property
    def unsent_bytes(self) -> int: ...
    def schedule(self) -> None: ...
    def close(self, reason: str) -> None: ...


@dataclass(eq=False)
class ConnectedReplica:
    """What a master knows of one replica.

    Its times are seconds on one of two clocks.  The *monotonic* clock always advances, and measures the replica's lag.
    The *running* clock, `running_s`, leaves out the master's own pauses, which are no reason to drop a replica.
    """

    session: ReplicaSession

    # What it has said with REPLCONF.
    ip: str
    port: int = 0
    capabilities: frozenset[bytes] = frozenset()  # psync2: it accepts a new id; eof: it accepts a diskless snapshot
    snapshot_only: bool = False  # it wants no stream, as `redis-cli --rdb`
    wanted_contents: frozenset[bytes] | None = None  # None is all data; `redis-cli --functions-rdb` wants less

    # How far it is.
    state: str = WAITING
    is_pre_psync: bool = False  # it has sent the old command SYNC, so it knows no offsets and acknowledges nothing
    snapshot: File | None = None  # while SENDING
    sent_offset: int = 0  # it was sent the stream this far; during a full resync, the offset of its snapshot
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

    def close_snapshot(self) -> None:
        if self.snapshot is not None:
            self.snapshot.close()
            self.snapshot = None

    def close(self, reason: str) -> None:
        """Close the connection, and the snapshot that was being sent on it."""
        self.close_snapshot()
        if not self.session.closing:
            self.session.close(reason)
