"""Reads the lines of the standard input, for the commands that send each line as a message.

Lines are read by a thread of their own, which waits when the command falls behind; it may be left behind in the
middle of a read when Ctrl-C ends the program.  The lines of one read form a piece.  A piece never waits for more input,
so a typed line is sent at once.
"""

import asyncio
import os
import queue
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from functools import partial

import click

READ_BYTES = 64 * 1024
PIECES_AHEAD = 16


async def pieces() -> AsyncIterator[list[bytes]]:
    """Yield lists of input lines as they arrive, without their line ends."""
    loop = asyncio.get_running_loop()
    arrived = asyncio.Event()
    read_ahead: queue.Queue[list[bytes] | Exception | None] = queue.Queue(PIECES_AHEAD)

    def read() -> None:
        with suppress(RuntimeError):  # the loop has ended, and with it the program
            try:
                for lines in lines_of_input():
                    read_ahead.put(lines)
                    loop.call_soon_threadsafe(arrived.set)
                read_ahead.put(None)
            except (OSError, ValueError) as error:  # ValueError means that the input is closed
                read_ahead.put(error)
            loop.call_soon_threadsafe(arrived.set)

    threading.Thread(target=read, daemon=True, name="input").start()
    while True:
        await arrived.wait()
        arrived.clear()
        while not read_ahead.empty():
            lines = read_ahead.get_nowait()
            if lines is None:
                return
            if isinstance(lines, Exception):
                raise click.ClickException(f"the input cannot be read: {lines}")
            yield lines


def lines_of_input() -> Iterator[list[bytes]]:
    """Yield lists of input lines, and block while there are none."""
    read = reader()
    prompt = sys.stdin.isatty()
    unfinished: list[bytes] = []  # the parts of a line; joining them after each read would take quadratic time
    while True:
        if prompt:
            sys.stdout.write(">")
            sys.stdout.flush()
        data = read()
        if not data:
            break
        unfinished.append(data)
        if b"\n" in data:
            *lines, rest = b"".join(unfinished).split(b"\n")
            unfinished = [rest]
            yield [line.removesuffix(b"\r") for line in lines]
    if last_line := b"".join(unfinished):
        yield [last_line]


def reader() -> Callable[[], bytes]:
    """Return a function that reads the next bytes of the input, or b"" at its end.

    It reads the file descriptor if there is one, because Python cannot exit while a thread holds the lock of
    `sys.stdin`.
    """
    if sys.stdin is None:  # the shell has closed it, with <&-
        raise ValueError("it is closed")
    try:
        descriptor = sys.stdin.fileno()
    except OSError:
        return partial(sys.stdin.buffer.read, READ_BYTES)
    return lambda: os.read(descriptor, READ_BYTES)
