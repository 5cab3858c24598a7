"""One port for two kinds of callers of a controller: brokers speak Kafka's frames, the other voters Raft's.

Both begin with a length of four bytes.  What comes next tells them apart: Kafka's header begins with the number of an
API, Raft's hello with a msgpack array and the words "mini-raft".  After six bytes the connection is handed over.

Kafka needs no such thing, since its quorum speaks Kafka's own requests.
"""

import asyncio
from collections.abc import Callable
from typing import cast

HELLO_BEGINS = b"\x95\xa9"
"""The bytes after the length in the hello of `raft/transport.py`: an array of five, then a string of nine bytes."""
SIZE_BYTES = 4
TIMEOUT_S = 10.0  # the timeout for the first bytes


class ProtocolDetector(asyncio.Protocol):
    """Reads the first bytes of a connection, then hands it to the protocol of Kafka or of Raft."""

    def __init__(self, kafka: Callable[[], asyncio.BufferedProtocol], raft: Callable[[], asyncio.Protocol]) -> None:
        self.kafka = kafka
        self.raft = raft
        self._data = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._timeout = asyncio.get_running_loop().call_later(TIMEOUT_S, self.transport.abort)

    def connection_lost(self, error: Exception | None) -> None:
        self._timeout.cancel()

    def data_received(self, data: bytes) -> None:
        self._data += data
        if len(self._data) < SIZE_BYTES + len(HELLO_BEGINS):
            return
        self._timeout.cancel()
        if self._data.startswith(HELLO_BEGINS, SIZE_BYTES):
            peer = self.raft()
            self._hand_over(peer)
            peer.data_received(self._data)
        else:
            client = self.kafka()
            self._hand_over(client)
            feed(client, self._data)

    def _hand_over(self, protocol: asyncio.BaseProtocol) -> None:
        self.transport.pause_reading()  # uvloop chooses how to read when reading begins
        self.transport.set_protocol(protocol)
        protocol.connection_made(self.transport)
        self.transport.resume_reading()


def feed(protocol: asyncio.BufferedProtocol, data: bytes) -> None:
    """Give `data` to a protocol that has buffers of its own."""
    position = 0
    while position < len(data):
        buffer = memoryview(protocol.get_buffer(-1))
        size = min(len(buffer), len(data) - position)
        buffer[:size] = data[position : position + size]
        position += size
        protocol.buffer_updated(size)
