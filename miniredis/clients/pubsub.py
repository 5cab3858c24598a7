"""Publish and subscribe: channels, patterns and shard channels, and their subscribers.

No message is stored.  It goes to the current subscribers in the order in which they subscribed, first those of the
channel and then those of patterns.  A subscriber that reads too slowly is disconnected at its output buffer limit, or
its messages would fill the server's memory.

A *pattern* such as `news.*` matches many channels.  A *shard channel* belongs to one slot of a cluster, as a key does.
"""

from typing import Protocol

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
    """The subscriptions of one server.  SUBSCRIBE and its relatives call `add` and `remove` on the three tables."""

    def __init__(self) -> None:
        self.channels = Subscriptions()
        self.patterns = PatternSubscriptions()
        self.shard_channels = ShardSubscriptions()

    def publish(self, channel: bytes, message: bytes) -> int:
        """Send `message` to the subscribers of `channel` and of the patterns that match it, and return their number."""
        receivers = 0
        if subscribers := self.channels.get(channel):
            receivers += _send(subscribers, Push([b"message", channel, message]))
        for pattern, subscribers in self.patterns.items():
            if self.patterns.expressions[pattern].fullmatch(channel):
                receivers += _send(subscribers, Push([b"pmessage", pattern, channel, message]))
        return receivers

    def publish_shard(self, channel: bytes, message: bytes) -> int:
        """Send `message` to the subscribers of a shard channel, and return their number.  Patterns do not apply."""
        return _send(self.shard_channels.get(channel, {}), Push([b"smessage", channel, message]))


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


class Subscriptions(dict[bytes, dict[Subscriber, None]]):
    """The subscribers of each channel, in a dict that serves as an ordered set."""

    def add(self, name: bytes, subscriber: Subscriber) -> None:
        self.setdefault(name, {})[subscriber] = None

    def remove(self, name: bytes, subscriber: Subscriber) -> None:
        remove_subscriber(self, name, subscriber)


class PatternSubscriptions(Subscriptions):
    """The subscribers of each pattern, and its regular expression."""

    def __init__(self) -> None:
        self.expressions = CompiledPatterns()

    def add(self, name: bytes, subscriber: Subscriber) -> None:
        if name not in self:
            self.expressions[name] = compiled(name)  # or the next PUBLISH would compile all new patterns in one step
        super().add(name, subscriber)

    def remove(self, name: bytes, subscriber: Subscriber) -> None:
        super().remove(name, subscriber)
        if name not in self:
            del self.expressions[name]
            shrink(self.expressions)


class ShardSubscriptions(Subscriptions):
    """The subscribers of each shard channel.  `by_slot` finds the channels of a slot that moves to another node."""

    def __init__(self) -> None:
        self.by_slot: SlotIndex[bytes] = SlotIndex()

    def add(self, name: bytes, subscriber: Subscriber) -> None:
        self.by_slot.add(key=name, item=name)
        super().add(name, subscriber)

    def remove(self, name: bytes, subscriber: Subscriber) -> None:
        super().remove(name, subscriber)
        if name not in self:
            self.by_slot.remove(key=name, item=name)


def remove_subscriber[S](table: dict[bytes, dict[S, None]], name: bytes, subscriber: S) -> None:
    """Take `subscriber` off the subscribers of `name`, and forget a name that has none left."""
    subscribers = table[name]
    del subscribers[subscriber]
    if subscribers:
        shrink(subscribers)  # a dict keeps its memory when entries leave, so this rebuilds one that is mostly empty
    else:
        del table[name]
        shrink(table)
