"""Publish and subscribe: a message goes to the clients that are listening at that moment.

SUBSCRIBE replies once for each channel, and messages can arrive between replies.  A RESP2 client cannot distinguish a
message from a reply, so it may send only a few commands while it is subscribed.  RESP3 marks pushed messages and has no
such limit.

Shard channels (SSUBSCRIBE) are Redis Cluster's: a channel belongs to a slot as a key does, so a message need not go to
every node.  On one node they are a second set of channels.

Source: Redis 7.2 `pubsub.c`.
"""

from typing import TYPE_CHECKING, Any

from miniredis.command import FAST, LOADING, MAY_REPLICATE, NOSCRIPT, PUBSUB, STALE, command
from miniredis.errors import RedisError, wrong_subcommand
from miniredis.introspection.help import add_help
from miniredis.keyspace.glob import matches
from miniredis.wire.replies import NO_REPLY, Push
from serving.shrinking import shrink

if TYPE_CHECKING:
    from miniredis.session import Session

LISTENING = PUBSUB | NOSCRIPT | LOADING | STALE
ASKING = PUBSUB | LOADING | STALE

KINDS = {"": "channels", "p": "patterns", "s": "shard_channels"}
"""For each prefix of `subscribe`, the name of its table.  The session and the server each have such a table."""


def _subscribe(session: Session, kind: str, names: tuple[bytes, ...]) -> Any:
    """Subscribe to each of `names`, and confirm each with a reply of its own.  `kind` is one of KINDS."""
    if session.in_script or (kind == "s" and session.in_exec):
        raise RedisError(f"ERR {kind.upper()}SUBSCRIBE isn't allowed for a DENY BLOCKING client")
    session_table = getattr(session, KINDS[kind])
    server_table = getattr(session.engine.pubsub, KINDS[kind])
    for name in names:
        if name not in session_table:
            session_table[name] = None
            server_table.add(name, session)
        session.confirm(Push([f"{kind}subscribe".encode(), name, _count(session, kind)]))
    session.state_changed()
    return NO_REPLY


def _unsubscribe(session: Session, kind: str, names: tuple[bytes, ...]) -> Any:
    """End the subscriptions to `names`, or all of this `kind` if none is named, and confirm each."""
    session_table = getattr(session, KINDS[kind])
    server_table = getattr(session.engine.pubsub, KINDS[kind])
    word = f"{kind}unsubscribe".encode()
    # A client without subscriptions gets one reply, with a nil channel.
    leaving = names or list(session_table) or [None]
    for name in leaving:
        if name in session_table:
            del session_table[name]
            server_table.remove(name, session)
        session.confirm(Push([word, name, _count(session, kind)]))
    shrink(session_table)
    session.state_changed()
    return NO_REPLY


def _count(session: Session, kind: str) -> int:
    """Count the client's subscriptions.  Channels and patterns count together, and shard channels separately."""
    if kind == "s":
        return len(session.shard_channels)
    return len(session.channels) + len(session.patterns)


@command("SUBSCRIBE channel [channel ...]", LISTENING, since="2.0.0")
def subscribe(session: Session, *channels: bytes) -> Any:
    """Listen to channels.  O(N) in the channels."""
    return _subscribe(session, "", channels)


@command("UNSUBSCRIBE [channel [channel ...]]", LISTENING, since="2.0.0")
def unsubscribe(session: Session, *channels: bytes) -> Any:
    """Stop listening to channels, to all when none is named.  O(N) in the channels."""
    return _unsubscribe(session, "", channels)


@command("PSUBSCRIBE pattern [pattern ...]", LISTENING, since="2.0.0")
def psubscribe(session: Session, *patterns: bytes) -> Any:
    """Listen to all channels that match a glob pattern.  O(N) in the patterns."""
    return _subscribe(session, "p", patterns)


@command("PUNSUBSCRIBE [pattern [pattern ...]]", LISTENING, since="2.0.0")
def punsubscribe(session: Session, *patterns: bytes) -> Any:
    """Give up patterns, all when none is named.  O(N) in the patterns."""
    return _unsubscribe(session, "p", patterns)


