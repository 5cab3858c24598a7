"""What a client command says while a server fails.  README.md states the five rules, and this file has their words.

    rule                                    here
    1  done, refused or unknown             `changing`, `OutcomeUnknown`, `say_after_interrupt`
    2  printed before it is acknowledged    `write_output`; output.py waits for the reader of a pipe
    3  a partial result names what it lacks `say_missing`
    4  unknown is not a fact                `or_unknown`
    5  no silent wait                       `waiting_for`, `say_waiting`, `say_failure`

Scripts read the standard output, so all explanations go to the standard error.
"""

import errno
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO

import click

INTERRUPTED = 130
"""The exit code after Ctrl-C.  The commands that have always ended with click's 1 keep that."""
EXPLAIN_S = 2.0
"""How long a command waits for a server before it says so."""
UNKNOWN = "-"
MAY_TAKE_EFFECT = "may still take effect"


# Rule 1: a change is done, refused or unknown.


def unknown_outcome(change: str) -> str:
    """Return the words for a change that was sent and not answered.  `change` is a noun, such as "the write"."""
    return f"{change} {MAY_TAKE_EFFECT}"


class OutcomeUnknown(click.ClickException):
    """The failure of a command whose change may have been carried out."""

    def __init__(self, reason: str, change: str) -> None:
        super().__init__(f"{reason.rstrip('.')}; {unknown_outcome(change)}")


class Change:
    """A change that a command asks for.  While it `is_pending`, a server may have it, and has not answered."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.is_pending = False

    def sent(self, name: str = "") -> None:
        """Note that the request is about to leave on an open connection.  A `name` replaces the one so far."""
        self.name = name or self.name
        self.is_pending = True

    def answered(self) -> None:
        """Note that the server has said whether it has carried the change out."""
        self.is_pending = False


@contextmanager
def changing(name: str, interrupted: int = INTERRUPTED) -> Iterator[Change]:
    """Yield a change.  If the block fails or is interrupted while that is pending, say that it may still take effect.

    The block raises ClickException for a failure.  `interrupted` is the exit code after Ctrl-C.
    """
    change = Change(name)
    try:
        yield change
    except click.ClickException as error:
        if change.is_pending and not isinstance(error, OutcomeUnknown):
            raise OutcomeUnknown(error.message, name) from None
        raise
    except KeyboardInterrupt:
        if not change.is_pending:
            raise
        say_after_interrupt(unknown_outcome(name))
        sys.exit(interrupted)


def say_after_interrupt(what_goes_on: str) -> None:
    """Say what Ctrl-C has not ended."""
    click.echo(f"Interrupted; {what_goes_on}", err=True)


# Rule 2: a message is printed before it is acknowledged or committed.


class OutputFailed(click.ClickException):
    """The standard output takes no more.  This is no OSError, so that nobody takes it for a failure of the server."""

    def __init__(self, cause: OSError) -> None:
        super().__init__(f"cannot write the output: {cause.strerror or cause}")
        self.is_closed = isinstance(cause, BrokenPipeError)

    def show(self, file: object = None) -> None:
        """Print the error, unless the reader has only stopped reading, as `head` does."""
        if not self.is_closed:
            super().show()


def standard_input() -> BinaryIO:
    """Return the standard input.  Raises ClickException if it is closed, since that is not an empty value."""
    if sys.stdin is None:  # the command was started with `<&-`
        raise click.ClickException("the input cannot be read: it is closed")
    return sys.stdin.buffer


def write_output(data: bytes) -> None:
    """Write all of `data` to the standard output, and flush it.  Raises OutputFailed."""
    if sys.__stdout__ is None:  # the command was started with `>&-`
        raise OutputFailed(OSError(errno.EBADF, os.strerror(errno.EBADF)))
    try:
        rest = data
        while rest:  # without a buffer, as under `python -u`, a write may take only a part
            rest = rest[sys.stdout.buffer.write(rest) :]
        sys.stdout.buffer.flush()
    except OSError as error:
        # At its exit, Python would flush again, print a second error, and change the exit code.
        with suppress(OSError), open(os.devnull, "wb") as nowhere:
            os.dup2(nowhere.fileno(), sys.stdout.fileno())
        raise OutputFailed(error) from None


# Rules 3 and 4: a result says what it lacks.


def say_missing(what: str, reason: str) -> None:
    """Say which part a result lacks, and why."""
    click.echo(f"Missing: {what}, because {reason}", err=True)


def or_unknown(value: object) -> object:
    """Return a value for a table, or the sign for unknown if it is None."""
    return UNKNOWN if value is None else value


# Rule 5: no wait for a failing server is silent.


def say_waiting(reason: str) -> None:
    """Say why the command waits."""
    click.echo(f"Waiting: {reason}", err=True)


def say_failure(text: str) -> None:
    """Report a failure at once, while the command goes on."""
    click.echo(f"Error: {text}", err=True)


@contextmanager
def waiting_for(server: str) -> Iterator[None]:
    """Say once that `server` has not answered, if the block takes more than a few seconds."""
    timer = threading.Timer(EXPLAIN_S, say_waiting, [f"{server} has not answered yet"])
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
