"""The book's table of contents: which pages it lists, and in which order.  The search covers the same pages."""

from collections.abc import Mapping
from fnmatch import filter as matching
from pathlib import Path

FIRST_PAGE = "learn/README.md"
SERVERS = ("miniredis", "ratelimit", "lb", "kvstore", "minirabbit", "raft", "minikafka")
BUILDS = [f"learn/builds/{name}.md" for name in ("README", "redis", "kv", "kafka")]
PARTS = {
    "Chapters": [FIRST_PAGE, "learn/[1-9]-*.md", "learn/which-one.md"],
    "Practice": ["learn/nano/README.md", *BUILDS, "learn/questions.md", "examples/README.md"],
    "Reference": ["learn/map.md", "learn/asyncio.md", "GLOSSARY.md", *(f"{server}/README.md" for server in SERVERS)],
}


def pages_of(part: str, files: Mapping[str, Path]) -> list[str]:
    """Return the names of the `files` that belong to one of the PARTS, in their order."""
    return [name for pattern in PARTS[part] for name in sorted(matching(files, pattern))]


def title_of(page: Path) -> str:
    """Return the heading in the first line of a Markdown file, without the subtitle after a colon."""
    with page.open(encoding="utf-8") as lines:
        return lines.readline().strip("# \n").partition(": ")[0].replace("`", "")
