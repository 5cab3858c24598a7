"""The backends of `mini build lb`.  The checker plays them, so it knows what has arrived where, and decides what fails."""

import asyncio
import socket
from asyncio import StreamReader, StreamWriter
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from enum import StrEnum
from http import HTTPStatus
from itertools import repeat

from tooling.processes.relays import reset

from .cluster import Cluster
from .lb_http import Message, read_request
from .log import Entry
from .names import NAME
from .node import HOST

BALANCER = 0
PAUSE_S = 0.03


class Act(StrEnum):
    """What a backend does with a request that it has read.  The words are for the log."""

    RESPOND = "responds"
    RESPOND_IN_PIECES = "responds in pieces"
    RESPOND_WITHOUT_LENGTH = "responds without a Content-Length"
    HOLD = "holds the response"
    HOLD_LAST_BYTE = "holds the last byte of the response"
    HANG_UP = "closes the connection without a response"
    RESET = "resets the connection"
    BREAK_OFF = "closes the connection in the middle of the response"
    STAY_SILENT = "stays silent"


@dataclass
class Attempt:
    """One arrival of a request at a backend."""

    node: int
    request: Message
    is_answered: bool = False
    is_abandoned: bool = False  # the backend was silent, and the balancer has closed the connection


@dataclass(eq=False)
class Plan:
    """What the backends shall do with one request, and what they have seen of it."""

    response: Message
    acts: Sequence[Act]  # one for each attempt; further attempts get the response
    work_s: float
    attempts: list[Attempt] = field(default_factory=list)
    released: asyncio.Event = field(default_factory=asyncio.Event)  # ends a HOLD


class Backend:
    """Listens on the port of a node until it is killed.  A subclass serves the connections."""

    def __init__(self, cluster: Cluster, node: int) -> None:
        self.cluster = cluster
        self.node = node
        self.connections: set[StreamWriter] = set()
        self._listener: socket.socket | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._listen()
        cluster.cleanup.callback(self._close)

    async def serve(self, reader: StreamReader, writer: StreamWriter) -> None:
        """Serve one connection, which is closed afterwards."""
        raise NotImplementedError

    def kill(self) -> None:
        """Reset all connections, and refuse new ones."""
        self._close()
        self.become("dead", "killed {}")

    def restart(self) -> None:
        """End the open connections, and accept new ones."""
        self._close()
        self._listen()
        self.become("healthy", "restarted {}")

    def become(self, state: str, event: str) -> None:
        """Record a fault, or its end."""
        self.cluster.backend_states[self.node] = state
        self.cluster.note(event, self.node)

    def _listen(self) -> None:
        self._listener = socket.create_server((HOST, self.cluster.ports[self.node]))
        self._listener.setblocking(False)
        asyncio.get_running_loop().add_reader(self._listener, self._accept, self._listener)

    def _close(self) -> None:
        if self._listener:
            asyncio.get_running_loop().remove_reader(self._listener)
            self._listener.close()
            self._listener = None
        for writer in self.connections:
            reset(writer)

    def _accept(self, listener: socket.socket) -> None:
        with suppress(OSError):
            accepted, _address = listener.accept()
            task = asyncio.create_task(self._serve_and_close(accepted))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _serve_and_close(self, accepted: socket.socket) -> None:
        reader, writer = await asyncio.open_connection(sock=accepted)
        self.connections.add(writer)
        with closing(writer), suppress(OSError, EOFError):
            if self._listener:  # it may have been killed since it accepted the connection
                await self.serve(reader, writer)
        self.connections.remove(writer)


class EchoBackend(Backend):
    """The backend of stage 1.  It speaks first, returns all bytes, and speaks once more after the client's last byte."""

    def __init__(self, cluster: Cluster, node: int) -> None:
        super().__init__(cluster, node)
        self.greeting = f"{cluster.draw('hello')}\n".encode()
        self.farewell = f"{cluster.draw('bye')}\n".encode()

    async def serve(self, reader: StreamReader, writer: StreamWriter) -> None:
        writer.write(self.greeting)
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()
        await asyncio.sleep(PAUSE_S)
        writer.write(self.farewell)


