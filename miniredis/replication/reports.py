"""What a master tells its operator about a replica: the events in the log, and the counters of INFO."""

import logging

from miniredis.replication.connected_replica import ConnectedReplica
from miniredis.replication.history import NO_HISTORY, History

logger = logging.getLogger("miniredis")


def partial_resync(replica: ConnectedReplica, history: History, offset: int) -> None:
    replica.session.engine.stats.partial_resyncs += 1
    _log(replica, "partial-copy", "sends replica %s the %d bytes that it has missed", history.offset - offset)


def full_resync(replica: ConnectedReplica, history: History, replication_id: str, offset: int) -> None:
    """Count a full resync, and log why the replica's `replication_id` and `offset` allow no partial one."""
    stats = replica.session.engine.stats
    stats.full_resyncs += 1
    if replication_id != NO_HISTORY:
        stats.partial_resyncs_refused += 1

    if replication_id == NO_HISTORY:
        reason = "it is new or has restarted"
    elif replication_id == history.id and offset < history.start:
        reason = "it has missed more than the backlog holds"
    else:
        reason = "its data has another history"
    _log(replica, "full-copy", "starts a full resync of replica %s, because %s", reason)


def online(replica: ConnectedReplica) -> None:
    _log(replica, "replica-connected", "sends its changes to replica %s from now on")


def lost(replica: ConnectedReplica, reason: str) -> None:
    _log(replica, "replica-lost", "has lost replica %s: %s", reason)


def _log(replica: ConnectedReplica, kind: str, text: str, *values: object) -> None:
    """Log an event whose first `%s` is the replica's name.  The event's source is the line in master.py."""
    port = replica.session.engine.settings.port
    logger.info(f"The server on port %d {text}", port, replica.name, *values, extra={"event": kind}, stacklevel=3)
