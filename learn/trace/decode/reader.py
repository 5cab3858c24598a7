"""What all decoders share: a position in a stream, which notes each field that is read."""

import io
import struct
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import msgpack

from ..values import Described, Description, describe


class Field(NamedTuple):
    """A value, and where its bytes are in the stream.  A heading, or a value that was unpacked, has no bytes."""

    depth: int
    name: str
    value: object
    start: int
    end: int


@dataclass(eq=False, repr=False)
class Decoded:
    """One message.  Its fields cover its bytes without a gap."""

    stream: bytes
    start: int
    end: int = 0
    protocol: str = ""  # a sentence about it
    title: str | bytes = ""  # bytes if the user has chosen it
    detail: Description = ()
    doc: str = ""
    fields: list[Field] = field(default_factory=list)
    passwords: list[bytes] = field(default_factory=list)
    named_values: list[tuple[bytes, bytes, bytes]] = field(default_factory=list)  # each after its name and separator
    unpacked: dict[bytes, Description] = field(default_factory=dict)  # what the bytes of its packed fields mean
    actors: list[int] = field(default_factory=list)  # those of its vector clocks
    request: Decoded | None = None
    is_reply: bool = False
    is_error: bool = False
    is_routine: bool = False  # a heartbeat, an empty poll, or a part of a connection's set-up
    is_probe: bool = False  # routine, unless it serves a client's request or a new decision
    is_understood: bool = True
    subscribes: bool = False  # whether its sender is a consumer

    def values_of(self, name: str) -> list[Any]:
        """Return the values of the fields with this name."""
        return [field.value for field in self.fields if field.name == name]

    def summarize(self, names: Collection[str]) -> None:
        """Add `name=value` to the detail, for each of these fields that has a value.  Several values are listed."""
        for name in names:
            values = [value for value in self.values_of(name) if value not in (None, "", b"")]
            if values:
                self.detail = [*self.detail, f" {name}=", *describe(values if len(values) > 1 else values[0])]

    def answers(self, request: Decoded | None) -> None:
        """Make this message the reply to a request."""
        self.is_reply = True
        self.request = request
        self.is_routine = request is not None and request.is_routine
        self.is_probe = request is not None and request.is_probe


class Reader:
    """Reads one direction of a connection.  Its methods raise EOFError or ValueError if the stream ends too early."""

    def __init__(self, data: bytes, is_dialler: bool, requests: dict[int, Decoded]) -> None:
        self.data = data
        self.is_dialler = is_dialler
        self.requests = requests  # those without a reply, by their id or their position; both directions share them
        self.position = 0
        self.count = 0  # of the requests or replies so far, in a protocol that pairs them by their order
        self.last_answered: Decoded | None = None
        self.fetch_offsets: list[int] = []  # of Kafka's last Fetch that named any
        self.queues: dict[tuple[int, str], str] = {}  # of AMQP's consumers, by their channel and their tag
        self.message = Decoded(data, 0)
        self._depth = 0

    def peek(self, size: int) -> bytes:
        """Return the next bytes, and stay before them."""
        if not 0 <= size <= len(self.data) - self.position:
            raise EOFError
        return self.data[self.position : self.position + size]

    def is_at(self, prefix: bytes) -> bool:
        return self.data.startswith(prefix, self.position)

    def add(self, name: str, value: object, size: int = 0) -> None:
        """Note that the next `size` bytes are a field with this value."""
        end = self.position + len(self.peek(size))
        self.message.fields.append(Field(self._depth, name, value, self.position, end))
        self.position = end

    def add_unpacked(self, name: str, data: bytes, meaning: Description) -> None:
        """Note what the bytes of a field mean."""
        self.message.unpacked[data] = meaning
        self.add(f"{name}, unpacked", Described(meaning))

    def raw(self, name: str, size: int) -> bytes:
        """Read a field of `size` bytes."""
        value = self.peek(size)
        self.add(name, value, size)
        return value

    def rest(self, name: str, end: int) -> None:
        """Read the bytes up to `end` as one field, if there are any."""
        if self.position != end:
            self.raw(name, end - self.position)

    def number(self, name: str, code: str) -> int:
        """Read a big-endian number.  `code` is its letter in the `struct` module."""
        size = struct.calcsize(f">{code}")
        value: int = struct.unpack(f">{code}", self.peek(size))[0]
        self.add(name, value, size)
        return value

    def frame_end(self) -> int:
        """Read a size of four bytes, and return the position at which that many further bytes end."""
        size = self.number("size", "I")
        return self.position + len(self.peek(size))

    def line(self, name: str) -> bytes:
        """Read a line, and return it without its ending."""
        size = self.data.index(b"\n", self.position) + 1 - self.position
        value = self.peek(size).rstrip(b"\r\n")
        self.add(name, value, size)
        return value

    def packed(self, name: str) -> Any:
        """Read one msgpack value."""
        unpacker = self._unpacker()
        value = unpacker.unpack()
        self.add(name, value, unpacker.tell())
        return value

    def packed_count(self, name: str) -> int:
        """Read the header of a msgpack array, and return the number of its items."""
        unpacker = self._unpacker()
        count: int = unpacker.read_array_header()
        self.add(name, count, unpacker.tell())
        return count

    @contextmanager
    def nested(self) -> Iterator[None]:
        """Indent the fields that are read in this block."""
        self._depth += 1
        try:
            yield
        finally:
            self._depth -= 1

    def pair_by_order(self) -> None:
        """Make the listener's nth message the reply to the dialler's nth message."""
        self.count += 1
        if self.is_dialler:
            self.requests[self.count] = self.message
        else:
            self.last_answered = self.requests.pop(self.count, None)
            self.message.answers(self.last_answered)

    def _unpacker(self) -> msgpack.Unpacker:
        file = io.BytesIO(self.data)
        file.seek(self.position)
        return msgpack.Unpacker(
            file, read_size=512, use_list=False, strict_map_key=False, unicode_errors="surrogateescape"
        )
