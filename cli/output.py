"""Prints the messages of a command that acknowledges or commits them.  This is rule 2 of README.md.

A message in a pipe is not yet with the reader.  If the reader leaves, as `head -1` does, all that the pipe holds is lost.
So a pipe gets one message at a time, and the command acknowledges it only when the reader has taken it:

    write the message ──> wait until the pipe is empty ──> acknowledge ──> the next message

The wait lets the event loop run, because a broker drops a client whose heartbeats stop during a long job.
Only the direct reader is seen.  In `consume | jq | head -1`, jq takes messages that head never gets.
"""

import asyncio
import os
import stat
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TextIO

from cli.interrupts import Interrupts
from cli.reporting import EXPLAIN_S, OutputFailed, say_waiting, write_output
from serving.system import PIPE_PAGE, is_pipe_read, pipe_of_one_page, widen_pipe

_QUICK_S = 0.002
"""How long to wait without the event loop.  A quick reader, such as jq, costs much less in this way."""
_TURN_S = 0.05
"""The event loop runs at least this often, and a slow reader is looked at this often."""


class Output:
    """The standard output, for messages.  `pipe` is its descriptor if the command waits for the reader, or else None."""

    def __init__(self, interrupts: Interrupts, pipe: int | None, full_bytes: int = 0) -> None:
        self.pipe = pipe
        self._full_bytes = full_bytes  # the size of the pipe before it was shrunk
        self._interrupts = interrupts
        self._turn_ends = 0.0
        self._has_explained = False

    async def print(self, message: bytes) -> None:
        """Write `message`, and return when it may be acknowledged.  Raises OutputFailed."""
        if self.pipe is None:
            self._interrupts.blocking(write_output, message)
        else:
            await self._interrupts.finishing(self._hand_over, message)

    async def _hand_over(self, message: bytes) -> None:
        """Write `message` into the pipe, and wait until the reader has taken all of it."""
        assert self.pipe is not None
        # Other programs may write into this pipe too, so a message takes one write if it can.  For the same reason,
        # the pipe stays wide afterwards.  A write that fits into an empty pipe does not block.
        room = PIPE_PAGE if len(message) <= PIPE_PAGE else widen_pipe(self.pipe, self._full_bytes)
        for start in range(0, len(message), room):
            if time.monotonic() >= self._turn_ends:
                await asyncio.sleep(0)
                self._turn_ends = time.monotonic() + _TURN_S
            await self._until_read()
            write_output(message[start : start + room])
        await self._until_read()

    async def _until_read(self) -> None:
        """Wait until the pipe is empty.  Raises OutputFailed if its reader leaves first."""
        assert self.pipe is not None
        began = time.monotonic()
        try:
            while not is_pipe_read(self.pipe, _QUICK_S):
                waited_s = time.monotonic() - began
                if waited_s >= EXPLAIN_S and not self._has_explained:
                    self._explain_wait(self.pipe)
                await asyncio.sleep(min(waited_s / 10, _TURN_S))  # so the pauses slow a reader by a tenth at most
        except BrokenPipeError as error:
            raise OutputFailed(error) from None

    def _explain_wait(self, pipe: int) -> None:
        self._has_explained = True
        errors = _pipe_of(sys.stderr)
        if errors is not None and os.path.sameopenfile(pipe, errors):
            return  # after `2>&1`, the line could block, or land in the middle of a message
        say_waiting("the reader of the output has not taken the last message yet")


@contextmanager
def message_output(interrupts: Interrupts, acknowledges: bool) -> Iterator[Output]:
    """Yield the output of a command.  Only one that `acknowledges` or commits waits for the reader of a pipe."""
    pipe = _pipe_of(sys.stdout) if acknowledges else None
    if pipe is None:
        yield Output(interrupts, None)
    else:
        with pipe_of_one_page(pipe) as full_bytes:
            yield Output(interrupts, pipe, full_bytes)


def _pipe_of(stream: TextIO | None) -> int | None:
    """Return the descriptor of a standard stream if that is a pipe, or else None."""
    with suppress(OSError):  # a stream in memory has no descriptor
        if stream is not None and stat.S_ISFIFO(os.fstat(stream.fileno()).st_mode):
            return stream.fileno()
    return None
