"""The result of a command that is still on its way: a future that needs no event loop."""

import logging
from collections.abc import Callable, Generator, Sequence
from functools import partial
from typing import Any

from minirabbit.errors import InternalError

logger = logging.getLogger("minirabbit")


class Answer:
    """A value that comes later.  An exception as the value means that the command was refused."""

    __slots__ = ("_callbacks", "done", "value")

    def __init__(self) -> None:
        self.done = False
        self.value: Any = None
        self._callbacks: list[Callable[[], None]] = []

    @classmethod
    def of(cls, value: Any) -> Answer:
        """Return an answer that is done already."""
        answer = cls()
        answer.finish(value)
        return answer

    def finish(self, value: Any = None) -> None:
        """Set the value, and call those who wait for it."""
        self.done = True
        self.value = value
        callbacks = self._callbacks
        self._callbacks = []
        for callback in callbacks:
            callback()

    def then(self, callback: Callable[[], None]) -> None:
        """Call `callback` when the value is there, which may be at once."""
        if self.done:
            callback()
        else:
            self._callbacks.append(callback)

    def result(self) -> Any:
        """Return the value, or raise it if it is an exception."""
        if isinstance(self.value, Exception):
            raise self.value
        return self.value


Steps = Generator[Answer, Any, Any]
"""Work that waits for the cluster.  It yields each answer that it needs, and goes on when that is done."""


def all_of(answers: Sequence[Answer]) -> Answer:
    """Return an answer that is done when all of these are.  Its value says whether each of their values is True."""
    whole = Answer()
    missing = len(answers) + 1  # the extra one is counted below, so an empty list is done too

    def count() -> None:
        """Count one answer, and finish the whole after the last."""
        nonlocal missing
        missing -= 1
        if not missing:
            whole.finish(all(answer.value is True for answer in answers))

    for answer in answers:
        answer.then(count)
    count()
    return whole


def run_to_end(steps: Steps) -> Answer:
    """Run steps that go on even if their client leaves, and return the answer for their result.

    Each `yield` gives the value of its answer.  An error is such a value too, and is not raised.
    """
    result = Answer()

    def go_on(answer: Answer) -> None:
        """Run the steps until they wait for an answer that is not there."""
        try:
            while answer.done:
                answer = steps.send(answer.value)
        except StopIteration as end:
            result.finish(end.value)
        except Exception:  # a bug in the server ends only this work
            logger.exception("Work for a client failed")
            result.finish(InternalError())
        else:
            answer.then(partial(go_on, answer))

    go_on(Answer.of(None))  # sending None starts the generator
    return result