class HttpBackend(Backend):
    """Serves one request on each connection.  It finds the request's plan by the name in its target."""

    def __init__(self, cluster: Cluster, node: int, plans: dict[str, Plan]) -> None:
        super().__init__(cluster, node)
        self.plans = plans
        self.health: Iterator[int | None] = repeat(200)  # the status for each probe; None means silence
        self.probe_times_s: list[float] = []

    async def serve(self, reader: StreamReader, writer: StreamWriter) -> None:
        try:
            request = await read_request(reader)
        except (ValueError, asyncio.LimitOverrunError) as error:
            self._refuse(writer, self._log("a malformed request"), f"the request is malformed: {error}")
            return
        entry = self._log(request.summary())
        name = NAME.search(request.target)
        if request.target == "/health":
            await self._answer_probe(reader, writer, entry)
        elif name and name[0] in self.plans:
            await self._follow(self.plans[name[0]], Attempt(self.node, request), reader, writer, entry)
        else:
            self._refuse(writer, entry, f"no client has asked for {request.target}")

    async def _answer_probe(self, reader: StreamReader, writer: StreamWriter, entry: Entry) -> None:
        self.probe_times_s.append(entry.time_s)
        status = next(self.health)
        if status is None or self.cluster.state_of(self.node) == "frozen":
            entry.reply = Act.STAY_SILENT
            await reader.read()
        else:
            writer.write(Message.response(status, b"").encode())
            self._log_response(entry, str(status))

    async def _follow(
        self, plan: Plan, attempt: Attempt, reader: StreamReader, writer: StreamWriter, entry: Entry
    ) -> None:
        """Do what the plan says for this attempt."""
        number = len(plan.attempts)
        plan.attempts.append(attempt)
        act = plan.acts[number] if number < len(plan.acts) else Act.RESPOND
        await asyncio.sleep(plan.work_s)
        if self.cluster.state_of(self.node) == "frozen":
            act = Act.STAY_SILENT
        entry.reply = act
        data = plan.response.encode(with_length=act != Act.RESPOND_WITHOUT_LENGTH)
        if attempt.request.method == "HEAD":
            data = data.removesuffix(plan.response.body)

        match act:
            case Act.HANG_UP:
                writer.close()
            case Act.RESET:
                reset(writer)
            case Act.BREAK_OFF:
                writer.write(data[: -len(plan.response.body) // 2])
                await asyncio.sleep(PAUSE_S)
            case Act.STAY_SILENT:
                with suppress(OSError):
                    await reader.read()
                attempt.is_abandoned = True
                await writer.wait_closed()  # it may have been only a half-close, so the silence goes on
            case _:
                await respond(writer, data, act, plan.released)
                attempt.is_answered = not writer.is_closing()
                if attempt.is_answered:
                    self._log_response(entry, plan.response.summary())
                else:
                    entry.reply = "the connection has ended before the response"

    def _refuse(self, writer: StreamWriter, entry: Entry, reason: str) -> None:
        """Respond with a status that no plan has, so that the reason shows in the report."""
        response = Message.response(HTTPStatus.MISDIRECTED_REQUEST, f"node {self.node} says: {reason}".encode())
        writer.write(response.encode())
        self._log_response(entry, response.summary())

    def _log(self, request: str) -> Entry:
        entry = self.cluster.log.add("request", [self.node], request)
        entry.caller = BALANCER
        return entry

    def _log_response(self, entry: Entry, response: str) -> None:
        entry.reply = response
        entry.reply_time_s = self.cluster.log.now_s()
        entry.is_answered = True


async def respond(writer: StreamWriter, data: bytes, act: Act, released: asyncio.Event) -> None:
    """Send a whole response, with the pauses of this act."""
    match act:
        case Act.HOLD:
            await released.wait()
            writer.write(data)
        case Act.HOLD_LAST_BYTE:
            writer.write(data[:-1])
            await released.wait()
            writer.write(data[-1:])
        case Act.RESPOND_IN_PIECES | Act.RESPOND_WITHOUT_LENGTH:
            in_empty_line = data.index(b"\r\n\r\n") + 3
            for piece in data[:10], data[10:in_empty_line], data[in_empty_line:-1], data[-1:]:
                await asyncio.sleep(PAUSE_S)
                writer.write(piece)
        case _:
            writer.write(data)
