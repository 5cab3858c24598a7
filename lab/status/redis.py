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
    figures = {ours: int(info[name]) if name in info else None for ours, name in FIGURES.items()}
    return {"role": info.get("role"), "keys": keys_in(info), **figures}


def keys_in(info: dict[str, str]) -> int:
    """Return the number of keys in all databases, given the fields of INFO."""
    databases = [value for name, value in info.items() if name.startswith("db") and value.startswith("keys=")]
    return sum(int(value.removeprefix("keys=").partition(",")[0]) for value in databases)


def info_of(address: str, patience_s: float, password: str = "") -> dict[str, str]:
    """Return the fields of INFO.  Raises OSError."""
    lines = ask(address, ["INFO"], patience_s, password).splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def ask(address: str, command: Sequence[object], patience_s: float, password: str = "") -> str:
    """Send one command whose reply is a text or OK, and return that.  Raises OSError, also for an error reply."""
    host, _, port = address.rpartition(":")
    try:
        with (
            socket.create_connection((host.strip("[]"), int(port)), patience_s) as link,
            link.makefile("rb") as replies,
        ):
            link.sendall((_encoded(["AUTH", password]) if password else b"") + _encoded(command))
            line = replies.readline(1024)
            line = replies.readline(1024) if password and line == b"+OK\r\n" else line
            if line == b"+OK\r\n":
                return "OK"
            if line.startswith(b"$"):
                return replies.read(int(line[1:])).decode(errors="replace")
    except (OSError, ValueError, OverflowError) as error:
        raise ConnectionError(f"no answer from {address}: {getattr(error, 'strerror', None) or error}") from None
    raise OSError(line[1:].decode(errors="replace").strip() if line.startswith(b"-") else f"{address} is not a Redis")


def _encoded(command: Sequence[object]) -> bytes:
    words = [str(word).encode() for word in command]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
