"""A few figures of a Redis, taken from INFO."""

import socket
from collections.abc import Sequence
from typing import Any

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


def read(addresses: Sequence[str], patience_s: float = 1.0, password: str = "") -> dict[str, Any]:
    """Return the role, the number of keys, and FIGURES.  A figure that the server lacks is None.  Raises OSError."""
    info = info_of(addresses[0], patience_s, password)
    databases = [value for name, value in info.items() if name.startswith("db") and value.startswith("keys=")]
    keys = sum(int(value.removeprefix("keys=").partition(",")[0]) for value in databases)
    figures = {ours: int(info[name]) if name in info else None for ours, name in FIGURES.items()}
    return {"role": info.get("role"), "keys": keys, **figures}


def info_of(address: str, patience_s: float, password: str = "") -> dict[str, str]:
    """Return the fields of INFO.  Raises OSError."""
    return dict(line.split(":", 1) for line in _info(address, patience_s, password).splitlines() if ":" in line)


def _info(address: str, patience_s: float, password: str) -> str:
    host, _, port = address.rpartition(":")
    secret = password.encode()
    login = b"*2\r\n$4\r\nAUTH\r\n$%d\r\n%b\r\n" % (len(secret), secret) if secret else b""
    try:
        with (
            socket.create_connection((host.strip("[]"), int(port)), patience_s) as link,
            link.makefile("rb") as replies,
        ):
            link.sendall(login + b"*1\r\n$4\r\nINFO\r\n")
            line = replies.readline(1024)
            line = replies.readline(1024) if line == b"+OK\r\n" else line
            if line.startswith(b"$"):
                return replies.read(int(line[1:])).decode(errors="replace")
    except (OSError, ValueError, OverflowError) as error:
        raise ConnectionError(f"no answer from {address}: {getattr(error, 'strerror', None) or error}") from None
    raise OSError(line[1:].decode(errors="replace").strip() if line.startswith(b"-") else f"{address} is not a Redis")
