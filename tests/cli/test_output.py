"""A message counts as printed only when the reader of a pipe has taken it.  The commands' own tests have real brokers."""

import asyncio
import os
import signal
import sys
from contextlib import nullcontext
from functools import partial
from types import SimpleNamespace

import pytest

from cli.interrupts import Interrupts
from cli.output import message_output
from cli.reporting import OutputFailed
from serving import system
from tests.systems import only_linux
from tests.waiting import eventually

pytestmark = only_linux


@pytest.fixture
def pipe():
    """Both ends of a pipe.  A read does not block, and returns None if the pipe is empty."""
    reading, writing = os.pipe()
    os.set_blocking(reading, False)
    with open(reading, "rb", buffering=0) as reader, open(writing, "w") as writer:
        yield SimpleNamespace(reader=reader, writer=writer)


@pytest.fixture
def printed(pipe, monkeypatch):
    """A coroutine function that prints a message into the pipe, as a command does."""

    async def printed(message, acknowledges=True, grace_s=60):
        monkeypatch.setattr(sys, "stdout", pipe.writer)
        interrupts = Interrupts(grace_s)
        with interrupts.cancelling_at(signal.SIGUSR1), message_output(interrupts, acknowledges) as output:
            await output.print(message)

    return printed


async def read(pipe, size):
    data = b""
    while len(data) < size:
        data += await eventually(partial(pipe.reader.read, size - len(data)))
    return data


async def test_a_message_is_printed_only_when_its_last_byte_is_read(pipe, printed, monkeypatch):
    said = []
    monkeypatch.setattr("cli.output.EXPLAIN_S", 0)
    monkeypatch.setattr("cli.output.say_waiting", said.append)
    printing = asyncio.create_task(printed(b"one\n"))
    assert await read(pipe, 3) == b"one"
    assert not printing.done()
    assert await read(pipe, 1) == b"\n"
    await printing
    assert said == ["the reader of the output has not taken the last message yet"]


async def test_the_event_loop_runs_while_a_large_message_waits(pipe, printed):
    message = bytes(range(256)) * 400  # this is more than a pipe holds
    printing = asyncio.create_task(printed(message))
    assert await read(pipe, len(message)) == message
    await printing


@pytest.mark.parametrize("is_shrunk_by_another", [False, True])
async def test_a_message_that_fits_the_pipe_leaves_no_gap_for_another_writer(pipe, printed, is_shrunk_by_another):
    message = b"x" * 60_000
    with system.pipe_of_one_page(pipe.writer.fileno()) if is_shrunk_by_another else nullcontext():
        printing = asyncio.create_task(printed(message))
        assert await eventually(partial(pipe.reader.read, len(message))) == message
        await printing


async def test_a_reader_that_leaves_before_the_end_fails_the_output(pipe, printed):
    printing = asyncio.create_task(printed(b"one\n"))
    await read(pipe, 1)
    pipe.reader.close()
    with pytest.raises(OutputFailed) as failure:
        await printing
    assert failure.value.is_closed


async def test_a_reader_that_leaves_after_the_end_has_the_message(pipe, printed):
    printing = asyncio.create_task(printed(b"one\n"))
    await read(pipe, 4)
    pipe.reader.close()
    await printing


async def test_a_command_that_does_not_acknowledge_does_not_wait(pipe, printed):
    await printed(b"one\n", acknowledges=False)
    assert pipe.reader.read(9) == b"one\n"


async def test_the_pipe_gets_its_size_back(pipe, printed):
    printing = asyncio.create_task(printed(b"one\n"))
    await read(pipe, 4)
    await printing
    os.set_blocking(pipe.writer.fileno(), False)
    assert os.write(pipe.writer.fileno(), bytes(8192)) == 8192


async def test_the_wait_is_not_explained_into_the_same_pipe(pipe, printed, monkeypatch):
    monkeypatch.setattr("cli.output.EXPLAIN_S", 0)
    monkeypatch.setattr(sys, "stderr", pipe.writer)
    printing = asyncio.create_task(printed(b"one\n"))
    await read(pipe, 4)
    assert pipe.reader.read(99) is None
    await printing


async def test_after_a_signal_a_line_stays_whole(pipe, printed):
    message = b"x" * 20_000
    printing = asyncio.create_task(printed(message))
    await read(pipe, 1)
    signal.raise_signal(signal.SIGUSR1)
    assert await read(pipe, len(message) - 1) == message[1:]
    await printing


@pytest.mark.parametrize(("unread_bytes", "is_read"), [(0, True), (4, False)])
def test_macos_counts_the_unread_bytes_by_the_size_of_the_pipe(pipe, monkeypatch, unread_bytes, is_read):
    """XNU, `pipe_stat`: the size is that of the reader's buffer, and 0 when the reader has left."""
    monkeypatch.setattr(system, "LINUX", False)
    fstat = SimpleNamespace(fstat=lambda _: SimpleNamespace(st_size=unread_bytes), strerror=os.strerror)
    monkeypatch.setattr(system, "os", fstat)
    assert system.is_pipe_read(pipe.writer.fileno(), 0.001) == is_read
    pipe.reader.close()
    with pytest.raises(BrokenPipeError):
        system.is_pipe_read(pipe.writer.fileno(), 0.001)
