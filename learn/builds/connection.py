"""A client's connection that remembers what was sent and received, so that a failure can show both."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from chaos.redis.wire import Streams
from tooling.processes.relays import reset

from .cluster import Cluster
from .failure import Failure, NoReply, TimedOut
from .log import TEXT_MAX
from .node import HOST

REPLY_BYTES_MAX = 16_000_000
SHOWN_MAX = 90  # bytes


def as_text(data: bytes) -> str:
    """Return bytes as text, shortened if they are many.  What is not printable UTF-8 becomes an escape."""
    text = data[:SHOWN_MAX].decode(errors="backslashreplace")
    text = "".join(letter if letter.isprintable() else repr(letter)[1:-1] for letter in text)
    if len(data) > SHOWN_MAX:
        return f"{text[: SHOWN_MAX // 2]}... ({len(data):,} bytes)"
    return text


def first_difference(expected: bytes, received: bytes) -> str:
    """Return where two long values begin to differ.  Return nothing if they are equal, or if a report shows it anyway."""
    if expected == received or min(len(expected), len(received)) <= SHOWN_MAX:
        return ""
    offset = 0
    while expected[offset : offset + 1] == received[offset : offset + 1]:
        offset += 1
    right = as_text(expected[offset : offset + 8]) or "the end"
    wrong = as_text(received[offset : offset + 8]) or "the end"
    return f"after {offset:,} bytes: {wrong} in place of {right}"


@dataclass
class Reply[T]:
    """A reply, both raw and decoded.  `sent` and `received` are for people."""

    node: int
    sent: str
    received: str
    raw: bytes
    value: T
    notes: dict[str, str] = field(default_factory=dict)  # further lines for the report of a failure

    def expect(self, holds: object, expected: str, otherwise: type[Failure] = Failure, write: str = "") -> None:
        if not holds:
            raise otherwise(self.node, write, sent=self.sent, expected=expected, received=self.received, **self.notes)


class RecordingReader(asyncio.StreamReader):
    """A reader that keeps a copy of what it receives, up to REPLY_BYTES_MAX."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.recorded = bytearray()  # it grows in place, while `bytes` would be copied whole for each piece

    def feed_data(self, data: Any) -> None:
        if len(self.recorded) > REPLY_BYTES_MAX:
            self.set_exception(ValueError("the reply does not end"))
        else:
            self.recorded += data
            super().feed_data(data)


class Connection:
    """A connection to one node, which the first exchange opens.  At the latest, it is closed with the cluster."""

    def __init__(self, cluster: Cluster, node: int, show: Callable[[bytes], str] = as_text, source: str = HOST) -> None:
        self.cluster = cluster
        self.node = node
        self.source = source  # the client's own address
        self._show = show
        self._reader = RecordingReader()
        self._writer: asyncio.StreamWriter | None = None
        cluster.cleanup.callback(self.close)

    async def exchange[T](
        self, sent: str, data: bytes, read: Callable[[Streams], Awaitable[T]], expected: str, split: bool = False
    ) -> Reply[T]:
        """Send `data`, which `sent` describes, and read the reply.  With `split`, the bytes arrive in several pieces."""

        def record(reply: Reply[T]) -> None:
            entry.text, entry.reply = reply.sent.removeprefix(address)[:TEXT_MAX], reply.received[:TEXT_MAX]

        entry = self.cluster.log.add("request", [self.node], sent)
        address = f"to node {self.node}, in pieces: " if split else f"to node {self.node}: "
        sent = address + sent
        cuts = [2, len(data) // 2, len(data) - 1] if split else []
        kind: type[Failure] = NoReply
        try:
            async with asyncio.timeout(self.cluster.reply_s):
                self._writer = self._writer or await self._connect()
                for start, end in zip([0, *cuts], [*cuts, None], strict=True):
                    await asyncio.sleep(0.03 if start else 0)
                    self._writer.write(data[start:end])
                value = await read((self._reader, self._writer))
        except TimeoutError:
            kind = TimedOut
            problem = f"There was no complete reply within {self.cluster.reply_s:g} s."
        except OSError, EOFError:
            problem = "The node has closed the connection." if self._writer else "The node has refused the connection."
        except (ValueError, RecursionError, asyncio.LimitOverrunError) as error:
            kind, problem = Failure, f"The reply is malformed: {error}."
        else:
            raw = bytes(self._reader.recorded)
            self._reader.recorded.clear()
            reply = Reply(self.node, sent, self._show(raw), raw, value)
            entry.reply_time_s = self.cluster.log.now_s()
            entry.is_answered = True
            # The reply is logged in the next turn, because the caller first puts it into better words.
            asyncio.get_running_loop().call_soon(record, reply)
            return reply
        received = self._show(bytes(self._reader.recorded)) or "nothing"
        entry.reply_time_s, entry.reply = self.cluster.log.now_s(), problem[:TEXT_MAX]
        self.close()
        raise kind(self.node, sent=sent, expected=expected, received=received, problem=problem)

    async def _connect(self) -> asyncio.StreamWriter:
        loop = asyncio.get_running_loop()
        protocol = asyncio.StreamReaderProtocol(self._reader)
        local = None if self.source == HOST else (self.source, 0)
        port = self.cluster.ports[self.node]
        transport, _ = await loop.create_connection(lambda: protocol, HOST, port, local_addr=local)
        return asyncio.StreamWriter(transport, protocol, self._reader, loop)

    def reset(self) -> None:
        """End the connection with a TCP reset."""
        if self._writer:
            reset(self._writer)
        self.close()

    def close(self) -> None:
        """Close the connection.  A later exchange opens a new one."""
        if self._writer:
            self._writer.transport.abort()
            self._reader = RecordingReader()
            self._writer = None
