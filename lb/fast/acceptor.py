"""A fast path for new connections, on Linux.  A reader may skip this file, since the loop's own transports behave alike.

For each client, uvloop needs a turn of the loop, three system calls that tell nothing new, and several objects.  An Acceptor
takes all waiting clients at once, and gives each a small transport.  It watches their sockets with an epoll of its own, and
the loop watches that epoll.  Other systems and the simulator have no Acceptor.

A system call empties the processor's caches.  So each step makes the calls for all its sockets together, and the work of
their protocols together.

Sources: accept(2), epoll(7), and MSG_MORE in send(2).
"""

import asyncio
import errno
import os
import select
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from serving.kernel_buffers import READ_BYTES
from serving.listener import EVERYWHERE, Listener
from serving.system import MSG_MORE, new_epoll

SOCKETS_PER_TURN = 64
PIECES_MAX = 1024
"""Linux takes at most this many pieces in one write."""
READABLE = select.POLLIN  # epoll uses the same numbers as poll
WRITABLE = select.POLLOUT
KIND = int(socket.SOCK_STREAM)
NO_WAIT = int(socket.MSG_DONTWAIT)
"""An accepted socket stays a blocking one, which saves a system call.  So every read and write must say NO_WAIT."""
LAST = NO_WAIT | MSG_MORE
"""The flags of a connection's last write.  The kernel holds its bytes back, so that they share a packet with the FIN."""


def take_over(listener: Listener) -> list[Acceptor]:
    """Accept on the TCP sockets of `listener` in its place, if that is possible here.  Returns the Acceptors."""
    if new_epoll is None or any(sock.fileno() < 0 for sock in listener.sockets):
        return []
    acceptors: list[Acceptor] = []
    try:
        for sock in listener.sockets:
            duplicate = socket.socket(fileno=os.dup(sock.fileno()))
            acceptors.append(Acceptor(duplicate, listener.make_connection))
    except OSError:  # too many open files: the loop goes on accepting
        return acceptors
    listener.stop_accepting()
    return acceptors


class Acceptor:
    """One listening socket, and the connections that it has accepted."""

    def __init__(self, listening: socket.socket, make_connection: Callable[[], Any]) -> None:
        assert new_epoll is not None
        self.loop = asyncio.get_running_loop()
        self.epoll = new_epoll()
        self.ended: list[tuple[Accepted, Exception | None]] = []  # their sockets are closed at the end of the turn
        self._listening: Any = listening
        self._make_connection = make_connection
        self._family = int(listening.family)

        # All accepted sockets have the listener's address, unless it listens on every address.
        address = listening.getsockname()
        host, *_ = address
        self._address = None if host in EVERYWHERE.values() else address

        self._transports: dict[int, Accepted] = {}  # by their file descriptors
        self._buffer = memoryview(bytearray(READ_BYTES))
        self._spare_file = socket.socket(self._family)  # see `_reject_one_connection`
        listening.setblocking(False)
        listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # the accepted sockets inherit it
        self.loop.add_reader(listening.fileno(), self._accept)
        self.loop.add_reader(self.epoll.fileno(), self._serve)

    def close(self) -> None:
        """Accept nobody new.  The open connections go on."""
        self.loop.remove_reader(self._listening.fileno())
        self._listening.close()
        self._spare_file.close()
        self._listening = None
        self.loop.call_soon(self.close_ended)

    def _accept(self) -> None:
        """Accept the waiting clients, and then give each its transport and its protocol."""
        new = []
        for _ in range(SOCKETS_PER_TURN):
            try:
                fd, peer = self._listening._accept()  # `accept` and the class `socket` would double the cost
                sock = socket.SocketType(self._family, KIND, 0, fd)
                self.epoll.register(fd, READABLE)
                extra = {"socket": sock, "peername": peer, "sockname": self._address or sock.getsockname()}
                new.append((fd, extra))
            except OSError as error:
                if error.errno in (errno.EMFILE, errno.ENFILE):
                    self._reject_one_connection()
                break

        for fd, extra in new:
            transport = Accepted(self, extra, self._make_connection())
            self._transports[fd] = transport
            try:
                transport.protocol.connection_made(transport)
            except Exception as error:
                transport.fail(error)
        self._serve()  # most clients have sent their request already

    def _reject_one_connection(self) -> None:
        """Close a waiting connection although no file can be opened.  Otherwise the loop would report it without end."""
        self._spare_file.close()
        with suppress(OSError):
            sock, _ = self._listening.accept()
            sock.close()
        with suppress(OSError):
            self._spare_file = socket.socket(self._family)

    def _serve(self) -> None:
        """Write and read once on each socket that is ready.  An error or a hang-up counts as ready for both."""
        transports = self._transports
        buffer = self._buffer
        received = []
        for fd, events in self.epoll.poll(0, SOCKETS_PER_TURN):
            transport = transports.get(fd)
            if transport is None:  # a child process may keep a closed socket for a moment
                continue
            try:
                if transport.unsent and events != READABLE:
                    transport.write_unsent()
                if transport.reading and events != WRITABLE:
                    size = transport.sock.recv_into(buffer, READ_BYTES, NO_WAIT)
                    received.append((transport, buffer[:size].tobytes()))
            except BlockingIOError:
                pass
            except Exception as error:
                transport.fail(error)

        for transport, data in received:
            try:
                if not data:
                    transport.input_ended()
                elif not transport.closing:
                    transport.protocol.data_received(data)
            except Exception as error:
                transport.fail(error)

    def close_ended(self) -> None:
        """Close the sockets of the connections that have ended, and the epoll once it is of no more use."""
        ended = self.ended
        self.ended = []
        for transport, error in ended:
            try:
                transport.protocol.connection_lost(error)
            except Exception as bug:
                transport.fail(bug)
            del self._transports[transport.sock.fileno()]
            del transport.protocol

        for transport, _ in ended:
            if transport.flags == LAST:  # if input is unread, a close drops the bytes that are held back
                transport.shut_down()
            transport.sock.close()

        if self._listening is None and not self._transports and not self.epoll.closed:
            self.loop.remove_reader(self.epoll.fileno())
            self.epoll.close()


