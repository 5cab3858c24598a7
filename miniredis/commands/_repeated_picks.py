"""The limits of SRANDMEMBER, HRANDFIELD and ZRANDMEMBER with a negative count.

Such picks may repeat, so the client's number decides the size of the reply, however small the collection is.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from miniredis.errors import RedisError

if TYPE_CHECKING:
    from miniredis.database import Database

PICKS_MAX = 4_000_000
"""This many picks block the server for a second or more."""
PICKED_BYTES_MAX = 512 * 1024 * 1024
SHORTEST_ELEMENT = b"$0\r\n\r\n"


def check_count(db: Database, count: int) -> None:
    """Raise RedisError if `count` picks are too many.  If they exceed the client's output limit, it is closed too."""
    session = db.engine.session
    is_for_script = db.engine.scripts.running is not None  # a script's reply may be far shorter
    if session is not None and not is_for_script and session._close_if_too_long(count * len(SHORTEST_ELEMENT)):
        raise RedisError("ERR the reply exceeds client-output-buffer-limit")
    if count > PICKS_MAX:
        raise RedisError(f"ERR value is out of range, a negative count must be at least {-PICKS_MAX}")


def check_size(picked: Iterable[bytes]) -> None:
    """Raise RedisError if the picks are too long.  They are only references so far, but the reply would copy each."""
    if sum(map(len, picked)) > PICKED_BYTES_MAX:
        raise RedisError(f"ERR value is out of range, the reply would exceed {PICKED_BYTES_MAX} bytes")
