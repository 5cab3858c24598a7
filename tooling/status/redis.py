"""A few figures of a Redis, taken from INFO."""

from collections.abc import Sequence
from typing import Any

from tooling.processes.redis_queries import info_of, keys_in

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


def read(addresses: Sequence[str], timeout_s: float = 1.0, password: str = "", user: str = "") -> dict[str, Any]:
    """Return the role, the number of keys, and FIGURES.  A figure that the server lacks is None.  Raises OSError.

    A replica also has the address of its `master`, and its `master_link`, which is up or down.  A sentinel has
    `masters`, each with its name, status (ok, sdown or odown), address, and the numbers of its replicas and sentinels.
    """
    info = info_of(addresses[0], timeout_s, password, user)
    figures = {ours: int(info[name]) if name in info else None for ours, name in FIGURES.items()}
    if "sentinel_masters" in info:
        masters = [_monitored(info[f"master{index}"]) for index in range(int(info["sentinel_masters"]))]
        return {"role": "sentinel", "keys": None, **figures, "masters": masters}
    status = {"role": info.get("role"), "keys": keys_in(info), **figures}
    if "master_host" in info:
        status["master"] = f"{info['master_host']}:{info['master_port']}"
        status["master_link"] = info["master_link_status"]
    return status


def _monitored(line: str) -> dict[str, Any]:
    """Return the master that a line of a sentinel's INFO describes."""
    fields = dict(field.partition("=")[::2] for field in line.split(","))
    counts = {"replicas": int(fields["slaves"]), "sentinels": int(fields["sentinels"])}
    return {name: fields[name] for name in ("name", "status", "address")} | counts
