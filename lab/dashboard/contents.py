"""The book's table of contents: which pages it lists, and in which order.  The search covers the same pages."""

import posixpath
from collections.abc import Mapping
from fnmatch import filter as matching
from pathlib import Path

FIRST_PAGE = "learn/README.md"
SERVERS = ("miniredis", "ratelimit", "lb", "kvstore", "minirabbit", "raft", "minikafka")
BUILDS = [f"learn/builds/{name}.md" for name in ("README", "lb", "redis", "kv", "raft", "kafka")]
APPLICATION = [
    "docs/guides/your-service.md",
    "docs/your-processes.md",
    "docs/guides/fixtures.md",
    "docs/testing.md",
    "docs/guides/any-project.md",
    "docs/run.md",
    "docs/compose.md",
    "docs/guides/lost-job.md",
    "docs/worker-chaos.md",
    "docs/guides/simulate.md",
    "docs/simulating.md",
    "docs/guides/rate-limit-fastapi.md",
    "docs/guides/real-servers.md",
]
"""The pages about a user's own application, each guide before its reference.  They come after those about our servers."""
PARTS = {
    "Chapters": [FIRST_PAGE, "learn/[1-9]-*.md", "learn/which-one.md"],
    "Practice": ["learn/nano/README.md", *BUILDS, "learn/questions.md", "examples/README.md", "examples/*/README.md"],
    "Background": ["learn/map.md", "learn/asyncio.md", "GLOSSARY.md"],
    "Guides": ["docs/guides/*.md"],
    "Reference": ["README.md", "docs/*.md", "docs/benchmarks/README.md", "CHANGELOG.md"],
    "Servers": [f"{server}/**README.md" for server in SERVERS],
    "Your application": APPLICATION,
}
INDEXES = {"docs/guides/*.md": "README.md", "docs/*.md": "README.md"}
"""For the pages that match a pattern, the page whose list of links gives their order."""


def pages_of(part: str, files: Mapping[str, Path]) -> list[str]:
    """Return the names of the `files` that belong to one of the PARTS, in their order."""
    pages = []
    for pattern in PARTS[part]:
        names = sorted(matching(files, pattern))
        if "**" not in pattern:  # one star stays within a folder
            names = [name for name in names if name.count("/") == pattern.count("/")]
        if pattern not in APPLICATION:  # those pages are listed only in their own part
            names = [name for name in names if name not in APPLICATION]
        index = INDEXES.get(pattern, "")
        pages += _in_order_of(index, files[index], names) if index in files else names
    return pages


def _in_order_of(index: str, file: Path, names: list[str]) -> list[str]:
    """Return the pages in the order of the index's last link to each, and then those that it lacks."""
    text = file.read_text(encoding="utf-8")
    folder = posixpath.dirname(index) or "."
    offsets = {name: text.rfind(f"]({posixpath.relpath(name, folder)})") for name in names}
    return sorted(names, key=lambda name: (offsets[name] < 0, offsets[name]))


def title_of(page: Path) -> str:
    """Return the heading in the first line of a Markdown file, without the subtitle after a colon."""
    with page.open(encoding="utf-8") as lines:
        return lines.readline().strip("# \n").partition(": ")[0].replace("`", "")
