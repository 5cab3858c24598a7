"""What every server chaos test prints.

the guarantee ── the planted bug, if any ── the timeline ── the headline ── the figures
    ── the story of a failure, or what this test cannot show ── the verdict
"""

import re
from collections.abc import Collection
from textwrap import fill

from chaos import mechanisms
from chaos.frame import ChaosTest, Report
from chaos.losses import headlines_of
from chaos.planted import Bug
from chaos.violations import story_of
from tooling.plurals import count_of
from tooling.terminal import WIDTH, mini

TIME = re.compile(r" *[\d.]+ s +")
"""How a line of the timeline begins."""
UNBROKEN = re.compile(r"`[^`]{1,70}`|\d s\b|kill -9")
"""What stays on one line: a command, and a number with its unit."""
NO_BREAK = "\N{NO-BREAK SPACE}"


def wrapped(line: str, indent: int = 0) -> str:
    """Return a line as it fits a terminal.  A line of the timeline continues below its text, and not below its time."""
    if time := TIME.match(line):
        indent = time.end()
    line = UNBROKEN.sub(lambda found: found.group().replace(" ", NO_BREAK), line)
    filled = fill(line, WIDTH, subsequent_indent=" " * indent, break_long_words=False, break_on_hyphens=False)
    return filled.replace(NO_BREAK, " ")


def opening(chaos_test: ChaosTest) -> list[str]:
    """Return the lines that say what will happen, and what must hold."""
    happens, _, guarantee = chaos_test.doc.partition(": ")
    return [wrapped(f"Guarantee: {guarantee}."), wrapped(f"Test: {happens}."), ""]


def planted(bug: Bug) -> list[str]:
    """Return the lines that show a planted bug."""
    changed = [f"  {line}" for change in bug.changes for line in change.shown()]
    return [wrapped(f"Planted bug: {bug.mistake}"), *changed, ""]


def headlines(report: Report) -> list[str]:
    """Return the sentences that count what had to survive, or the reason why nothing was examined."""
    return [each["text"] for each in headlines_of(report.summary().guaranteed, bool(report.violations))]


def results(report: Report) -> list[str]:
    """Return the headlines, and the figures below them."""
    rows = report.summary().rows()
    width = max(map(len, rows)) + 2
    lines = [wrapped(f"{text}.") for text in headlines(report) or ["A guarantee was violated"]]
    lines += [wrapped(f"  {label:{width}}{value}", indent=2 + width) for label, value in rows.items()]
    return lines


def failure(report: Report) -> list[str]:
    """Return the story of the gravest violation, and the count of the others."""
    title, *moments = story_of(report.violations, report.faults_by_round)
    lines = [f"Violation: {title}", *moments]
    others = len(report.violations) - 1
    if others:
        lines.append(f"{count_of(others, 'more violations were')} found. `--report FILE` lists all.")
    return [wrapped(line) for line in lines]


def untested(blind_spot: str, server: str, is_short: bool) -> list[str]:
    """Return the last lines of a pass, which name the other commands that test `server`.

    The sentence `blind_spot` recommends the server's simulation.  It is left out if one of those lines does that.
    """
    lines = mechanisms.untested_by("chaos" if is_short else "", server)
    if blind_spot and not any(f" simulate {server} " in line for line in lines):
        lines.insert(0, blind_spot)
    lines = [wrapped(line, indent=4 if line.startswith(" ") else 0) for line in lines]
    return lines + mechanisms.hint_at_tests(server)


def untested_by_all(servers: Collection[str]) -> str:
    """Return the sentences with which a pass of the short tests of `servers` says what they leave out."""
    commands = {f"mini chaos {server}" for server in servers}
    rows = [row for rows in mechanisms.ROWS.values() for row in rows]
    others = sum(row.command not in commands for row in rows)
    return wrapped(
        f"Not tested here, or only in part: power failures, and {others} of {len(rows)} mechanisms. "
        f"`{mini()} book docs/server-chaos.md` has tests and a command for each."
    )
