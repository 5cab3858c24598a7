"""A TCP relay between two nodes: it delays, cuts, holds and counts what passes.

    node A ── 127.0.0.1:relay.port ── Relay ── 127.0.0.1:target ── node B

A node is told the relay's address in place of its peer's, so a link can fail without touching either process and
without root (as `iptables` or `tc netem` would need).  A relay cannot lose or reorder packets.  TCP would repair that
anyway, and a program would only see a delay.

    delay_s     each piece waits that long, in order; several pieces can wait at once
    hold()      bytes wait, and old and new connections stay open until `release()`, as with a paused switch
    cut()       every connection is reset, new ones too, until `heal()`, as in the end with a pulled cable
    refuse()    nothing listens until `listen()`, as on the port of a dead process
    forwarded, returned    bytes that reached the target, and that came back

Next: links.py puts relays between all nodes of a cluster.
"""

import asyncio
import errno
import socket
import struct
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from serving.outgoing import connect_to_address
from serving.system import CAN_RESERVE_PORTS
from tooling.processes import own_connections
from tooling.processes.child import free_port

PIECE_BYTES = 65536
LINGER_ZERO = struct.pack("ii", 1, 0)  # on, zero seconds: close() sends a reset
QUEUED_PIECES_MAX = 64  # of that size, per direction; beyond that the sender gets backpressure, as on a full link
OUT_OF_FILES = (errno.EMFILE, errno.ENFILE)
ACCEPT_AGAIN_S = 0.1


class Relay:
    """One listening port in front of one target.  `async with` starts and stops it."""

    def __init__(self, target_port: int, target_host: str = "127.0.0.1", delay_s: float = 0.0) -> None:
        self.target_port = target_port
        self.target_host = target_host
        self.delay_s = delay_s
        self.port = 0  # the kernel chooses it, unless it is set before the start
        self.is_between_nodes = True  # or else clients connect to it
        self.source = ""  # the node that was given its port, if only one was
        self.on_lack_of_files: Callable[[], None] = lambda: None
        self.forwarded = self.returned = 0
        self.flowing = asyncio.Event()
        self.flowing.set()
        self.sides: set[Side] = set()
        self._is_cut = self._listens = False
        self._joining: set[asyncio.Task[None]] = set()

    async def __aenter__(self) -> Relay:
        self.bind()
        self.listen()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
        await asyncio.gather(*self._joining, return_exceptions=True)

    def bind(self) -> None:
        """Take a port without listening on it, so that the kernel gives it to nobody else.  Raises OSError.

        macOS would let the clients of such a port wait.  So there the port is only tried, and is taken by `listen`.
        """
        if CAN_RESERVE_PORTS:
            self._bind()
        else:
            self.port = self.port or free_port()
            self._bind()
            self._socket.close()

    def _bind(self) -> None:
        self._socket = socket.socket()
        self._socket.setblocking(False)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._socket.bind(("127.0.0.1", self.port))
        self.port = self._socket.getsockname()[1]

    def listen(self) -> None:
        """Accept connections on the port that `bind` has taken."""
        if not self._listens:
            if not CAN_RESERVE_PORTS:
                self._bind()
            self._listens = True
            self._socket.listen(socket.SOMAXCONN)
            self._resume_accepting()

    def refuse(self) -> None:
        """Refuse new connections, but keep the port and the open connections."""
        if self._listens:
            self._close_socket()  # a socket cannot stop listening
            self.bind()

    def close(self) -> None:
        """Give up the port, and reset all connections."""
        self._close_socket()
        self._drop_connections()

    def hold(self) -> None:
        self.flowing.clear()

    def release(self) -> None:
        self.flowing.set()
        for side in list(self.sides):
            side.pass_on()
            side.other.pass_on()  # it may be closed, with its last pieces still waiting

    def cut(self) -> None:
        self._is_cut = True
        self._drop_connections()

    def heal(self) -> None:
        self._is_cut = False

    def _close_socket(self) -> None:
        if self._listens:
            self._listens = False
            asyncio.get_running_loop().remove_reader(self._socket.fileno())
        self._socket.close()

    def _drop_connections(self) -> None:
        for task in self._joining:
            task.cancel()
        for side in list(self.sides):
            side.abort()

    def _accept(self) -> None:
        try:
            accepted, _ = self._socket.accept()
        except OSError as error:
            if error.errno in OUT_OF_FILES:
                self.on_lack_of_files()
                self._pause_accepting()  # the client still waits, so the loop would call this again at once
            return
        task = asyncio.create_task(self._join(accepted))
        self._joining.add(task)
        task.add_done_callback(self._joining.discard)

    def _pause_accepting(self) -> None:
        loop = asyncio.get_running_loop()
        loop.remove_reader(self._socket.fileno())
        loop.call_later(ACCEPT_AGAIN_S, self._resume_accepting)

    def _resume_accepting(self) -> None:
        if self._listens:
            asyncio.get_running_loop().add_reader(self._socket.fileno(), self._accept)

    def _new_sides(self, accepted: socket.socket) -> tuple[Side, Side]:
        """Return the side of a new client, and the side of the target."""
        return Side(self, "forwarded"), Side(self, "returned")

    async def _join(self, accepted: socket.socket) -> None:
        """Connect a new client with the target, as soon as the relay is not held."""
        loop = asyncio.get_running_loop()
        near, far = self._new_sides(accepted)
        near.other, far.other, near.joining = far, near, asyncio.current_task()
        try:
            await loop.connect_accepted_socket(lambda: near, accepted)
            if not self._is_cut:
                await self.flowing.wait()
                transport, _ = await connect_to_address(lambda: far, self.target_host, self.target_port)
                if self.is_between_nodes and (address := transport.get_extra_info("sockname")):
                    own_connections.opened.append((self.target_port, address[1]))
                near.joining = None
        except OSError as error:  # usually the target is down, and the reset below tells that to the client
            if error.errno in OUT_OF_FILES:
                self.on_lack_of_files()
        finally:
            if near.joining:
                near.abort()
                far.abort()


