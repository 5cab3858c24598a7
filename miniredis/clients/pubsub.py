"""Publish and subscribe: channels, patterns and shard channels, and their subscribers.

No message is stored.  It goes to the current subscribers in the order in which they subscribed, first those of the
channel and then those of patterns.  A subscriber that reads too slowly is disconnected at its output buffer limit, or
its messages would fill the server's memory.

A *pattern* such as `news.*` matches many channels.  A *shard channel* belongs to one slot of a cluster, as a key does.
"""

from typing import Protocol

from miniredis.environment import Environment
from miniredis.keyspace.glob import CompiledPatterns, compiled
from miniredis.keyspace.slots import SlotIndex
from miniredis.wire.replies import Push
from serving.shrinking import shrink


class Subscriber(Protocol):
    """A receiver of messages, such as a `Session`."""

    protocol: int  # RESP2 or RESP3

    def encode(self, push: Push, /) -> bytes: ...

    def push_encoded(self, data: bytes) -> None: ...


class PubSub:
    """The subscribers of each channel and pattern, as dicts that serve as ordered sets.

    A dict keeps its memory when entries leave, so `shrink` rebuilds one that has become mostly empty.
    """

    def __init__(self, engine: Environment) -> None:
        self.engine = engine
        self.channels: dict[bytes, dict[Subscriber, None]] = {}
        self.patterns: dict[bytes, dict[Subscriber, None]] = {}
        self.shard_channels: dict[bytes, dict[Subscriber, None]] = {}
        self.shard_channels_by_slot: SlotIndex[bytes] = SlotIndex()
        self._compiled = CompiledPatterns()  # the regular expression of each pattern

    def publish(self, channel: bytes, message: bytes) -> int:
        """Send `message` to the subscribers of `channel` and of the patterns that match it, and return their number."""
        receivers = 0
        if subscribers := self.channels.get(channel):
            receivers += _send(subscribers, Push([b"message", channel, message]))
        for pattern, subscribers in self.patterns.items():
            if self._compiled[pattern].fullmatch(channel):
                receivers += _send(subscribers, Push([b"pmessage", pattern, channel, message]))
        return receivers

    def publish_shard(self, channel: bytes, message: bytes) -> int:
        """Send `message` to the subscribers of a shard channel, and return their number.  Patterns do not apply."""
        return _send(self.shard_channels.get(channel, {}), Push([b"smessage", channel, message]))

    def subscribe(self, table: dict[bytes, dict[Subscriber, None]], name: bytes, session: Subscriber) -> None:
        """Add a subscription to one of the three tables."""
        if table is self.patterns and name not in table:
            self._compiled[name] = compiled(name)  # or the next PUBLISH would compile all new patterns in one step
        if table is self.shard_channels:
            self.shard_channels_by_slot.add(name, name)
        self.add(table, name, session)

    def unsubscribe(self, table: dict[bytes, dict[Subscriber, None]], name: bytes, session: Subscriber) -> None:
        """Remove a subscription from one of the three tables.  A pattern without subscribers is forgotten."""
        self.remove(table, name, session)
        if table is self.shard_channels and name not in table:
            self.shard_channels_by_slot.remove(name, name)
        if name not in self.patterns:
            self._compiled.pop(name, None)
            shrink(self._compiled)

    @staticmethod
    def add[Member](table: dict[bytes, dict[Member, None]], name: bytes, session: Member) -> None:
        table.setdefault(name, {})[session] = None

    @staticmethod
    def remove[Member](table: dict[bytes, dict[Member, None]], name: bytes, session: Member) -> None:
        """Take `session` off the subscribers of `name`, and forget a name that has none left."""
        subscribers = table[name]
        del subscribers[session]
        if subscribers:
            shrink(subscribers)
        else:
            del table[name]
            shrink(table)


def _send(subscribers: dict[Subscriber, None], push: Push) -> int:
    """Send `push` to all `subscribers`, and return their number.  It is encoded again only if the protocol changes."""
    protocol = 0
    data = b""
    for session in subscribers:
        if session.protocol != protocol:
            protocol = session.protocol
            data = session.encode(push)
        session.push_encoded(data)
    return len(subscribers)
