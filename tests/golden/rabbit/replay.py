"""Tell the recorded stories to our broker, and show where its answers differ from RabbitMQ's.

    python -m tests.golden.rabbit.replay [theme ...] [--only WORDS]

RabbitMQ 3.10.8 answered, and ours follows 3.13.  `differences.tsv` has a row for each known difference: a pattern of
the answer, what ours answers instead, and why.  The rows change what was recorded, and then the answers must be equal.
"""

import argparse
import re
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.golden.rabbit.ours import OurWorld
from tests.golden.rabbit.play import STORIES, Story, World, play, read_stories

DIFFERENCES = Path(__file__).with_name("differences.tsv")


NEED_A_PROCESS = ("surviving",)
"""Themes in which the broker is stopped.  tests/minirabbit/test_golden.py tells them to a process of ours."""


class Row(NamedTuple):
    """A line of differences.tsv.  `request` and `recorded` are patterns; `ours` may refer to groups of `recorded`."""

    request: str
    recorded: str
    ours: str
    why: str

    def apply(self, request: str, answer: str) -> str:
        return re.sub(self.recorded, self.ours, answer) if re.search(self.request, request) else answer


class Unlike(NamedTuple):
    """A step that our broker answered in another way."""

    request: str
    expected: list[str]
    answered: list[str]

    def __str__(self) -> str:
        return "\n".join(
            [self.request, *(f"    - {text}" for text in self.expected), *(f"    + {text}" for text in self.answered)]
        )


def known_differences(path: Path = DIFFERENCES) -> list[Row]:
    lines = path.read_text().splitlines()
    return [Row(*line.split("\t")) for line in lines if line and not line.startswith("#")]


def expected(request: str, recorded: list[str], rows: list[Row]) -> list[str]:
    """Return the answers that our broker should give.  An answer that a row makes empty is dropped."""
    for row in rows:
        recorded = [row.apply(request, answer) for answer in recorded]
    return [answer for answer in recorded if answer]


def replay(story: Story, rows: list[Row]) -> Iterator[Unlike]:
    """All steps of a story that ours, in this process, answers otherwise."""
    return unlike(story, OurWorld(), rows)


def unlike(story: Story, world: World, rows: list[Row]) -> Iterator[Unlike]:
    """All steps of a story that are answered otherwise."""
    for line, answered in play(story, world):
        if answered != (wanted := expected(line.text, line.answers, rows)):
            yield Unlike(line.text, wanted, answered)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.golden.rabbit.replay", description=__doc__)
    parser.add_argument("themes", nargs="*")
    parser.add_argument("--only", default="", help="stories whose title contains this")
    arguments = parser.parse_args()
    rows = known_differences()
    for path in sorted(STORIES.glob("*.txt")):
        if path.stem in NEED_A_PROCESS or (arguments.themes and path.stem not in arguments.themes):
            continue
        for story in read_stories(path):
            if arguments.only not in story.title:
                continue
            try:
                found = [str(unlike) for unlike in replay(story, rows)]
            except Exception:
                found = [traceback.format_exc()]
            if found:
                print(f"\n== {path.stem}: {story.title}")
                print("\n".join(found))


if __name__ == "__main__":
    main()
