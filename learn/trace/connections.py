"""Joins the recordings of the nodes: byte n that one socket has sent is byte n that its peer has received.

So no message needs an id, and the client stays untouched.  Causes follow from these offsets alone.  The decoders only say
where a message ends and what it means, so a decoder's mistake cannot break a chain.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from .decode import decode
from .decode.reader import Decoded
from .record.records import SUPERVISOR, Effect
from .recording import Recording, Step

CLIENT = "client"
ELSEWHERE = "elsewhere"  # a server outside the lab, such as the user's own backend
ACCEPT_S_MAX = 2.0


class Chunk(NamedTuple):
    """The bytes of one system call."""

    step: Step
    effect: Effect
    start: int
    end: int


class Stream:
    """All that one socket has sent, or all that it has received."""

    def __init__(self) -> None:
        self.data = bytearray()
        self.chunks: list[Chunk] = []

    def append(self, step: Step, effect: Effect) -> None:
        start = len(self.data)
        self.data += effect.data
        self.chunks.append(Chunk(step, effect, start, len(self.data)))

    def between(self, start: int, end: int) -> list[Chunk]:
        """Return the chunks that hold any byte from `start` up to `end`."""
        first = bisect_right(self.chunks, start, key=lambda chunk: chunk.end)
        last = bisect_left(self.chunks, end, key=lambda chunk: chunk.start)
        return self.chunks[first:last]


@dataclass(eq=False)
class End:
    """One end of a connection.  The streams of a client's end are empty, because the client is not recorded."""

    owner: str
    opened: float = 0.0
    sent: Stream = field(default_factory=Stream)
    received: Stream = field(default_factory=Stream)
    closed_by_peer: tuple[Step, Effect] | None = None


@dataclass(eq=False)
class Connection:
    dialler: End
    listener: End
    command_node: str = ""  # its name, if the client that has dialled is one

    def directions(self) -> list[tuple[End, End]]:
        """Return the sending and the receiving end of both directions."""
        return [(self.dialler, self.listener), (self.listener, self.dialler)]


@dataclass(eq=False, repr=False)
class Message:
    """A decoded message, and the system calls that carried it."""

    source: str
    target: str
    connection: Connection
    decoded: Decoded
    sent: list[Chunk]
    received: list[Chunk]
    request: Message | None = None  # the message that this one answers, if that is known

    @property
    def first_chunk(self) -> Chunk:
        """Where the message was first seen: at its sender, or else at its receiver."""
        return (self.sent or self.received)[0]

    @property
    def time(self) -> float:
        return self.first_chunk.effect.time


def connections_in(recording: Recording) -> list[Connection]:
    """Return all connections of the nodes, and tell each step who sent the bytes that it received."""
    connections = _pair(recording, _read_ends(recording))
    for connection in connections:
        for source, target in connection.directions():
            for chunk in target.received.chunks:
                chunk.step.senders += [sent.step for sent in source.sent.between(chunk.start, chunk.end)]
                if source.owner == CLIENT:
                    chunk.step.reads_from_client = True
    return connections


def _read_ends(recording: Recording) -> list[tuple[Effect, End]]:
    """Return the end of each recorded socket with its dial or its accept, in order of time."""
    opened = []
    ends: dict[tuple[str, int], End] = {}  # a restarted node counts from 1 again, and so replaces its old sockets
    for step, effect in recording.effects("dial", "accept", "send", "receive", "closed"):
        key = (step.node, effect.numbers[0])
        match effect.kind:
            case "dial" | "accept":
                ends[key] = End(step.node, effect.time)
                opened.append((effect, ends[key]))
            case "send":
                ends[key].sent.append(step, effect)
            case "receive":
                ends[key].received.append(step, effect)
            case "closed":
                ends[key].closed_by_peer = (step, effect)
    return sorted(opened, key=lambda pair: pair[0].time)


def _pair(recording: Recording, opened: list[tuple[Effect, End]]) -> list[Connection]:
    """Pair each accept with the last dial of the same two ports.  If none of our processes has dialled, a client has."""
    connections = []
    dialling: dict[tuple[int, ...], Connection] = {}
    dialled_for: dict[tuple[int, ...], str] = {}  # the command nodes for which a relay has dialled
    for effect, end in opened:
        ports = tuple(effect.numbers[1:3])
        relayed_ports = tuple(effect.numbers[3:])
        if effect.kind == "accept":
            connection = dialling.pop(ports, None)
            if connection and not _was_refused(connection.dialler, effect.time):
                connection.listener = end
            else:
                connections.append(Connection(End(CLIENT), end, dialled_for.pop(ports, effect.text)))
        elif effect.text:
            dialled_for[ports] = effect.text
        elif relayed_ports in dialling:
            dialling[ports] = dialling.pop(relayed_ports)
        else:
            dialling[ports] = Connection(end, End(recording.node_at.get(ports[1], ELSEWHERE)))
            connections.append(dialling[ports])
    return [connection for connection in connections if connection.dialler.owner != SUPERVISOR]


def _was_refused(dialler: End, now: float) -> bool:
    """Return whether a dial has long come to nothing.  The kernel may have given its port to a client since."""
    return not dialler.sent.data and now - dialler.opened > ACCEPT_S_MAX


def messages_of(connection: Connection) -> Iterator[Message]:
    """Yield the messages of the dialler, and then those of the listener."""
    directions = connection.directions()
    streams = [bytes(max(source.sent.data, target.received.data, key=len)) for source, target in directions]
    found: dict[Decoded | None, Message] = {}
    for (source, target), decoded_messages in zip(directions, decode(*streams), strict=True):
        for decoded in decoded_messages:
            sent = source.sent.between(decoded.start, decoded.end)
            received = target.received.between(decoded.start, decoded.end)
            request = found.get(decoded.request)
            found[decoded] = Message(source.owner, target.owner, connection, decoded, sent, received, request)
            yield found[decoded]
