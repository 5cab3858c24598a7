"""Full-text search in the book.  SQLite's FTS5 stems the words, ranks the sections and cuts the excerpts."""

import re
import sqlite3
from collections.abc import Mapping
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import Any

from lab.dashboard.contents import PARTS, pages_of, title_of
from lab.dashboard.reading import parse

WORDS_MAX = 10
MARK = "\x01"
ABBREVIATIONS = {
    "aof": "append-only file",
    "dlq": "dead-letter queue",
    "dlx": "dead-letter exchange",
    "eos": "exactly-once",
    "hwm": "high watermark",
    "isr": "in-sync replicas",
    "leo": "log end offset",
    "lso": "last stable offset",
    "ttfb": "time to the first byte",
}
"""The book mostly writes these terms out, so a search for the abbreviation finds both forms."""
CREATE = (
    "CREATE VIRTUAL TABLE book USING fts5(weight UNINDEXED, link UNINDEXED, page, heading, text, bold, tokenize={})"
)
# A word counts more in a heading, and most in bold, where it is defined.  The best match has the lowest score.
SELECT = """SELECT link, page, heading, snippet(book, 4, :mark, :mark, '…', 28) FROM book(:words)
            ORDER BY weight * bm25(book, 0, 0, 1, 5, 1, 10) LIMIT 20"""


def search(query: str, files: Mapping[str, Path]) -> list[dict[str, Any]]:
    """Return the best sections that have all words of `query`.  Every second piece of an `excerpt` is a match."""
    words = re.findall(r"\w+", query)[:WORDS_MAX]
    if not words:
        return []
    # The last word may be unfinished.  If it is longer than its stem, as "replicatio" is, only whole words match it.
    *finished, last = words
    terms = [*map(_term_for, finished), _term_for(last, is_prefix=True)]
    expression = " AND ".join(terms)
    return _find(expression, files, "porter") or _find(expression, files, "unicode61")


def _term_for(word: str, is_prefix: bool = False) -> str:
    """Return a word in the query language of FTS5.  A known abbreviation counts as a finished word."""
    if meaning := ABBREVIATIONS.get(word.lower()):
        return f'("{word}" OR "{meaning}")'
    return f'"{word}"*' if is_prefix else f'"{word}"'


def _find(words: str, files: Mapping[str, Path], tokenizer: str) -> list[dict[str, Any]]:
    with closing(sqlite3.connect(":memory:")) as index:  # the book is small enough to be indexed for each query
        index.execute(CREATE.format(tokenizer))
        for part in PARTS:
            weight = 1.3 if part == "Chapters" else 1
            rows = ((weight, *section) for name in pages_of(part, files) for section in _sections(name, files[name]))
            index.executemany("INSERT INTO book VALUES (?, ?, ?, ?, ?, ?)", rows)
        found = index.execute(SELECT, {"words": words, "mark": MARK})
        return [
            {"link": link, "page": page, "heading": heading, "excerpt": excerpt.split(MARK)}
            for link, page, heading, excerpt in found
        ]


@cache
def _sections(name: str, path: Path) -> list[tuple[str, ...]]:
    """Return the link, page title, heading, text and bold terms of each section, or of each word of the glossary."""
    # An excerpt must not give a folded answer away.
    text = re.sub(r"<details>.*?</details>", "", path.read_text(encoding="utf-8"), flags=re.S)
    sections: list[tuple[str, str, list[str], list[str]]] = []
    pieces = list[str]()
    bold = list[str]()
    title = title_of(path)
    tokens = [each for block in parse(name, text) for each in block.children or [block]]
    for token, following in zip(tokens, tokens[1:] + tokens[-1:], strict=True):
        if "id" in token.attrs:
            sections.append((f"{name}#{token.attrs['id']}", token.meta["title"], pieces := [], bold := []))
        elif token.type == "strong_open":
            if not following.content.endswith("?"):  # an interview question is bold too, but defines nothing
                bold.append(following.content)
        elif token.type in ("text", "code_inline"):
            pieces.append(token.content)
        elif token.type == "fence" and not name.startswith("learn/"):  # the manual's examples, but no quoted source
            pieces.append(f" {token.content}")
        elif token.block or token.type == "softbreak":
            pieces.append(" ")
    return [
        (link, title, heading, "".join(pieces).removeprefix(heading), " ".join(bold))
        for link, heading, pieces, bold in sections
    ]
