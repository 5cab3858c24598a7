"""`mini chaos server NAME` runs a server chaos test with real processes.  The tests are in the folders of lab/faults."""

import math
import sys
from contextlib import suppress
from pathlib import Path
from textwrap import fill
from typing import Any

import click

from cli import chaos_worker
from cli.words import Choice, Group
from lab.faults import real
from lab.faults.examples.stage import UnknownPattern
from lab.faults.frame import report_lines
from lab.faults.hangup import HungUp
from lab.processes.child import ChildError
from lab.processes.peer import PeerMissing
from lab.terminal import WIDTH, table
from lab.up.report import outcome_of, run_and_report
from mini_former import keep_former_names

ALL_DRILLS = real.all_drills()
ENDINGS = {
    # verdict: the last line, the exit code
    "kept": ("all guarantees held", 0),
    "broken": ("BROKEN: see the violations above", 1),
    "inconclusive": ("INCONCLUSIVE: let the chaos test run for longer", 3),
}

EPILOG = """
\b
Examples:
  mini chaos server redis-kill9
      # twenty times kill -9 under load
  mini chaos server kafka-kill-leader
      # two minutes, three brokers, leaders and controllers killed and frozen
  mini chaos server kafka-rolling-restart --seconds 30
  mini chaos server rabbit-kill9 --rounds 5
  mini chaos server kv-kill-two
      # two of five nodes of the key-value store at once
  mini chaos server lb-kill-backend
      # kill -9 behind the load balancer, at 500 requests a second
  mini chaos explore redis --worker ./worker --send ./send --done ./done
      # your own worker, with one fault at a time at each step of a job
  mini chaos worker redis --worker ./worker --load ./send --check ./check
      # your own worker, with many faults under one load

\b
Manual:
  mini book docs/chaos.md
      # worker chaos tests
  mini book docs/traffic.md
      # server chaos tests
"""
SECTIONS = {
    "Worker chaos tests, which break your own process": ("explore", "worker"),
    "Server chaos tests, which break our servers": ("list", "server"),
}


class ChaosTests(Group):
    """A group that lists the two kinds of chaos tests apart."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for title, names in SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl([(name, self.commands[name].get_short_help_str(200)) for name in names])


@click.group(cls=ChaosTests, epilog=EPILOG)
def chaos() -> None:
    """Run chaos tests: kill real processes under load, and check the guarantees."""


chaos.add_command(chaos_worker.explore)
chaos.add_command(chaos_worker.worker)


@chaos.command("list")
def list_drills() -> None:
    """List the server chaos tests."""
    click.echo(
        table(("chaos test", "what happens: what must hold"), ((name, each.doc) for name, each in ALL_DRILLS.items()))
    )


@chaos.command("server")
@click.argument("drill", type=Choice(sorted(ALL_DRILLS)), metavar="NAME")
@click.option(
    "--rounds",
    type=click.IntRange(min=1),
    help="The number of faults (redis, rabbit, kv, lb, examples).  Each test has its own default.",
)
@click.option(
    "--seconds",
    type=click.FloatRange(min=1),
    help="How long to inject faults (kafka, a rabbit cluster).  [default: 120]",
)
@click.option(
    "--outage",
    type=click.FloatRange(min=0),
    help="The seconds that a partition may be unavailable (kafka).  [default: 5]",
)
@click.option("--without", metavar="PATTERN", help="Remove this pattern from an example, to see the test fail.")
@click.option("--seed", default=1, show_default=True, help="Decides the workload and the targets of faults.")
@click.option("--real", is_flag=True, help="Use the real server (redis, rabbit), to validate the checker.")
@click.option(
    "--report",
    "file",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write the timeline and the verdict to this file: one HTML page, or JSON if the name ends in .json.",
)
def run(drill: str, seed: int, file: Path | None = None, **options: Any) -> None:
    """Run one server chaos test, and report what was acknowledged, what was lost, and how long the outages were.

    The exit code is 1 if a guarantee was violated, and 3 if the test has examined nothing.
    """
    chosen = ALL_DRILLS[drill]
    given = {name: value for name, value in options.items() if value is not None and value is not False}
    for name, value in given.items():
        if name not in chosen.options:
            raise click.BadOptionUsage(name, f"--{name} means nothing to {drill}")
        if isinstance(value, float) and math.isnan(value):  # no time is longer than that, so any outage would pass
            raise click.BadOptionUsage(name, f"--{name} must be a number")
    try:
        report = run_and_report(chosen, file, seed=seed, note=click.echo, **given)
    except (ChildError, PeerMissing, UnknownPattern) as error:
        raise click.ClickException(str(error)) from None
    except HungUp as hung_up:
        with suppress(OSError):  # the terminal may be gone
            click.echo(hung_up, err=True)
        sys.exit(hung_up.exit_code)
    outcome = outcome_of(report)
    last_line, exit_code = ENDINGS[outcome["verdict"]]
    if not exit_code and (harm := next((each for each in outcome["headlines"] if each["count"]), None)):
        last_line += f" ({harm['count']:,} {harm['kind']}, which the guarantees allow)"
    headlines = [fill(f"{each['text']}.", WIDTH) for each in outcome["headlines"]]
    click.echo("\n".join(["", *headlines, *[""] * bool(headlines), *report_lines(report), last_line]))
    sys.exit(exit_code)


keep_former_names(globals())
