"""What `/metrics` shows of a Redis server.  The values are read from the server's own counters on request.

The names follow the Prometheus exporter for Redis that people already have dashboards for, under our own prefix.
"""

from typing import TYPE_CHECKING

from serving.admin import Admin, Metric, connection_metrics
from serving.site import Guard

if TYPE_CHECKING:
    from miniredis.server import Server


def metrics_of(server: Server) -> list[Metric]:
    """Return the metrics of `server`."""
    engine = server.engine
    stats = engine.stats
    state = server.persistence.state

    def per_database(table: str) -> dict[tuple[str, ...], float]:
        return {(str(db.index),): len(getattr(db, table)) for db in engine.databases if db.values}

    return [
        *connection_metrics(server.connections),
        Metric("commands_processed", "counter", "Commands carried out.", lambda: stats.calls),
        Metric("command_calls", "counter", "Calls of each command.",
               lambda: {(name,): counters.calls for name, counters in list(stats.commands.items())}, labels=("cmd",)),
        Metric("command_seconds", "counter", "Seconds spent in each command.",
               lambda: {(name,): counters.microseconds / 1e6 for name, counters in list(stats.commands.items())},
               labels=("cmd",)),
        Metric("errors", "counter", "Error replies by their code.",
               lambda: {(code,): count for code, count in stats.errors.items()}, labels=("err",)),
        Metric("db_keys", "gauge", "Keys in each database.", lambda: per_database("values"), labels=("db",)),
        Metric("db_keys_expiring", "gauge", "Keys with a time to live.", lambda: per_database("expires"),
               labels=("db",)),
        Metric("keyspace_hits", "counter", "Look-ups that found a key.", lambda: engine.keyspace_hits),
        Metric("keyspace_misses", "counter", "Look-ups that found no key.", lambda: engine.keyspace_misses),
        Metric("expired_keys", "counter", "Keys that have expired.", lambda: engine.expired_keys),
        Metric("expired_subkeys", "counter", "Fields of hashes that have expired.", lambda: stats.expired_fields),
        Metric("evicted_keys", "counter", "Keys removed to make room.", lambda: stats.evicted_keys),
        Metric("memory_used_bytes", "gauge", "Bytes of data, estimated.", lambda: engine.eviction.used()),
        Metric("memory_max_bytes", "gauge", "The value of maxmemory; 0 is no limit.", lambda: engine.settings.maxmemory),
        Metric("lazyfree_pending_objects", "gauge", "Values and flushed keys that wait to be freed.",
               lambda: engine.lazy_free.pending_objects),
        Metric("blocked_clients", "gauge", "Clients that wait in a command.",
               lambda: len(engine.blocked_clients.sessions)),
        Metric("net_input_bytes", "counter", "Bytes received.", lambda: stats.input_bytes),
        Metric("net_output_bytes", "counter", "Bytes sent.", lambda: stats.output_bytes),
        Metric("changes_since_save", "gauge", "Changes no snapshot holds yet.", lambda: engine.dirty),
        Metric("aof_size_bytes", "gauge", "Size of the append-only file.", lambda: state.log_size),
        Metric("last_save_timestamp_seconds", "gauge", "When a snapshot last succeeded.",
               lambda: state.last_save_ms / 1000),
    ]  # fmt: skip


def admin_of(server: Server) -> Admin:
    """Create the admin port of `server`."""

    def health_error() -> str | None:
        if server.engine.loading:
            return "loading"
        if server.engine.pause.is_asleep:
            return "asleep"
        return "cannot write" if server.engine.write_error else None

    return Admin("miniredis", metrics_of(server), health_error, browsers=Guard(server.settings.allowed_hosts))