class Accepted(asyncio.Transport):
    """The transport of one accepted socket.  asyncio.Transport describes its methods."""

    _events = READABLE  # what the epoll reports
    _high_water = 0
    _low_water = 0
    _eof_wanted = False  # the FIN is to follow the unsent bytes
    _input_ended = False
    _protocol_paused = False

    def __init__(self, acceptor: Acceptor, extra: dict[str, Any], protocol: asyncio.Protocol) -> None:
        self._acceptor = acceptor
        self._extra = extra
        self.protocol = protocol
        self.sock: socket.SocketType = extra["socket"]
        self.unsent = bytearray()  # what the kernel has not taken yet
        self.reading = True
        self.flags = NO_WAIT
        self.closing = False
        self._ended = False

    def get_protocol(self) -> asyncio.Protocol:
        return self.protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        assert isinstance(protocol, asyncio.Protocol)
        self.protocol = protocol

    def _watch(self) -> None:
        """Tell the epoll what to report.  A socket that waits for nothing leaves it, since a hang-up is always reported."""
        events = 0
        if self.reading:
            events |= READABLE
        if self.unsent:
            events |= WRITABLE
        if events == self._events or self._ended:
            return

        epoll = self._acceptor.epoll
        if not events:
            epoll.unregister(self.sock)
        elif self._events:
            epoll.modify(self.sock, events)
        else:
            epoll.register(self.sock, events)
        self._events = events

    # Reading

    def pause_reading(self) -> None:
        self.reading = False
        self._watch()

    def resume_reading(self) -> None:
        self.reading = not self.closing and not self._input_ended
        self._watch()

    def input_ended(self) -> None:
        """Tell the protocol that the peer has ended its direction."""
        self._input_ended = True
        if self.protocol.eof_received():
            self.pause_reading()
        else:
            self.close()

    # Writing

    def write(self, data: bytes | bytearray | memoryview) -> None:
        try:
            sent = 0 if self.unsent or self.closing else self.sock.send(data, self.flags)
        except OSError:  # the kernel is full, or the connection is broken: `write_unsent` will find out
            sent = 0
        if sent < len(data):
            self._keep(memoryview(data)[sent:])

    def writelines(self, list_of_data: Iterable[bytes | bytearray | memoryview]) -> None:
        pieces = list(list_of_data)
        sent = 0
        if not self.unsent and not self.closing:
            with suppress(OSError):
                sent = self.sock.sendmsg(pieces[:PIECES_MAX], (), NO_WAIT)

        # Keep all that follows the first `sent` bytes.
        for piece in pieces:
            if sent < len(piece):
                self._keep(memoryview(piece)[max(sent, 0) :])
            sent -= len(piece)

    def _keep(self, data: memoryview) -> None:
        """Buffer bytes that the kernel has not taken, and pause the protocol above the high-water mark."""
        if not self.closing:
            self.unsent += data
            self._watch()
            if len(self.unsent) > self._high_water and not self._protocol_paused:
                self._protocol_paused = True
                self.protocol.pause_writing()

    def write_unsent(self) -> None:
        """Go on writing, now that the kernel has room.  Raises OSError."""
        sent = self.sock.send(self.unsent, NO_WAIT)
        del self.unsent[:sent]
        if not self.unsent:
            self._watch()
            if self.closing:
                self._end(None)
            elif self._eof_wanted:
                self.shut_down()
        if self._protocol_paused and len(self.unsent) <= self._low_water:
            self._protocol_paused = False
            self.protocol.resume_writing()

    def get_write_buffer_size(self) -> int:
        return len(self.unsent)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._high_water = high or 0
        self._low_water = low or 0

    # The end

    def expect_end(self) -> None:
        """Let the next bytes wait for the FIN, and share its packet.  `close` or `write_eof` must follow."""
        self.flags = LAST

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self._eof_wanted = True
        if not self.unsent:
            self.shut_down()

    def shut_down(self) -> None:
        """Send the FIN."""
        try:
            self.sock.shutdown(socket.SHUT_WR)
        except OSError as error:
            self._end(error)

    def is_closing(self) -> bool:
        return self.closing

    def close(self) -> None:
        if self.unsent:
            self.closing = True
            self.pause_reading()
        else:
            self._end(None)

    def abort(self) -> None:
        self._end(None)

    def fail(self, error: Exception) -> None:
        """End the connection because of `error`, and report it unless it is one of the socket."""
        if not isinstance(error, OSError):
            self._acceptor.loop.call_exception_handler({"message": "A connection has failed", "exception": error})
        self._end(error)

    def _end(self, error: Exception | None) -> None:
        """Drop the unsent bytes, and let the Acceptor close the socket at the end of the turn."""
        if self._ended:
            return
        self._ended = True
        self.closing = True
        self.reading = False
        self.unsent.clear()

        acceptor = self._acceptor
        if not acceptor.ended:
            acceptor.loop.call_soon(acceptor.close_ended)
        acceptor.ended.append((self, error))