class Side(asyncio.Protocol):
    """One of the two sockets of a relayed connection.  What it reads waits here until the `other` one may write it."""

    other: Side

    def __init__(self, relay: Relay, counter: str) -> None:
        self._relay = relay
        self._counter = counter
        self._loop = asyncio.get_running_loop()
        self.joining: asyncio.Task[None] | None = None  # the task that has yet to dial the target
        self._transport: asyncio.Transport | None = None
        self._pieces: deque[tuple[float, bytes | None]] = deque()  # when each is due; b"" is the end, None a reset
        self._queued_bytes = 0
        self._timer: asyncio.TimerHandle | None = None
        self._can_write = self._has_ended = self._is_paused = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._relay.sides.add(self)
        self.resume_writing()

    def data_received(self, data: bytes) -> None:
        self._queued_bytes += len(data)
        must_wait = self._pieces or self._delay_s() or not self._flows() or not self.other._can_write
        if must_wait:
            self._queue(data)
        else:
            self._deliver(data)

    def eof_received(self) -> bool:
        self._queue(b"")
        return True  # the other direction stays open

    def connection_lost(self, error: Exception | None) -> None:
        self._relay.sides.discard(self)
        self._transport = None
        self._queue(None)
        self.resume_writing()  # what waits for this side is dropped

    def pause_writing(self) -> None:
        self._can_write = False

    def resume_writing(self) -> None:
        self._can_write = True
        self.other.pass_on()

    def abort(self) -> None:
        """Close with a TCP reset, unless the socket is closing already."""
        if self._transport and not self._transport.is_closing():
            reset(self._transport)

    def _flows(self) -> bool:
        return self._relay.flowing.is_set()

    def _delay_s(self) -> float:
        return self._relay.delay_s

    def _queue(self, piece: bytes | None) -> None:
        if not piece and self.joining and not self._relay.flowing.is_set():
            self.joining.cancel()  # the client has given up; a long hold would otherwise collect all its attempts
            return
        self._pieces.append((self._loop.time() + self._delay_s() if self._delay_s() else 0, piece))
        self.pass_on()

    def pass_on(self) -> None:
        """Hand the pieces that are due to the other side, and read only while there is room for more."""
        while self._pieces and self._flows() and self.other._can_write and not self._timer:
            due, piece = self._pieces[0]
            if due and due > self._loop.time():
                self._timer = self._loop.call_at(due, self._wake)
            else:
                self._pieces.popleft()
                self._deliver(piece)
        is_full = self._queued_bytes > QUEUED_PIECES_MAX * PIECE_BYTES
        if is_full != self._is_paused and self._transport and not self._transport.is_closing():
            self._is_paused = is_full
            self._transport.pause_reading() if is_full else self._transport.resume_reading()

    def _wake(self) -> None:
        self._timer = None
        self.pass_on()

    def _deliver(self, piece: bytes | None) -> None:
        self._queued_bytes -= len(piece or b"")
        transport = self.other._transport
        if transport is None or transport.is_closing():
            return
        if piece:
            transport.write(piece)
            setattr(self._relay, self._counter, getattr(self._relay, self._counter) + len(piece))
        elif piece is None:
            reset(transport)
        elif self.other._has_ended:  # both directions have ended
            transport.close()
            if self._transport:
                self._transport.close()
        else:
            self._has_ended = True
            with suppress(OSError):
                transport.write_eof()


def reset(writer: asyncio.StreamWriter | asyncio.Transport) -> None:
    """Close with a TCP reset.  This has no effect if both ends have already closed normally."""
    with suppress(OSError):
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, LINGER_ZERO)
    (writer.transport if isinstance(writer, asyncio.StreamWriter) else writer).abort()
