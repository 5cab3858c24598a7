"""The limits of the commands whose reply can repeat a value, and so can be far larger than the request and the data.

A negative count lets SRANDMEMBER, HRANDFIELD and ZRANDMEMBER repeat their picks.  MGET may name one key many times.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from miniredis.errors import RedisError

if TYPE_CHECKING:
    from miniredis.database import Database

PICKS_MAX = 4_000_000
"""This many picks block the server for a second or more."""
PICKED_BYTES_MAX = 512 * 1024 * 1024
FEW_NAMES = 16
"""A request with at most this many keys, fields or patterns cannot repeat much, so it is spared the check."""
SHORTEST_ELEMENT = b"$0\r\n\r\n"


def check_count(db: Database, count: int) -> None:
    """Raise RedisError if `count` picks are too many.  If they exceed the client's output limit, it is closed too."""
    session = db.engine.session
    is_for_script = db.engine.scripts.running is not None  # a script's reply may be far shorter
    if session is not None and not is_for_script and session.close_if_too_long(count * len(SHORTEST_ELEMENT)):
        raise RedisError("ERR the reply exceeds client-output-buffer-limit")
    if count > PICKS_MAX:
        raise RedisError(f"ERR value is out of range, a negative count must be at least {-PICKS_MAX}")


def check_size(picked: Iterable[bytes]) -> None:
    """Raise RedisError if the picks are too long.  They are only references so far, but the reply would copy each."""
    if sum(map(len, picked)) > PICKED_BYTES_MAX:
        raise RedisError(f"ERR value is out of range, the reply would exceed {PICKED_BYTES_MAX} bytes")


def check_repeats(names: Sequence[bytes], values: Sequence[bytes | bytearray | None]) -> None:
    """Raise RedisError if the values of the keys or fields that a request names again are too long."""
    if len(names) <= FEW_NAMES:
        return
    all_bytes = _bytes_in(values)
    if all_bytes > PICKED_BYTES_MAX:
        each_once = dict(zip(names, values, strict=True)).values()
        if all_bytes - _bytes_in(each_once) > PICKED_BYTES_MAX:
            raise RedisError(f"ERR the reply would repeat more than {PICKED_BYTES_MAX} bytes")


def _bytes_in(values: Iterable[bytes | bytearray | None]) -> int:
    return sum(map(len, filter(None, values)))
