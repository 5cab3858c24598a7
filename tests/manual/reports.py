"""Regenerates the published reports.  `make reports` runs this, and docs/benchmarks/README.md says how.

    <!-- report: COMMAND -->
    the command that was run, what it has printed, and the version of mini
    <!-- end of report -->

Each report is written as soon as it is complete.  One that has this version and this command already is skipped,
so a run can be resumed.  To change a report's command, edit only the comment.
"""

import re
import shlex
import subprocess
import sys
import time
import tomllib
from pathlib import Path

import click

ROOT = Path(__file__).parents[2]
PAGES = [*sorted(ROOT.glob("docs/benchmarks/*.md")), ROOT / "ratelimit/idempotency/README.md"]
VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
STAMP = f"Measured with mini {VERSION}."
PROGRAMS = {"mini": [sys.executable, "-m", "mini_infra"], "python": [sys.executable]}

REPORT = re.compile(r"^<!-- report: (?P<command>[^\n]+) -->\n(?P<body>.*?)^<!-- end of report -->", re.M | re.S)
INCOMPLETE = re.compile(r"^- (FAULT|.* did not take part): .*", re.M)


class ReportError(Exception):
    """A command has failed, or its report is incomplete."""


def output_of(command: str) -> str:
    """Run a command, and return its report.  Its progress goes to the terminal."""
    program, *arguments = shlex.split(command)
    # At Ctrl-C, `subprocess.run` would kill a benchmark while that stops its servers.
    with subprocess.Popen([*PROGRAMS[program], *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        output, _ = process.communicate()
    if process.returncode != 0:
        raise ReportError(f"its exit code is {process.returncode}")
    if gap := INCOMPLETE.search(output):
        raise ReportError(gap[0].removeprefix("- "))
    if " |\n" not in output:
        raise ReportError("it has printed no table")
    return output


def title_of(command: str) -> str:
    """Return the first line of a report."""
    return f"`{command}` prints:"


def is_due(report: re.Match[str]) -> bool:
    """Return whether a report comes from another version, or from another command than its comment names."""
    return STAMP not in report["body"] or not report["body"].startswith(title_of(report["command"]))


def publish(page: Path, command: str, output: str) -> None:
    """Replace one report.  The page is read only now, because it may have been edited during the measurement."""
    text = page.read_text()
    (report,) = (each for each in REPORT.finditer(text) if each["command"] == command)
    before = text[: report.start("body")]
    after = text[report.end("body") :]
    page.write_text(f"{before}{title_of(command)}\n\n{output.strip()}\n\n{STAMP}\n{after}")


@click.command()
@click.argument("pages", nargs=-1, type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option("--again", is_flag=True, help="Also regenerate the reports that have this version already.")
def main(pages: tuple[Path, ...], again: bool) -> None:
    """Regenerate the reports of PAGES, or of all pages."""
    reports = [(page, report) for page in pages or PAGES for report in REPORT.finditer(page.read_text())]
    due = [(page, report["command"]) for page, report in reports if again or is_due(report)]
    click.echo(f"Reports to regenerate with mini {VERSION}: {len(due)} of {len(reports)}.")

    failures = []
    for number, (page, command) in enumerate(due, start=1):
        click.echo(f"[{number}/{len(due)}] {command}")
        began = time.monotonic()
        try:
            publish(page, command, output_of(command))
        except ReportError as error:
            click.echo(f"  failed: {error}")
            failures.append(f"  {command}: {error}")
        else:
            click.echo(f"  written to {page} after {time.monotonic() - began:.0f} s")
    if failures:
        raise click.ClickException("\n".join(["these reports are unchanged:", *failures]))


if __name__ == "__main__":
    main()
