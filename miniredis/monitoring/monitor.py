"""The lines that MONITOR shows: one for each command that the server runs."""

from __future__ import annotations

from typing import TYPE_CHECKING

from mini_former import keep_former_names
from miniredis.wire.quoting import quoted
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.session import Session


def monitor_line(now_us: int, session: Session, request: Request) -> str:
    """Return a line for MONITOR, such as `1339518083.107412 [0 127.0.0.1:60866] "keys" "*"`."""
    words = " ".join(quoted(word) for word in request)
    source = "lua" if session.in_script else session.address
    return f"{now_us // 1_000_000}.{now_us % 1_000_000:06d} [{session.database.index} {source}] {words}"


keep_former_names(globals())
