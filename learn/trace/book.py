"""Finds the functions that the book's chapters quote or link to."""

import re
from pathlib import Path
from typing import NamedTuple

HEADING_MARK = re.compile(r"\A# |\n##+ ")
MENTION = re.compile(r'(?:quote: |\(\.\./)(\S+\.py)\S* "?([\w.]+)')
"""A file and a function, in one of the marks that learn/pages.py explains."""


class BookSection(NamedTuple):
    """Where the book explains a function."""

    page: str  # such as "7-kafka.md"
    heading: str


def _read_chapters() -> dict[tuple[str, str], BookSection]:
    """Return the first section that mentions each function, by its file and its name."""
    sections: dict[tuple[str, str], BookSection] = {}
    for chapter in sorted(Path(__file__).parents[1].glob("[1-9]-*.md")):
        for section in HEADING_MARK.split(chapter.read_text(encoding="utf-8")):
            heading = section.partition("\n")[0]
            for file, name in MENTION.findall(section):
                sections.setdefault((file, name), BookSection(chapter.name, heading))
    return sections


EXPLAINED = _read_chapters()
