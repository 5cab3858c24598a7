"""The lines that MONITOR shows: one for each command that the server runs."""

from __future__ import annotations

from typing import TYPE_CHECKING

from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.session import Session


def monitor_line(now_us: int, session: Session, request: Request) -> str:
    """Return a line for MONITOR, such as `1339518083.107412 [0 127.0.0.1:60866] "keys" "*"`."""
    words = " ".join(quoted(word) for word in request)
    source = "lua" if session.in_script else session.address
    return f"{now_us // 1_000_000}.{now_us % 1_000_000:06d} [{session.database.index} {source}] {words}"


def quoted(word: bytes) -> str:
    """Return `word` in double quotes, with unprintable bytes escaped.  Source: `sds.c`, sdscatrepr."""
    return '"' + "".join(ESCAPED[byte] for byte in word) + '"'


ESCAPED = [chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}" for byte in range(256)]
for _char, _escape in {
    "\\": "\\\\",
    '"': '\\"',
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\a": "\\a",
    "\b": "\\b",
}.items():
    ESCAPED[ord(_char)] = _escape
