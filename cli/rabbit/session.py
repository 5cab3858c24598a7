"""One command's connection to a broker: what the command says while it waits, when it fails, and after Ctrl-C.

A session knows which change the broker has not answered.  If the command ends meanwhile, it says that this change may
still take effect.  cli/README.md has the rules.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress

import click

from cli.addresses import no_answer
from cli.interrupts import Interrupts
from cli.reporting import (
    EXPLAIN_S,
    INTERRUPTED,
    Change,
    OutcomeUnknown,
    say_after_interrupt,
    say_waiting,
    unknown_outcome,
)
from minirabbit.client import Address, Connection, ConnectionLost, connect
from minirabbit.client.channel import Channel, PublishFailed, QueueGone
from minirabbit.errors import AccessRefused, AmqpError, ConnectionForced, InternalError, NotFound

FAILURES = (AmqpError, ConnectionLost, PublishFailed, QueueGone, ValueError, OSError)
"""All that the client raises."""
POLL_S = 0.25
"""How often a command looks at what it waits for."""


def run_session[Result](url: str, work: Callable[[Session], Awaitable[Result]]) -> Result:
    """Connect, and return the result of `work`.  A failure or Ctrl-C ends the program with a line on stderr."""
    session = Session(url)
    change = session.change
    try:
        return asyncio.run(session.run(work))
    except (*FAILURES, click.ClickException, asyncio.CancelledError, KeyboardInterrupt) as error:
        signal_number = session.interrupts.signal_number
        if signal_number or isinstance(error, KeyboardInterrupt):
            if change.is_pending:
                say_after_interrupt(unknown_outcome(change.name))
            if signal_number and signal_number != signal.SIGINT:
                signal.raise_signal(signal_number)  # its default action is back, and ends the process
            sys.exit(INTERRUPTED)
        if change.is_pending and not isinstance(error, OutcomeUnknown):
            raise OutcomeUnknown(session.reason_of(error), change.name) from None
        if isinstance(error, click.ClickException):
            raise
        if session.connection is None and isinstance(error, OSError):
            raise no_answer(session.reason_of(error)) from None
        raise click.ClickException(session.reason_of(error)) from None


def is_refusal(error: BaseException) -> bool:
    """Return whether an error shows that a request was not carried out."""
    if isinstance(error, ConnectionForced | InternalError):
        return False  # these may come in the middle of the work
    return isinstance(error, AmqpError | ValueError)  # after a ValueError, the request has not even left


def is_node_down(error: BaseException) -> bool:
    """Return whether the broker says that it cannot reach the node of a classic queue.  Only the text tells."""
    return isinstance(error, NotFound) and "is down or inaccessible" in error.explanation


def tell_of_alarm(reason: str | None) -> None:
    """Print that the broker blocks publishers, or that it has stopped doing so."""
    click.echo(f"The broker holds back publishers: {reason}" if reason else "The broker goes on", err=True)


def address_of_url(url: str) -> str:
    """Return the host:port of a URL."""
    address = Address.parse(url)
    return f"{address.host}:{address.port}"


class Session:
    """A connection with one channel.  `change` is the latest change that the command has sent, such as "the purge"."""

    channel: Channel

    def __init__(self, url: str) -> None:
        self.url = url
        self.connection: Connection | None = None
        self.change = Change("the request")
        self.interrupts = Interrupts(grace_s=POLL_S)
        self._has_explained = False

    async def run[Result](self, work: Callable[[Session], Awaitable[Result]]) -> Result:
        """Connect, return the result of `work`, and close the connection."""
        with self.interrupts.cancelling_at(signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            try:
                self.connection = await self.answer_to(connect(self.url, name="mini rabbit"))
                self.connection.on_blocked = tell_of_alarm
                self.channel = await self.answer_to(self.connection.channel())
                return await work(self)
            finally:
                self.interrupts.protect_last_steps()
                if self.connection is not None:
                    await self.connection.close()

    def reason_of(self, error: BaseException) -> str:
        """Return the words for a failure."""
        if isinstance(error, TimeoutError):
            return f"{address_of_url(self.url)} did not answer in time"
        if not isinstance(error, OSError):
            return str(error)
        has_code = isinstance(error, ConnectionError) and error.errno
        cause = os.strerror(error.errno or 0) if has_code else error.strerror or error
        what = "cannot reach" if self.connection is None else "lost the connection to"
        return f"{what} {address_of_url(self.url)}: {cause}"

    # Requests

    async def answer_to[Result](self, request: Awaitable[Result]) -> Result:
        """Return the broker's answer.  If that takes a few seconds, say for what the command waits."""
        timer = asyncio.get_running_loop().call_later(EXPLAIN_S, self.explain_wait)
        try:
            answer = await request
        finally:
            timer.cancel()
        self.note_answer()
        return answer

    async def make_change[Result](self, name: str, request: Awaitable[Result], is_forwarded: bool = False) -> Result:
        """Return the answer to a request that changes something.  `name` is pending until its outcome is known.

        is_forwarded   the queue's node carries the request out, and may have done so before it went down
        """
        self.change.sent(name)
        try:
            answer = await self.answer_to(request)
        except FAILURES as error:
            is_lost_on_the_way = is_forwarded and is_node_down(error)
            if is_refusal(error) and not is_lost_on_the_way:
                self.change.answered()
            raise
        self.change.answered()
        return answer

    async def new_channel(self) -> Channel:
        """Open another channel.  A refusal closes the channel of its request."""
        return await self.answer_to(self.channel.connection.channel())

    async def check_queue(self, queue: str) -> None:
        """Raise NotFound if a queue is missing, or if its node is down.

        After a change, "the node is down" leaves the outcome open.  Before it, the same answer is a plain refusal.
        """
        other = await self.new_channel()
        with suppress(AccessRefused):  # the user may still have the right to make the change
            await self.answer_to(other.declare_queue(queue, passive=True))

    async def settle(self, queue: str) -> None:
        """Wait until the queue has got all acknowledgements and rejections.  Nothing else may follow on the channel.

        AMQP does not answer those methods.  But a queue takes a channel's methods in order, so any later answer of the
        queue covers them.
        """
        try:
            await self.channel.declare_queue(queue, passive=True)
        except (AccessRefused, NotFound) as error:  # an auto-delete queue, for one, has gone with its consumer
            if is_node_down(error):
                raise
        self.change.answered()

    # Waits

    def explain_wait(self) -> None:
        """Say for what the command waits, once for each silence of the broker."""
        is_held_back = self.connection is not None and self.connection.blocked  # `tell_of_alarm` has said so
        if not self._has_explained and not is_held_back:
            say_waiting(f"{address_of_url(self.url)} has not answered yet")
            self._has_explained = True

    def note_answer(self) -> None:
        """Note that the broker's silence is over."""
        self._has_explained = False

    async def finish(self, last_step: Awaitable[object]) -> None:
        """Give the last step of a failed or interrupted command a few seconds.  Its own failure adds nothing."""
        self.interrupts.protect_last_steps()
        with suppress(*FAILURES):
            async with asyncio.timeout(EXPLAIN_S):
                await last_step
