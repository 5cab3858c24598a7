"""The entries of the cluster's Raft log, and their bytes.  This is a stored format.  replica.py applies them.

                    time u64 | node u8 | incarnation u64 | number u64   | content in msgpack
    Join                       1, 2, …   its id            0              its settings, and its first changes
    Batch                      1, 2, …   its id            1, 2, …        commands (commands.py)
    NodesDown                  0         0                 DOWN           a list of Down
    Housekeeping               0         0                 another kind   depends on the kind

The leader puts the time in front when it appends the entry (log_time.py).  It makes the last two sorts itself.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

from minirabbit.cluster.commands import Command, pack, unpack
from minirabbit.cluster.log_format import OLDEST_FORMAT
from minirabbit.versions import IMPLIED_VERSION

TIME = struct.Struct(">Q")
ENTRY_HEADER = struct.Struct(">BQQ")
"""The three fields after the time: the node, the incarnation and the number."""
FROM_LEADER = 0
"""The node of an entry that the leader makes itself."""
JOIN = 0
"""The sequence number of an incarnation's first entry."""

# The kinds of entry that the leader makes itself.
DOWN = 0  # names the incarnations that are down.  If it names none, it only lets time pass
CLOCK = 1  # says how far the log's time is ahead of the leader's wall clock
ROTATE = 2  # lets time pass, and lets the next queue be the first to forward its dead letters
UPGRADE = 3  # names the format under whose rules the later entries are applied (log_format.py)

LATER_SETTINGS: dict[str, Any] = {
    "default_delivery_limit": -1,
    "deprecated_features_permit": {},
    "rabbitmq_version": IMPLIED_VERSION.name,
}
"""The settings that a join may omit, with the values that they then have.  Never change one: stored logs rely on it."""


class JoinSettings(SimpleNamespace):
    """The settings that a node gave when it joined.

    log_format   the latest format that the node is known to apply.  Nodes may differ in that, so `apply` must not use it
    """

    log_format = OLDEST_FORMAT

    def __getattr__(self, name: str) -> Any:
        if name not in LATER_SETTINGS:
            raise AttributeError(name)
        return LATER_SETTINGS[name]


@dataclass(slots=True)
class Join:
    """The first entry of an incarnation."""

    node: int
    incarnation_id: int
    settings: JoinSettings
    first_changes: bytes  # the definitions that it brings along, such as its default user and its definitions file


@dataclass(slots=True)
class Batch:
    """The commands of a node's clients."""

    node: int
    incarnation_id: int
    sequence: int
    commands: Sequence[Command]


@dataclass(slots=True)
class Down:
    """An incarnation that the leader has declared down.

    A node may serve clients only for a fixed time after its last contact with a majority: its *lease*.  So one that is
    partitioned, but alive, may go on for `lease_ms`.
    """

    node: int
    incarnation_id: int
    lease_ms: int


@dataclass(slots=True)
class NodesDown:
    """The leader's entry of the kind DOWN."""

    nodes: list[Down]


@dataclass(slots=True)
class Housekeeping:
    """Any other entry of the leader."""

    kind: int
    content: Any


def decode_entry(data: bytes) -> Join | Batch | NodesDown | Housekeeping:
    """Return what an entry of the log has after its time."""
    node, incarnation_id, number = ENTRY_HEADER.unpack_from(data, TIME.size)
    content = unpack(memoryview(data)[TIME.size + ENTRY_HEADER.size :])
    if node == FROM_LEADER:
        if number == DOWN:
            return NodesDown([Down(*fields) for fields in content])
        return Housekeeping(number, content)
    if number == JOIN:
        settings, first_changes = content
        return Join(node, incarnation_id, JoinSettings(**settings), first_changes)
    return Batch(node, incarnation_id, number, content)


def leaders_entry(kind: int, content: Any) -> bytes:
    """Return an entry that the leader makes itself, without its time."""
    encoded: bytes = pack(content)
    return ENTRY_HEADER.pack(FROM_LEADER, 0, kind) + encoded
