"""A client's connection that remembers what was sent and received, so that a failure can show both."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from lab.faults.redis.wire import Streams

from .cluster import Cluster
from .failure import Failure, NoReply
from .log import TEXT_MAX
from .node import HOST

T = TypeVar("T")
REPLY_BYTES_MAX = 4_000_000


def as_text(data: bytes) -> str:
    """Return bytes as text with escapes, shortened if they are many."""
    return repr(data[:90])[2:-1] + (f"... ({len(data):,} bytes)" if len(data) > 90 else "")


@dataclass
class Reply(Generic[T]):
    """A reply, both raw and decoded.  `sent` and `received` are for people."""

    node: int
    sent: str
    received: str
    raw: bytes
    value: T

    def expect(self, holds: object, expected: str, otherwise: type[Failure] = Failure, write: str = "") -> None:
        if not holds:
            raise otherwise(self.node, write, sent=self.sent, expected=expected, received=self.received)


class RecordingReader(asyncio.StreamReader):
    recorded = b""

    def feed_data(self, data: Any) -> None:
        if len(self.recorded) > REPLY_BYTES_MAX:
            self.set_exception(ValueError("the reply does not end"))
        else:
            self.recorded += data
            super().feed_data(data)


class Connection:
    """A connection to one node, which the first exchange opens.  At the latest, it is closed with the cluster."""

    def __init__(self, cluster: Cluster, node: int, show: Callable[[bytes], str] = as_text) -> None:
        self.cluster, self.node, self._show = cluster, node, show
        self._reader = RecordingReader()
        self._writer: asyncio.StreamWriter | None = None
        cluster.cleanup.callback(self.close)

    async def exchange(
        self, sent: str, data: bytes, read: Callable[[Streams], Awaitable[T]], expected: str, split: bool = False
    ) -> Reply[T]:
        """Send `data`, which `sent` describes, and read the reply.  With `split`, the bytes arrive in several pieces."""

        def record(reply: Reply[T]) -> None:
            entry.text, entry.reply = reply.sent.removeprefix(address)[:TEXT_MAX], reply.received[:TEXT_MAX]

        entry = self.cluster.log.add("request", [self.node], sent)
        address = f"to node {self.node}{', in pieces' * split}: "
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
            problem = f"There was no complete reply within {self.cluster.reply_s:g} s."
        except (OSError, EOFError):
            problem = "The node has closed the connection." if self._writer else "The node has refused the connection."
        except (ValueError, RecursionError, asyncio.LimitOverrunError) as error:
            kind, problem = Failure, f"The reply is malformed: {error}."
        else:
            raw, self._reader.recorded = self._reader.recorded, b""
            reply = Reply(self.node, sent, self._show(raw), raw, value)
            entry.reply_time_s, entry.is_answered = self.cluster.log.now_s(), True
            # The reply is logged in the next turn, because the caller first puts it into better words.
            asyncio.get_running_loop().call_soon(record, reply)
            return reply
        received = self._show(self._reader.recorded) or "nothing"
        entry.reply_time_s, entry.reply = self.cluster.log.now_s(), problem[:TEXT_MAX]
        self.close()
        raise kind(self.node, sent=sent, expected=expected, received=received, problem=problem)

    async def _connect(self) -> asyncio.StreamWriter:
        loop, protocol = asyncio.get_running_loop(), asyncio.StreamReaderProtocol(self._reader)
        transport, _ = await loop.create_connection(lambda: protocol, HOST, self.cluster.ports[self.node])
        return asyncio.StreamWriter(transport, protocol, self._reader, loop)

    def close(self) -> None:
        """Close the connection.  A later exchange opens a new one."""
        if self._writer:
            self._writer.transport.abort()
            self._reader, self._writer = RecordingReader(), None
