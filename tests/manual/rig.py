"""The pages of the manual: their prose, their links, and the Python names that they offer."""

import re
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGES = [
    *sorted(path for path in ROOT.glob("*/README.md") if path.parent.name != "data"),
    *sorted(
        path
        for top in ("lab", "lb", "minikafka", "minirabbit", "ratelimit")
        for path in ROOT.glob(f"{top}/*/README.md")
    ),
    *sorted(path for path in ROOT.glob("learn/*.md") if path.name != "README.md"),
    ROOT / "learn/exercises/README.md",
    *sorted(ROOT.glob("learn/builds/*.md")),
    ROOT / "learn/nano/README.md",
    ROOT / "tests/contracts/README.md",
    *(ROOT / name for name in ("README.md", "CONTRIBUTING.md", "CHANGELOG.md", "GLOSSARY.md")),
    *sorted(ROOT.glob("docs/**/*.md")),
]
FENCE = re.compile(
    r"^(?:<!-- (?P<mark>[^>]+) -->\n)?(?P<indent> *)```(?P<language>\w*)\n(?P<body>.*?)^ *```$", re.M | re.S
)
LINK = re.compile(r"\[(?P<text>(?:\\.|[^]\\])+)\]\((?P<target>[^)\s]+)(?P<title> \"[^\"]*\")?\)")
TABLE = (ROOT / "docs/surface.md").read_text().partition("\n## Python names\n")[2]
ROWS = [line.split("|") for line in TABLE.splitlines() if line.startswith("|")][2:]
OFFERED = {module.strip(" `"): re.findall(r"`(\w+)`", names) for _, module, names, *_ in ROWS}


def name_of(path: Path) -> str:
    return path.relative_to(ROOT).as_posix()


def prose(path: Path) -> str:
    """The page without its code blocks."""
    return FENCE.sub("", path.read_text())


@cache
def anchors(path: Path) -> set[str]:
    """The fragments of a page's headings, as GitHub makes them."""
    found = set()
    for heading in re.findall(r"^#{1,6} (.*)$", prose(path), re.M):
        words = re.sub(r"[^\w\- ]", "", LINK.sub(r"\g<text>", heading).replace("`", "").lower()).replace(" ", "-")
        number = 0
        while (anchor := f"{words}-{number}" if number else words) in found:
            number += 1
        found.add(anchor)
    return found


def broken(page: Path, text: str, target: str) -> str | None:
    """Return why a link is broken, or None."""
    path, _, fragment = target.partition("#")
    file = (page.parent / path).resolve() if path else page
    if not file.exists():
        return f"{target}: no such file"
    if not file.is_relative_to(ROOT):
        return f"{target}: outside of this repository"
    if re.fullmatch(r"L\d+(-L\d+)?", fragment):  # tests/learn/test_pages.py checks these
        return None if page.parent.name == "learn" else f"{target}: only the pages in learn/ keep line numbers true"
    if fragment and fragment not in anchors(file):
        return f"{target}: no such heading"
    named = re.fullmatch(r"`(?:[A-Z]\w*\.)?(\w+)`", text)
    if named and file.suffix == ".py":
        defined = rf"^\s*(?:async def|def|class) {named[1]}\b|^{named[1]}\b.*="
        if not re.search(defined, file.read_text(), re.M):
            return f"{target}: defines no {named[1]}"
    return None
