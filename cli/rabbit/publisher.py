"""How `mini rabbit publish` sends its messages, and finds out what became of each: confirmed, refused or unknown.

One task sends.  Another watches the confirms, so that a failure is reported although the input has not ended.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable

import click

from cli.rabbit.session import POLL_S, Session, is_refusal
from cli.reporting import EXPLAIN_S
from minirabbit.client.channel import PublishFailed

WINDOW = 1000
"""No more input is taken while more than this many messages are unconfirmed."""

Confirm = asyncio.Future[None]


class Publisher:
    """The messages of one command.  `send` publishes some bodies, and returns the futures of their confirms."""

    def __init__(self, session: Session, send: Callable[[list[bytes]], list[Confirm]]) -> None:
        self._session = session
        self._send = send
        self._unconfirmed: deque[Confirm] = deque()
        self._confirmed = 0
        self._refused = 0
        self._unknown = 0
        self._failure: BaseException | None = None  # the first one

    async def publish(self, batches: AsyncIterator[list[bytes]], counts_aloud: bool) -> None:
        """Publish all bodies, and wait for their confirms.  Raises the first failure.

        With `counts_aloud`, a command that fails also says what became of its messages.
        """
        sending = asyncio.create_task(self._send_all(batches))
        try:
            await self._watch(sending)
        except BaseException:
            sending.cancel()
            await self._session.finish(self._await_confirms(leaving=0))
            self._report(counts_aloud)
            raise

    async def _send_all(self, batches: AsyncIterator[list[bytes]]) -> None:
        """Send until the input ends, or a message has failed."""
        is_first = True
        async for bodies in batches:
            if is_first and bodies:
                # An error of the channel does not say which message it means.  So the first message goes alone, and a
                # wrong exchange is a plain refusal.
                first = bodies.pop(0)
                self._unconfirmed.extend(self._send([first]))
                await self._await_confirms(leaving=0)
                is_first = False
            self._unconfirmed.extend(self._send(bodies))
            await self._await_confirms(leaving=WINDOW)
            if self._failure:
                return
        await self._await_confirms(leaving=0)

    async def _watch(self, sending: asyncio.Task[None]) -> None:
        """Return when all messages are confirmed.  Raise the first failure, and explain a long wait for a confirm."""
        oldest = None
        waited_s = 0.0
        while True:
            await asyncio.wait([sending], timeout=POLL_S)
            self._count_answers()
            if sending.done():
                if failure := sending.exception() or self._failure:
                    raise failure
                return
            if failure := self._failure or self._session.channel.error:
                raise failure

            if self._unconfirmed and self._unconfirmed[0] is oldest:
                waited_s += POLL_S
            else:
                oldest = self._unconfirmed[0] if self._unconfirmed else None
                waited_s = 0.0
                self._session.note_answer()
            if waited_s >= EXPLAIN_S:
                self._session.explain_wait()

    async def _await_confirms(self, leaving: int) -> None:
        """Wait until at most `leaving` messages have no answer."""
        self._count_answers()
        while len(self._unconfirmed) > leaving:
            # Confirms usually come in order, so one wait for the last that is needed covers the others.
            last = self._unconfirmed[-leaving - 1]
            awaited = self._unconfirmed[0] if last.done() else last
            await asyncio.wait([awaited])  # unlike a plain `await`, this never cancels the confirm
            self._count_answers()

    def _count_answers(self) -> None:
        """Count the oldest messages, as far as they have an answer."""
        unconfirmed = self._unconfirmed
        while unconfirmed and unconfirmed[0].done():
            error = unconfirmed.popleft().exception()
            if error is None:
                self._confirmed += 1
            else:
                self._count_failure(error)

    def _count_failure(self, error: BaseException) -> None:
        if isinstance(error, PublishFailed):
            # A nack allows that the message is stored: in other queues, or by a node that has failed since.
            is_refused = error.is_returned
        else:
            # An error of the channel refuses one message, and leaves those before it without a confirm.
            is_only_message = not self._unconfirmed and not self._unknown
            is_refused = is_refusal(error) and is_only_message
        if is_refused:
            self._refused += 1
        else:
            self._unknown += 1
        self._failure = self._failure or error

    def _report(self, counts_aloud: bool) -> None:
        """Tell the session which messages may still be stored, and print the counts."""
        self._count_answers()
        unknown = self._unknown + len(self._unconfirmed)
        if unknown:
            self._session.change.sent("the publish" if unknown == 1 else f"the publish of {unknown:,} messages")
        has_nothing_to_say = self._session.interrupts.signal_number and not unknown and not self._refused
        if counts_aloud and not has_nothing_to_say:
            counts = f"{self._confirmed:,} confirmed, {self._refused:,} refused, {unknown:,} unknown"
            click.echo(f"Messages: {counts}.", err=True)
