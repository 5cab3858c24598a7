"""A blocking connection to a Redis server, for benchmarks that must control each write.

redis-py would cut a pipeline into parts, and so cause more reads in the server.
"""

import socket
from select import select
from typing import Any, NamedTuple

import hiredis

from bench.redis.rows import BENCHMARK_DEADLINE_S
from chaos.redis.wire import Command, encode
from tooling.processes.child import ChildError

READ_BYTES = 1 << 18


class Replies(NamedTuple):
    """The replies to one pipeline."""

    encoded: bytes
    values: list[Any]


class Connection:
    """Sends a pipeline in one write, and reads its replies."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), BENCHMARK_DEADLINE_S)
        self.reader = hiredis.Reader()

    def ask(self, *requests: Command) -> Replies:
        """Send all `requests`, and then wait for their replies.  Raises ChildError if one of them fails."""
        self.socket.sendall(b"".join(map(encode, requests)))
        return self.receive(len(requests))

    def receive(self, count: int) -> Replies:
        """Wait for `count` replies or messages.  Raises ChildError if one of them is an error."""
        pieces = []
        values: list[Any] = []
        while len(values) < count:
            value = self.reader.gets()
            if isinstance(value, hiredis.ReplyError):
                raise ChildError(f"a request has failed: {value}")
            if value is False:  # the reply is not complete yet
                pieces.append(self.socket.recv(READ_BYTES))
                if not pieces[-1]:
                    raise ChildError("a request has failed: the connection has ended")
                self.reader.feed(pieces[-1])
            else:
                values.append(value)
        return Replies(b"".join(pieces), values)

    def discard_messages(self) -> None:
        """Read what has arrived for a subscriber, so that it does not pile up in the server."""
        while True:
            readable, _, _ = select([self.socket], [], [], 0)
            if not readable:
                return
            if not self.socket.recv(READ_BYTES):
                raise ChildError("the server has disconnected the subscriber")

    def close(self) -> None:
        self.socket.close()
