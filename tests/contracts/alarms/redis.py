"""The alarms of miniredis.

Its `/metrics` has no gauge for the link to a master, for a failed write, or for the state of a cluster.  `INFO` and
`CLUSTER INFO` show those.  Snapshots that fail show as changes that stay unsaved, and in `/health`.
"""

from contextlib import suppress

from chaos.planted import Change
from miniredis.monitoring import metrics
from miniredis.persistence.saving import Saver
from tests.contracts.alarms.cases import METRICS_PORT, Alarm, Gauge, fails, fill_disk, free_disk
from tests.contracts.servers.redis import WithLog
from tests.contracts.subject import Refused

ADMIN = f"--admin-bind 0.0.0.0 --admin-port {METRICS_PORT}"


class Saving(WithLog):
    """A server that takes a snapshot one second after a change."""

    options = f"{ADMIN} --save 1 1"

    def build(self, host, request_stop):
        server = super().build(host, request_stop)
        server.admin = metrics.admin_of(server)
        return server


class Appending(Saving):
    """A server with an append-only file.  Under `appendfsync always`, a failed write would end it."""

    options = f"{ADMIN} --appendonly yes --appendfsync everysec --save"


async def write_item(subject):
    await subject.put([0])


async def write_to_a_full_disk(subject):
    await fill_disk(subject)
    with suppress(Refused):
        await subject.put([1])


ALARMS = {
    "snapshots fail": Alarm(
        Saving, write_to_a_full_disk, free_disk, [Gauge("miniredis_changes_since_save"), fails()], prepare=write_item
    ),
    "the append-only file cannot grow": Alarm(
        Appending, write_to_a_full_disk, free_disk, [fails()], prepare=write_item
    ),
}
OTHER_GAUGES = """
    miniredis_connections miniredis_db_keys miniredis_db_keys_expiring miniredis_memory_used_bytes
    miniredis_memory_max_bytes miniredis_lazyfree_pending_objects miniredis_blocked_clients miniredis_aof_size_bytes
    miniredis_last_save_timestamp_seconds
"""
PLANTED_BUGS = {
    "a failed snapshot counts as saved": (
        "snapshots fail",
        Change(Saver._ended, "state.last_save_ok = error is None", "self.engine.dirty = 0"),
        "under the fault, miniredis_changes_since_save of n1 is 0",
    ),
}
