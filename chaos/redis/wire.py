"""The smallest Redis client, on asyncio streams.

Scenarios must not share code with the server they judge, so they bring a client of their own: requests are always
arrays of bulk strings, replies are read token by token.  It is slow, but easy to verify.

    simple and bulk strings -> bytes       integers -> int       arrays -> list       nulls -> None
    errors -> a ReplyError, returned inside pipelines and raised by `call`
    the nulls, doubles and maps of RESP3 -> what RESP2 would have given

Source: Redis serialization protocol specification, "RESP2".  Next: model.py says what the replies ought to be.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress

Command = tuple[bytes, ...]
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Connect = Callable[[], Awaitable[Streams]]
Reply = object


class ReplyError(Exception):
    """The server answered with an error; `code` is its first word, as in WRONGTYPE."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.code = text.partition(" ")[0]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ReplyError) and self.args == other.args

    def __hash__(self) -> int:
        return hash(self.args)


def encode(command: Sequence[bytes]) -> bytes:
    """Encode one request as an array of bulk strings."""
    parts = [b"*%d\r\n" % len(command)]
    for argument in command:
        parts += (b"$%d\r\n" % len(argument), argument, b"\r\n")
    return b"".join(parts)


class Client:
    """One connection.  Whoever shares it must await one call before making the next."""

    def __init__(self, streams: Streams) -> None:
        self._reader, self._writer = streams

    @classmethod
    async def connected(cls, connect: Connect) -> Client:
        return cls(await connect())

    async def call(self, *command: bytes | str | int) -> Reply:
        """Send one command and return its reply.  Raises ReplyError, and OSError or EOFError if the connection is lost."""
        self.send([as_bytes(command)])
        reply = await self.receive()
        if isinstance(reply, ReplyError):
            raise reply
        return reply

    async def pipeline(self, commands: Iterable[Command]) -> list[Reply]:
        """Send all commands in one write, and return their replies.  Errors are returned in the list, not raised."""
        commands = list(commands)
        self.send(commands)
        return [await self.receive() for _ in commands]

    def send(self, commands: Iterable[Sequence[bytes]]) -> None:
        self._writer.write(b"".join(map(encode, commands)))

    async def receive(self) -> Reply:
        line = await self._reader.readuntil(b"\r\n")
        kind = line[:1]
        rest = line[1:-2]
        if kind in (b"+", b","):
            return rest
        if kind == b":":
            return int(rest)
        if kind == b"-":
            return ReplyError(rest.decode(errors="replace"))
        if kind == b"$":
            return None if rest == b"-1" else (await self._reader.readexactly(int(rest) + 2))[:-2]
        if kind == b"*":
            return None if rest == b"-1" else [await self.receive() for _ in range(int(rest))]
        if kind == b"%":
            return [await self.receive() for _ in range(2 * int(rest))]
        if kind == b"_":
            return None
        raise ValueError(f"not a RESP2 reply: {line!r}")

    async def close(self) -> None:
        """Hang up, whatever is still under way."""
        self._writer.transport.abort()
        with suppress(OSError):
            await self._writer.wait_closed()


class RetryingReader(Client):
    """A client that retries when a running script makes the server answer BUSY.  Its pipelines may only read."""

    async def call(self, *command: bytes | str | int) -> Reply:
        (reply,) = await self.pipeline([as_bytes(command)])
        if isinstance(reply, ReplyError):
            raise reply
        return reply

    async def pipeline(self, commands: Iterable[Command]) -> list[Reply]:
        commands = list(commands)
        while True:
            replies = await super().pipeline(commands)
            if not any(isinstance(reply, ReplyError) and reply.code == "BUSY" for reply in replies):
                return replies


def as_bytes(command: Iterable[bytes | str | int]) -> Command:
    return tuple(part if isinstance(part, bytes) else str(part).encode() for part in command)
