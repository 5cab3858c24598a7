"""The lines that MONITOR shows: one for each command that the server runs."""

from typing import Protocol

from miniredis.wire.quoting import quoted
from miniredis.wire.requests import Request


class _Database(Protocol):
    index: int


class _Sender(Protocol):
    """What MONITOR needs of the session that sent a command."""

    in_script: bool
    address: str

    @property
    def database(self) -> _Database: ...


def monitor_line(now_us: int, session: _Sender, request: Request) -> str:
    """Return a line for MONITOR, such as `1339518083.107412 [0 127.0.0.1:60866] "keys" "*"`."""
    words = " ".join(quoted(word) for word in request)
    source = "lua" if session.in_script else session.address
    return f"{now_us // 1_000_000}.{now_us % 1_000_000:06d} [{session.database.index} {source}] {words}"
