"""Raft's messages as bytes: a msgpack list of the group, the message's number, and its fields in the order of messages.py.

    AppendEntries of group 7  ->  [7, 5, sender, to, term, previous_index, previous_term, [entry ...], commit]
                                  where an entry is [index, term, kind, data]

Fields have no names on the wire, so a declaration in messages.py is the wire format, and no field may change its position.
A field with a default may be added at the end.  New servers then understand old ones, but old servers refuse the longer
message.

Next: transport.py carries these bytes.
"""

from collections.abc import Callable
from dataclasses import fields
from operator import attrgetter
from typing import Any, cast

import msgpack

from raft.membership import Membership
from raft.messages import MESSAGE_NUMBERS, AppendEntries, Entry, EntryKind, InstallSnapshot, Message


class BadMessage(Exception):
    """The bytes are not a Raft message."""


class UnknownEntry(BadMessage):
    """The log has an entry that this version cannot read.  The node must stop: it would diverge if it skipped the entry."""


NEWER = "A newer release has probably written it, so this node must be upgraded"

KINDS = {number: kind for kind, number in MESSAGE_NUMBERS.items()}
FIELDS: dict[type[Any], Callable[[Any], tuple[Any, ...]]] = {
    kind: attrgetter(*(field.name for field in fields(kind))) for kind in MESSAGE_NUMBERS
}


def encode(group: int, message: Message) -> bytes:
    """Return the payload for one message of `group`."""
    kind = type(message)
    values = FIELDS[kind](message)
    return cast(bytes, msgpack.packb((group, MESSAGE_NUMBERS[kind], *values), default=_nested))


def _nested(value: Any) -> Any:
    if isinstance(value, Entry):
        return (value.index, value.term, value.kind, value.data)
    if isinstance(value, Membership):
        return value.encode()
    raise TypeError(f"a message cannot contain this value: {value!r}")


def decode(payload: bytes) -> tuple[int, Message]:
    """Return the group and the message in `payload`.  Raises BadMessage."""
    try:
        group, number, *values = msgpack.unpackb(payload, use_list=False)
        kind = cast(Callable[..., Message], KINDS[number])
        message = kind(*values)
        if isinstance(message, AppendEntries):
            message.entries = tuple(decode_entry(*each) for each in cast(Any, message.entries))
        elif isinstance(message, InstallSnapshot):
            message.membership = Membership.decode(cast(Any, message.membership))
    except (ValueError, TypeError, KeyError) as error:
        raise BadMessage(f"{error!r} in {bytes(payload[:60])!r}") from None
    return group, message


def decode_entry(index: int, term: int, kind: int, data: bytes) -> Entry:
    """Build an entry from its four fields.  Raises UnknownEntry."""
    try:
        return Entry(index, term, EntryKind(kind), data)
    except ValueError:
        raise UnknownEntry(f"entry {index} of the log has the unknown kind {kind!r}.  {NEWER}") from None
