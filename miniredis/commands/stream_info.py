"""XINFO: the state of a stream, of its groups and of their consumers, for people and for monitoring.

Source: Redis 7.2 `t_stream.c`, xinfoCommand.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any

from miniredis.command import READONLY, command
from miniredis.commands.stream_groups import group_of
from miniredis.errors import NoSuchKey, wrong_subcommand
from miniredis.introspection.help import add_help
from miniredis.numbers import integer
from miniredis.values.stream_groups import UNKNOWN, Delivery, Group
from miniredis.values.stream_ids import format_id
from miniredis.values.streams import ALL, Stream
from miniredis.wire.replies import Encoded, encoded_array

if TYPE_CHECKING:
    from miniredis.database import Database

FULL_COUNT = 10  # entries in each list of XINFO STREAM FULL, unless COUNT says otherwise

Facts = dict[str, Any]


@command("XINFO STREAM key [FULL [COUNT count]]", READONLY, since="5.0.0")
def xinfo_stream(db: Database, key: bytes, *words: bytes) -> Facts:
    """Describe a stream; with FULL also its entries, groups and consumers.  O(1), with FULL O(N) in what is listed."""
    stream = _stream(db, key)
    facts: Facts = {
        "length": stream.length,
        "radix-tree-keys": len(stream.blocks),
        "radix-tree-nodes": len(stream.blocks) + 1,  # our index is a list: one root, and a leaf for each block
        "last-generated-id": format_id(stream.last_id),
        "max-deleted-entry-id": format_id(stream.max_deleted_id),
        "entries-added": stream.entries_added,
        "recorded-first-entry-id": format_id(stream.first_id),
    }
    match [word.upper() for word in words]:
        case []:
            _, first = stream.range(count=1)
            _, last = stream.reverse_range(count=1)
            return facts | {
                "groups": len(stream.groups),
                "first-entry": Encoded(first[0]) if first else None,
                "last-entry": Encoded(last[0]) if last else None,
            }
        case [b"FULL"]:
            count = FULL_COUNT
        case [b"FULL", b"COUNT", text]:
            count = integer(text)
            if count < 0:
                count = FULL_COUNT
            elif count == 0:
                count = ALL
        case _:
            raise wrong_subcommand(db.engine.request[1], "XINFO")

    _, entries = stream.range(count=count)
    return facts | {
        "entries": encoded_array(entries),
        "groups": [_whole_group(stream, group, count) for group in stream.sorted_groups()],
    }


@command("XINFO GROUPS key", READONLY, since="5.0.0")
def xinfo_groups(db: Database, key: bytes) -> list[Facts]:
    """Describe the groups of a stream.  O(N) in the groups."""
    stream = _stream(db, key)
    return [
        {
            "name": group.name,
            "consumers": len(group.consumers),
            "pending": len(group.pending),
            **_progress(stream, group),
        }
        for group in stream.sorted_groups()
    ]


@command("XINFO CONSUMERS key group", READONLY, since="5.0.0")
def xinfo_consumers(db: Database, key: bytes, name: bytes) -> list[Facts]:
    """Describe the consumers of a group.  O(N) in the consumers."""
    group = group_of(_stream(db, key), key, name)
    return [
        {
            "name": consumer.name,
            "pending": len(group.ids_of(consumer)),
            "idle": max(db.now_ms - consumer.seen_ms, 0),
            "inactive": UNKNOWN if consumer.active_ms == UNKNOWN else db.now_ms - consumer.active_ms,
        }
        for consumer in group.sorted_consumers()
    ]


def _stream(db: Database, key: bytes) -> Stream:
    stream = db.read(key, Stream)
    if stream is None:
        raise NoSuchKey
    return stream


def _progress(stream: Stream, group: Group) -> Facts:
    return {
        "last-delivered-id": format_id(group.last_id),
        "entries-read": None if group.entries_read == UNKNOWN else group.entries_read,
        "lag": stream.lag(group),
    }


def _whole_group(stream: Stream, group: Group, count: int) -> Facts:
    """Describe a group and its consumers, with the first `count` pending entries of each."""

    def deliveries(ids: Iterable[int]) -> Iterator[tuple[bytes, Delivery]]:
        return ((format_id(entry_id), group.pending[entry_id]) for entry_id in islice(ids, count))

    return {
        "name": group.name,
        **_progress(stream, group),
        "pel-count": len(group.pending),  # PEL: pending entries list
        "pending": [
            [id_text, delivery.consumer.name, delivery.at_ms, delivery.count]
            for id_text, delivery in deliveries(group.pending_ids)
        ],
        "consumers": [
            {
                "name": consumer.name,
                "seen-time": consumer.seen_ms,
                "active-time": consumer.active_ms,
                "pel-count": len(group.ids_of(consumer)),
                "pending": [
                    [id_text, delivery.at_ms, delivery.count]
                    for id_text, delivery in deliveries(group.ids_of(consumer))
                ],
            }
            for consumer in group.sorted_consumers()
        ],
    }


add_help("XINFO", since="5.0.0")
