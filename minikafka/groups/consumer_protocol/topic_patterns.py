"""The patterns that members subscribe to.  A pattern must match the whole name of a topic.

Any client may send one, so it must not be able to stall the broker.  Kafka uses RE2/J for that reason.  We match without
backtracking too (serving/regex/position_sets.py), and count the steps.
"""

import logging
import re
from collections.abc import Generator
from functools import lru_cache

from minikafka.groups.consumer_protocol.re2_dialect import translated
from minikafka.wire.errors import ErrorCode, KafkaError
from serving.regex.position_sets import NotUnderstood, parse

logger = logging.getLogger("minikafka.groups")

LENGTH_MAX = 4096
STEPS_MAX = 20_000
"""The steps that one name may take.  `orders-.*` takes about one for each character of the name."""


class TooManySteps(Exception):
    """A pattern has used up STEPS_MAX on one name."""


class TopicPattern:
    """A compiled pattern.  Raises re.error, ValueError or RecursionError."""

    def __init__(self, text: str) -> None:
        self.text = text
        self._steps = 0
        checked = re.compile(translated(text), re.ASCII)  # only to find syntax errors
        self._match_ends = parse(checked.pattern, self._count).step
        """Takes a name and the positions where a match may start.  Returns the positions where one ends."""

    def _count(self, steps: int) -> None:
        self._steps += steps
        if self._steps > STEPS_MAX:
            raise TooManySteps

    def select(self, names: list[str]) -> Generator[int, None, list[str]]:
        """Return the names that match, sorted.  Yield estimates of the work done, in the units of planning.py."""
        found = []
        given_up = 0
        yield 10 * len(self.text)  # for compiling it
        for name in names:
            self._steps = 0
            try:
                if len(name) in self._match_ends(name, {0}):
                    found.append(name)
            except TooManySteps, RecursionError:
                given_up += 1
            yield 2 * self._steps
        if given_up:
            logger.warning("The pattern %.100r takes too many steps, so %d topics are left out", self.text, given_up)
        return sorted(found)


@lru_cache(maxsize=100)
def topic_pattern(text: str) -> TopicPattern:
    """Compile a pattern.  Raises INVALID_REGULAR_EXPRESSION."""
    if len(text) > LENGTH_MAX:
        reason = f"it has more than {LENGTH_MAX} characters"
    else:
        try:
            return TopicPattern(text)
        except re.error as error:
            reason = error.msg  # without its position, which is in the translation
        except (ValueError, RecursionError) as error:
            reason = f"{error!s:.20} is not supported" if isinstance(error, NotUnderstood) else str(error)
    raise KafkaError(ErrorCode.INVALID_REGULAR_EXPRESSION, f"The pattern {text!r:.100} is not valid: {reason}.")
