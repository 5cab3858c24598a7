"""The entries of the header `x-death`: how they are made and read, and how the broker knows its own.

dead_letters.py has the rules that use them.  A client may publish any value in this header, so each entry is checked.

Some applications publish a message again with its headers, and expect the count to go on.  RabbitMQ 3.13.7 continues such a
history, but RabbitMQ 4 discards the entries.  To act so, the broker must know which entries are its own, also after
a restart and on another node.  It marks them by the order of their fields, which means nothing to a client:

    {count: 3, reason: rejected, ...}     written by the broker, in `new_death`
    {reason: rejected, ..., count: 3}     published by a client.  The handler of Basic.Publish calls `marked_as_published`
"""

from typing import Any, cast

from minirabbit.message import Message
from minirabbit.versions import Version
from minirabbit.wire.properties import cc_keys, changed, properties_of
from minirabbit.wire.types import Timestamp, with_entries

type Death = dict[str, Any]
"""An entry of `x-death`.  Its time, exchange and routing keys are those of the first death that it counts."""

FIELDS = {"count": int, "reason": str, "queue": str, "time": int, "exchange": str, "routing-keys": list}
"""The fields of an entry of `x-death`, and their types.  An entry that lacks one of them is ignored."""

CACHED_HISTORIES_MAX = 64
_histories: dict[bytes, list[Death]] = {}
"""A cache of decoded histories, by header.  A history is needed for each target queue and again at the next death.  In a
chain of full queues these uses follow each other at once.
"""


def deaths_of(message: Message) -> list[Death]:
    """Return the valid entries of a message's header `x-death`, the latest first.  The caller must not change them."""
    if b"\x07x-death" not in message.header:  # its key and the length before it; most messages need no decoding
        return []
    history = _histories.get(message.header)
    if history is None:
        deaths: Any = properties_of(message.header).headers.get("x-death")
        if not isinstance(deaths, list):  # a client may publish any value
            deaths = []
        history = [death for death in deaths if _is_valid(death)]
        cache_history(message.header, history)
    return history


def _is_valid(death: object) -> bool:
    """Return whether an entry of `x-death` has all FIELDS, each with its type."""
    if not isinstance(death, dict):
        return False
    return all(isinstance(death.get(name), kind) for name, kind in FIELDS.items())


def cache_history(header: bytes, history: list[Death]) -> None:
    """Remember the history of this header.  A full cache starts afresh."""
    if len(_histories) >= CACHED_HISTORIES_MAX:
        _histories.clear()
    _histories[header] = history


# -- the broker's entries, and those that a client has published -------------------------------------------------------


def history_to_continue(message: Message, version: Version) -> list[Death]:
    """Return the entries of `x-death` that a message keeps at its next death.  RabbitMQ 4 keeps only the broker's own."""
    deaths = deaths_of(message)
    if version.continues_x_death:
        return deaths
    return [death for death in deaths if _is_written_by_broker(death)]


def new_death(message: Message, queue: str, reason: str, now_ms: int) -> Death:
    """Return the entry of `x-death` for a message's first death in this queue and for this reason."""
    properties = properties_of(message.header)
    death: Death = {
        "count": 1,  # as the first field, it marks the entry as the broker's
        "reason": reason,
        "queue": queue,
        "time": Timestamp(now_ms // 1000),
        "exchange": message.exchange,
        "routing-keys": [message.routing_key, *cc_keys(properties)],
    }
    if properties.expiration is not None:
        death["original-expiration"] = properties.expiration
    return death


def _is_written_by_broker(death: Death) -> bool:
    """Return whether an entry of `x-death` is the broker's own.  Only those have `count` as their first field."""
    first_field = next(iter(death))
    return first_field == "count"


def marked_as_published(message: Message) -> bytes:
    """Return the header of a message that a client publishes, with each entry of `x-death` marked as the client's.

    The mark is that `count` is the entry's last field.
    """
    if not deaths_of(message):
        return message.header
    properties = properties_of(message.header)
    deaths: list[Any] = []
    for death in cast("list[Any]", properties.headers["x-death"]):
        if _is_valid(death):
            other_fields = {name: value for name, value in death.items() if name != "count"}
            deaths.append({**other_fields, "count": death["count"]})
        else:
            deaths.append(death)
    return changed(message.header, headers=with_entries(properties.encoded_headers, {"x-death": deaths}))
