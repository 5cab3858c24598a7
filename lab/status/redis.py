"""A few figures of a Redis, taken from INFO."""

from collections.abc import Sequence
from typing import Any

from lab.processes.redis_queries import info_of, keys_in

FIGURES = {
    "uptime_s": "uptime_in_seconds",
    "clients": "connected_clients",
    "memory_bytes": "used_memory",
    "commands": "total_commands_processed",
    "commands_per_s": "instantaneous_ops_per_sec",
    "hits": "keyspace_hits",
    "misses": "keyspace_misses",
    "aof_bytes": "aof_current_size",
    "replicas": "connected_slaves",
}
"""Our name of each figure, and that of INFO."""


def read(addresses: Sequence[str], patience_s: float = 1.0, password: str = "", user: str = "") -> dict[str, Any]:
    """Return the role, the number of keys, and FIGURES.  A figure that the server lacks is None.  Raises OSError."""
    info = info_of(addresses[0], patience_s, password, user)
    figures = {ours: int(info[name]) if name in info else None for ours, name in FIGURES.items()}
    return {"role": info.get("role"), "keys": keys_in(info), **figures}
