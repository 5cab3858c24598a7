"""The keys and values that the checker makes up, such as key-17-fig.  The number makes each unique, and the word is drawn."""

import re
from itertools import count
from random import Random

WORDS = ("ant", "bee", "cod", "elk", "elm", "fig", "fox", "gnu", "hen", "ivy", "jay", "oak", "owl", "pea", "rye", "yak")
NAME = re.compile(rf"(?P<name>[a-z]+-\d+-(?:{'|'.join(WORDS)}))(?:-(?P<partition>\d))?")
"""Finds a name in any text.  The name of a Kafka partition is that of its topic and its index, such as topic-3-owl-0."""


class Names:
    def __init__(self, random: Random) -> None:
        self._random = random
        self._numbers = count(1)

    def draw(self, prefix: str) -> str:
        """Return a new name, which is no part of any other."""
        return f"{prefix}-{next(self._numbers)}-{self._random.choice(WORDS)}"
