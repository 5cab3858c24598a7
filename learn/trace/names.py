"""Gives names to what the servers know only by a number or as bytes: consumers, backends, actors and packed values."""

import re
from collections.abc import Mapping, Sequence
from string import ascii_lowercase

from .connections import CLIENT, Connection, Message
from .values import Description

CLIENT_LANES_MAX = 4
LOCAL_ADDRESS = re.compile(rb"127\.0\.0\.1:(\d+)")
PLAIN_WORD = re.compile(rb"[\w.-]{1,16}")


class Names:
    """The names of one trace.  `node_at` has the nodes by their ports."""

    def __init__(self, messages: Sequence[Message], node_at: Mapping[int, str]) -> None:
        self._node_at = node_at
        self._unpacked: dict[bytes, Description] = {}
        actors: list[int] = []
        for message in messages:
            self._unpacked.update(message.decoded.unpacked)
            actors += message.decoded.actors
        self.actors = dict(zip(map(str, dict.fromkeys(actors)), ascii_lowercase, strict=False))

    def in_value(self, description: Description) -> Description:
        """Return a variable's description with all names.  Bytes that a decoder has met in a message are unpacked."""
        pieces: list[str | bytes] = []
        for piece in description:
            if isinstance(piece, str):
                pieces.append(piece)
            elif piece in self._unpacked:
                pieces += self._unpacked[piece]
            elif "<Backend " in description:
                pieces.append(self._node_of(piece))
            else:
                pieces.append(piece)
        return self.with_actors(pieces)

    def with_actors(self, description: Description) -> Description:
        """Return a description with a letter for each actor of a vector clock, which is a random number of 63 bits."""
        return [self.actors.get(piece, piece) if isinstance(piece, str) else piece for piece in description]

    def _node_of(self, address: bytes) -> str | bytes:
        found = LOCAL_ADDRESS.fullmatch(address)
        return self._node_at.get(int(found[1]), address) if found else address


def client_lanes(messages: Sequence[Message]) -> dict[Connection, bytes]:
    """Return a lane for the connections of each consumer, if there are a few consumers.  All others share one lane.

    A Kafka consumer has several connections.  Only a client id of its own shows that they belong together.
    """
    client_ids: dict[Connection, bytes] = {}
    consumers: list[Connection] = []
    for message in messages:
        if message.source != CLIENT or message.connection.command_node:
            continue
        for client_id in message.decoded.values_of("client_id"):
            client_ids[message.connection] = client_id
        if message.decoded.subscribes and message.connection not in consumers:
            consumers.append(message.connection)

    own_ids = {client_ids.get(connection, b"") for connection in consumers}
    if 1 < len(own_ids) <= CLIENT_LANES_MAX and all(map(PLAIN_WORD.fullmatch, own_ids)):
        return {connection: b"client " + each for connection, each in client_ids.items() if each in own_ids}
    if 1 < len(consumers) <= CLIENT_LANES_MAX:
        return {connection: b"client %d" % number for number, connection in enumerate(consumers, 1)}
    return {}
