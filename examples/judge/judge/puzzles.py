"""The puzzles.  An answer is only compared, and never run."""

import random
from collections.abc import Callable
from typing import NamedTuple


class Puzzle(NamedTuple):
    """`check` returns whether an answer is right.  If it raises an error, the fault is the judge's and not the user's."""

    question: str
    check: Callable[[str], bool]


def unreliable(failures: float, right: str) -> Callable[[str], bool]:
    """Return a check that fails in a share of its calls, as one that needs another service does."""

    def check(answer: str) -> bool:
        if random.random() < failures:
            raise ConnectionError("the service with the solutions does not answer")
        return answer == right

    return check


PUZZLES = {
    "prime": Puzzle("What is the 25th prime?", lambda answer: answer == "97"),
    "anagram": Puzzle("Which word has the letters of 'listen', and means quiet?", lambda answer: answer == "silent"),
    "flaky": Puzzle("What is 6 times 7?  Its check fails half of the time.", unreliable(0.5, "42")),
    "broken": Puzzle("What is 1 plus 1?  Its check always fails.", unreliable(1.0, "2")),
}
