"""Wraps the functions through which a process reaches its sockets, its disk and its log, and notes each effect."""

import itertools
import logging
import os
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from weakref import WeakKeyDictionary, WeakValueDictionary

from durable.fsync_threads import FsyncThreads
from durable.real_disk import RealDisk, RealFile

from .calls import untraced
from .diallers import command_node_at
from .folder import Folder
from .steps import Recorder

WRITTEN_BYTES_MAX = 512

relayed_ports: ContextVar[Sequence[int] | None] = ContextVar("relayed_ports", default=())
"""In a task of a relay: the two ports of the connection that it has accepted, or None if that is a client's."""
relayed_for: ContextVar[str] = ContextVar("relayed_for", default="")
"""In a task of a relay: the command node whose link it is.  The server sees only the relay, and could not tell."""


def wrap(owner: object, name: str, wrapper: Callable[..., object]) -> None:
    """Replace a function of a class or a module.  `wrapper` gets the original, and then the arguments."""
    original = getattr(owner, name)

    def wrapped(*arguments: object, **options: object) -> object:
        return wrapper(original, *arguments, **options)

    setattr(owner, name, wrapped)


def after(owner: object, name: str, observe: Callable[..., None]) -> None:
    """Call `observe` after each successful call of a function, with its result and its positional arguments."""

    def observed(original: Callable[..., object], *arguments: object, **options: object) -> object:
        result = original(*arguments, **options)
        observe(result, *arguments)
        return result

    wrap(owner, name, observed)


class Sockets:
    """Notes connections and their bytes.

    A dial or a send has the time before its system call, and an accept or a receive the time after it.  So in the
    recording, no byte arrives before it was sent.
    """

    def __init__(self, recorder: Recorder) -> None:
        self._note = recorder.note
        self._counter = itertools.count(1)
        self._numbers: WeakKeyDictionary[socket.socket, int] = WeakKeyDictionary()
        self._by_fd: WeakValueDictionary[int, socket.socket] = WeakValueDictionary()

    def watch_dials(self) -> None:
        """Note the connections that this process opens."""
        wrap(socket.socket, "connect", self._connect)

    def watch_all(self, folder: Folder) -> None:
        """Note all connections, and all bytes that pass through them."""
        self.watch_dials()
        after(socket.socket, "accept", partial(self._accepted, folder))
        wrap(socket.socket, "send", self._send)
        wrap(socket.socket, "sendmsg", self._send_pieces)
        wrap(os, "writev", self._send_pieces)
        after(socket.socket, "recv", lambda data, sock, *_: self._received(sock, data))
        after(socket.socket, "recv_into", lambda size, sock, buffer, *_: self._received(sock, buffer[:size]))
        after(os, "read", lambda data, fd, _: self._received(fd, data))

    def _register(self, sock: socket.socket) -> int:
        """Give a socket its number.  The kernel uses ports and file descriptors again, so they do not identify it."""
        self._numbers[sock] = next(self._counter)
        self._by_fd[sock.fileno()] = sock
        return self._numbers[sock]

    def _number_of(self, sock_or_fd: socket.socket | int) -> int | None:
        """Return the number of an open connection, or None for any other socket or file."""
        sock = self._by_fd.get(sock_or_fd) if isinstance(sock_or_fd, int) else sock_or_fd
        if sock is None or sock.fileno() < 0:
            return None
        return self._numbers.get(sock)

    def _connect(self, connect: Callable[..., None], sock: socket.socket, address: object) -> None:
        relayed = relayed_ports.get()
        if relayed is None:  # a client's dial is not recorded
            connect(sock, address)
            return
        began = time.monotonic()
        try:
            connect(sock, address)
        finally:  # a socket that does not block raises an error, and goes on connecting
            with suppress(OSError):
                ports = [_port_of(sock.getsockname()), _port_of(address), *relayed]
                self._note("dial", relayed_for.get(), [self._register(sock), *ports], at=began)

    def _accepted(self, folder: Folder, accepted: tuple[socket.socket, object], listener: socket.socket) -> None:
        sock, address = accepted
        dialler = untraced(command_node_at, sock, folder.sessions())
        self._note("accept", str(dialler), [self._register(sock), _port_of(address), _port_of(listener.getsockname())])

    def _send(self, send: Callable[..., int], sock: socket.socket, data: bytes, *flags: int) -> int:
        began = time.monotonic()
        size = send(sock, data, *flags)
        self._sent(sock, data[:size], began)
        return size

    def _send_pieces(self, send: Callable[..., int], sock: socket.socket | int, pieces: Iterable[bytes]) -> int:
        began = time.monotonic()
        pieces = list(pieces)
        size = send(sock, pieces)
        self._sent(sock, b"".join(pieces)[:size], began)
        return size

    def _sent(self, sock: socket.socket | int, data: bytes, began: float) -> None:
        number = self._number_of(sock)
        if number and data:
            self._note("send", numbers=[number], data=bytes(data), at=began)

    def _received(self, sock: socket.socket | int, data: bytes) -> None:
        number = self._number_of(sock)
        if number:
            self._note("receive" if data else "closed", numbers=[number], data=bytes(data))


def _port_of(address: object) -> int:
    """Return the port in a socket's address, or 0 for a Unix socket."""
    return int(address[1]) if isinstance(address, tuple) else 0


def watch_disk(recorder: Recorder) -> None:
    """Note the writes, fsyncs and renames that go through `durable`."""

    def written(size: int, file: RealFile, data: bytes) -> None:
        recorder.note("write", file.path, [size], bytes(data[: min(size, WRITTEN_BYTES_MAX)]))

    def changed(kind: str, _result: None, file: RealFile, *_: object) -> None:
        recorder.note(kind, file.path)

    def fsync_ended(original: Callable[..., None], file: RealFile, served: object, error: Exception | None) -> None:
        recorder.note("fsync failed" if error else "fsync done", file.path)
        original(file, served, error)  # this may start the next fsync

    def run(original: Callable[..., None], threads: FsyncThreads, call: Callable[[], None], then: object) -> None:
        original(threads, recorder.in_thread(call), then)

    after(RealFile, "append", written)
    after(RealFile, "truncate", partial(changed, "truncate"))
    after(RealFile, "_begin_fsync", partial(changed, "fsync starts"))
    wrap(RealFile, "_fsync_ended", fsync_ended)
    wrap(FsyncThreads, "run", run)
    after(RealFile, "fsync_now", partial(changed, "fsync done"))
    after(RealDisk, "fsync_dir", lambda _result, _disk, path: recorder.note("fsync folder", str(path)))
    after(RealDisk, "rename", lambda _result, _disk, _old, new: recorder.note("rename to", str(new)))


def watch_log(recorder: Recorder, kind: str) -> None:
    """Note the lines that `mini events` shows, as effects of this kind."""

    def logged(_result: None, _logger: logging.Logger, line: logging.LogRecord) -> None:
        if hasattr(line, "event"):
            recorder.note(kind, line.getMessage())

    after(logging.Logger, "handle", logged)