@command("SSUBSCRIBE shardchannel [shardchannel ...]", LISTENING, since="7.0.0")
def ssubscribe(session: Session, *channels: bytes) -> Any:
    """Listen to shard channels.  O(N) in the channels."""
    return _subscribe(session, "s", channels)


@command("SUNSUBSCRIBE [shardchannel [shardchannel ...]]", LISTENING, since="7.0.0")
def sunsubscribe(session: Session, *channels: bytes) -> Any:
    """Stop listening to shard channels, to all when none is named.  O(N) in the channels."""
    return _unsubscribe(session, "s", channels)


@command("PUBLISH channel message", PUBSUB | LOADING | STALE | FAST | MAY_REPLICATE, since="2.0.0")
def publish(session: Session, channel: bytes, message: bytes) -> int:
    """Send a message to a channel, and return how many listeners got it.  O(N+M) in listeners and patterns."""
    if session.engine.cluster is not None:
        session.engine.cluster.publish(channel, message, to_shard=False)
    elif session.engine.replicate_to is not None:
        session.engine.propagate_to_replicas(session.database.index, (b"PUBLISH", channel, message))
    return session.engine.pubsub.publish(channel, message)


@command("SPUBLISH shardchannel message", PUBSUB | LOADING | STALE | FAST | MAY_REPLICATE, since="7.0.0")
def spublish(session: Session, channel: bytes, message: bytes) -> int:
    """Send a message to a shard channel, and return how many listeners got it.  O(N) in the listeners."""
    if session.engine.cluster is not None:
        session.engine.cluster.publish(channel, message, to_shard=True)
    elif session.engine.replicate_to is not None:
        session.engine.propagate_to_replicas(session.database.index, (b"SPUBLISH", channel, message))
    return session.engine.pubsub.publish_shard(channel, message)


@command("PUBSUB CHANNELS [pattern]", ASKING, since="2.8.0")
def pubsub_channels(session: Session, *pattern: bytes) -> list[bytes]:
    """List the channels that have a listener.  O(N) in the channels."""
    return _matching(session, session.engine.pubsub.channels, pattern)


@command("PUBSUB SHARDCHANNELS [pattern]", ASKING, since="7.0.0")
def pubsub_shardchannels(session: Session, *pattern: bytes) -> list[bytes]:
    """List the shard channels that have a listener.  O(N) in the channels."""
    return _matching(session, session.engine.pubsub.shard_channels, pattern)


def _matching(session: Session, table: dict[bytes, Any], pattern: tuple[bytes, ...]) -> list[bytes]:
    if len(pattern) > 1:
        raise wrong_subcommand(session.engine.request[1], "PUBSUB")
    return [channel for channel in table if not pattern or matches(pattern[0], channel)]


@command("PUBSUB NUMSUB [channel [channel ...]]", ASKING, since="2.8.0")
def pubsub_numsub(session: Session, *channels: bytes) -> list[Any]:
    """Count the listeners of each named channel.  O(N) in the channels named."""
    return _listener_counts(session.engine.pubsub.channels, channels)


@command("PUBSUB SHARDNUMSUB [shardchannel [shardchannel ...]]", ASKING, since="7.0.0")
def pubsub_shardnumsub(session: Session, *channels: bytes) -> list[Any]:
    """Count the listeners of each named shard channel.  O(N) in the channels named."""
    return _listener_counts(session.engine.pubsub.shard_channels, channels)


def _listener_counts(table: dict[bytes, Any], channels: tuple[bytes, ...]) -> list[Any]:
    """Return each channel, followed by the number of its listeners."""
    reply: list[Any] = []
    for channel in channels:
        listeners = table.get(channel, ())
        reply += [channel, len(listeners)]
    return reply


@command("PUBSUB NUMPAT", ASKING, since="2.8.0")
def pubsub_numpat(session: Session) -> int:
    """Count the different patterns that have a listener.  O(1)."""
    return len(session.engine.pubsub.patterns)


add_help("PUBSUB", since="6.2.0")
