"""XDELEX and XACKDEL, which came with Redis 8.2: they delete entries with regard to the consumer groups.

XACK leaves an entry in its stream, and XDEL takes it from groups that have not read it yet.  With ACKED, an entry goes
when the last group has acknowledged it.  A stream then empties like a queue.  There are three *policies*:

    KEEPREF    delete the entry, and leave its id pending in the groups, as XDEL does; this is the default
    DELREF     delete the entry, and forget its id in all groups
    ACKED      delete the entry only if no group still needs it

The log gets XACK and XDEL, which older servers know too.

Source: the replies and events of redis-server 8.8.  Next: stream_info.py.
"""

from collections.abc import Sequence
from itertools import batched
from typing import TYPE_CHECKING

from miniredis.command import FAST, WRITE, command
from miniredis.errors import RedisError, SyntaxFault
from miniredis.numbers import INT64_MAX, integer_between
from miniredis.values.stream_groups import Group
from miniredis.values.stream_ids import StreamId, format_id, parse_id
from miniredis.values.streams import Stream
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.database import Database

POLICIES = (b"KEEPREF", b"DELREF", b"ACKED")
LOGGED_IDS_MAX = 1000  # in one request

# The reply has one of these for each id.
NOT_FOUND = -1
DELETED = 1
STILL_NEEDED = 2


@command("XDELEX key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]", WRITE | FAST, since="8.2.0", group="streams")
def xdelex(db: Database, key: bytes, *words: bytes) -> list[int]:
    """Delete entries, and say for each id what has happened.  O(G + log N) for each, with G groups."""
    stream = db.write(key, Stream)
    policy, id_texts = _parse(words)
    if stream is None:
        return [NOT_FOUND] * len(id_texts)
    ids = [parse_id(text) for text in id_texts]  # an invalid id must stop the command before its first change

    results = [_delete(db, key, stream, entry_id, policy) for entry_id in ids]
    if deleted := results.count(DELETED):
        db.changed(key, "xdel", deleted)
    return results


@command(
    "XACKDEL key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]", WRITE | FAST, since="8.2.0", group="streams"
)
def xackdel(db: Database, key: bytes, name: bytes, *words: bytes) -> list[int]:
    """Acknowledge entries and delete them, and say for each id what has happened.  O(G + log N) for each."""
    stream = db.read(key, Stream)
    policy, id_texts = _parse(words)
    if stream is None or name not in stream.groups:
        return [NOT_FOUND] * len(id_texts)
    ids = [parse_id(text) for text in id_texts]

    length_before = stream.length
    results = []
    for entry_id in ids:
        if not _acknowledge(db, key, stream.groups[name], [entry_id], changes=1):
            results.append(NOT_FOUND)
        elif _delete(db, key, stream, entry_id, policy) == STILL_NEEDED:
            results.append(STILL_NEEDED)
        else:  # also if the entry was gone already
            results.append(DELETED)
    if stream.length < length_before:
        db.changed(key, "xdel", 0)  # the acknowledgements were counted as the changes
    return results


def _delete(db: Database, key: bytes, stream: Stream, entry_id: StreamId, policy: bytes) -> int:
    """Delete one entry as `policy` says, and return the reply for it."""
    if policy == b"ACKED" and stream.is_needed(entry_id):
        return STILL_NEEDED
    if policy == b"DELREF":
        forget_in_groups(db, key, stream, [entry_id])
    if not stream.delete(entry_id):
        return NOT_FOUND
    log_with_ids(db, (b"XDEL", key), [entry_id])
    return DELETED


def forget_in_groups(db: Database, key: bytes, stream: Stream, ids: Sequence[StreamId]) -> None:
    """Let entries be pending in no group.  Like Redis, this counts no unsaved change besides their deletion."""
    for group in stream.groups.values():
        _acknowledge(db, key, group, ids, changes=0)


def _acknowledge(db: Database, key: bytes, group: Group, ids: Sequence[StreamId], changes: int) -> bool:
    """Acknowledge entries, and write that to the log.  Returns whether any was pending."""
    acknowledged = list(filter(group.acknowledge, ids))
    if acknowledged:
        db.metadata_changed(key, None, changes, group)
        log_with_ids(db, (b"XACK", key, group.name), acknowledged)
    return bool(acknowledged)


def log_with_ids(db: Database, start: Request, ids: Sequence[StreamId]) -> None:
    """Let the log get the request that begins with `start` and goes on with the `ids`, instead of the running one."""
    if db.engine.propagating:
        for batch in batched(ids, LOGGED_IDS_MAX, strict=False):
            db.engine.propagate_instead(db.index, (*start, *map(format_id, batch)))


def _parse(words: Sequence[bytes]) -> tuple[bytes, Sequence[bytes]]:
    """Return the policy and the ids, which may come in either order.  Raises RedisError."""
    policy = b""
    id_texts: Sequence[bytes] = ()
    at = 0
    while at < len(words):
        option = words[at].upper()
        if option in POLICIES and not policy:
            policy = option
            at += 1
        elif option == b"IDS" and at + 1 < len(words):
            count = integer_between(words[at + 1], 1, INT64_MAX, "ERR Number of IDs must be a positive integer")
            first = at + 2
            id_texts = words[first : first + count]
            if len(id_texts) < count:
                raise RedisError("ERR The `numids` parameter must match the number of arguments")
            at = first + count
        else:
            raise SyntaxFault
    if not id_texts:
        raise RedisError("ERR IDS option is required")
    return policy, id_texts
