"""The baseline: the smallest replicated store in Python: `python -m bench.kv.baseline KIND INDEX FILE RESP PEER ...`.

The node that a client asks sends the request to three replicas and replies after two.  A SET is one append on each, and a
GET is one lookup in a dict.  There are no versions, checksums, trees, forwarding, deadlines or failures, and every read
from a client must be one whole command.

    plain       sends each message in a frame of its own
    batching    sends a peer one frame for each turn of the loop, as the real store does
"""

import asyncio
import os
import sys
from itertools import count
from typing import Any, cast
from zlib import crc32

import msgpack
import uvloop

N = 3
QUORUM = 2


class Baseline:
    """The state of one node."""

    def __init__(self, kind: str, index: int, path: str) -> None:
        self.is_batching = kind == "batching"
        self.index = index
        self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self.peers: list[Peer] = []
        self._values: dict[bytes, bytes] = {}
        self._waiting: dict[int, list[Any]] = {}
        self._numbers = count()

    def execute(self, key: bytes, value: bytes | None) -> bytes:
        """Do a replica's part of a GET or a SET, and return the reply for the client."""
        if value is None:
            held = self._values.get(key)
            return b"$-1\r\n" if held is None else b"$%d\r\n%b\r\n" % (len(held), held)
        os.write(self._file, key + value)
        self._values[key] = value
        return b"+OK\r\n"

    def coordinate(self, client: asyncio.Transport, key: bytes, value: bytes | None) -> None:
        number = next(self._numbers)
        first = crc32(key)
        self._waiting[number] = [client, QUORUM]
        for step in range(N):
            if (index := (first + step) % len(self.peers)) == self.index:
                self.answered(number, self.execute(key, value))
            else:
                self.peers[index].queue((number, key, value))

    def answered(self, number: int, reply: bytes) -> None:
        if waiting := self._waiting.get(number):
            waiting[1] -= 1
            if not waiting[1] and not self._waiting.pop(number)[0].is_closing():
                waiting[0].write(reply)


class Client(asyncio.Protocol):
    def __init__(self, baseline: Baseline) -> None:
        self.baseline = baseline

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        lines = data.split(b"\r\n")
        self.baseline.coordinate(self.transport, lines[4], lines[6] if lines[2] == b"SET" else None)


class Peer(Client):
    """Either end of a connection between two nodes.  A request has three fields, and a reply has two."""

    def __init__(self, baseline: Baseline) -> None:
        super().__init__(baseline)
        self._frames = msgpack.Unpacker()
        self._pack = msgpack.Packer().pack
        self._loop = asyncio.get_running_loop()
        self._batch: list[tuple[Any, ...]] = []

    def data_received(self, data: bytes) -> None:
        self._frames.feed(data)
        for frame in self._frames:
            for message in frame:
                if len(message) == 3:
                    self.queue((message[0], self.baseline.execute(message[1], message[2])))
                else:
                    self.baseline.answered(*message)

    def queue(self, message: tuple[Any, ...]) -> None:
        if not self.baseline.is_batching:
            self.transport.write(self._pack((message,)))
            return
        if not self._batch:
            self._loop.call_soon(self._send)
        self._batch.append(message)

    def _send(self) -> None:
        self.transport.write(self._pack(self._batch))
        self._batch = []


async def serve(baseline: Baseline, resp_port: int, *peer_ports: int) -> None:
    """Connect to all peers, and then serve clients until the process is killed."""
    loop = asyncio.get_running_loop()
    async with await loop.create_server(lambda: Peer(baseline), "127.0.0.1", peer_ports[baseline.index]):
        while len(baseline.peers) < len(peer_ports):
            try:
                _, peer = await loop.create_connection(
                    lambda: Peer(baseline), "127.0.0.1", peer_ports[len(baseline.peers)]
                )
                baseline.peers.append(peer)
            except OSError:
                await asyncio.sleep(0.05)
        await (await loop.create_server(lambda: Client(baseline), "127.0.0.1", resp_port)).serve_forever()


if __name__ == "__main__":
    uvloop.run(serve(Baseline(sys.argv[1], int(sys.argv[2]), sys.argv[3]), *map(int, sys.argv[4:])))
