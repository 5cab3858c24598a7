"""`mini traffic`: the buttons "Start traffic" and "Check" of the lab's page, for a terminal (lab/up/traffic)."""

import json
import sys
from pathlib import Path
from typing import Any

import click

from cli.addresses import json_option
from cli.up import asked, data_option
from cli.words import Group
from lab import terminal
from lab.up.overview import mini

EPILOG = """
\b
Example:
  mini traffic start
  mini kill kafka-2
  mini traffic check      # what has failed, and what is lost or doubled
  mini traffic remove
"""
EXIT_CODES = {"lost": 1, "unreadable": 3}
COLUMNS = ("acknowledged", "failed", "doubled", "lost")


@click.group(cls=Group, epilog=EPILOG)
def traffic() -> None:
    """Send steady traffic to all servers of a running lab, and check that nothing was lost."""


def add_verb(verb: str, doc: str) -> None:
    """Add the command that asks the lab's traffic to do `verb`."""

    @traffic.command(verb, help=doc)
    @data_option
    @json_option
    def command(data: Path, as_json: bool) -> None:
        answer = asked(data, "traffic", verb)
        if not answer["ok"]:
            raise click.ClickException(terminal.printable(answer["text"]))
        status = answer["traffic"]
        click.echo(json.dumps(status, indent=2) if as_json else "\n".join(lines_of(verb, status)))
        verdicts = [each["check"]["verdict"] for each in status["servers"].values() if each["check"]]
        if verb == "check":
            sys.exit(next((code for verdict, code in EXIT_CODES.items() if verdict in verdicts), 0))


def lines_of(verb: str, status: dict[str, Any]) -> list[str]:
    """Return what a command prints after it has done `verb`."""
    servers = status["servers"]
    if verb == "remove":
        return ["The traffic and its data are removed."]
    if not servers and not status["running"]:
        return [f"No traffic has run yet.  `{mini()} traffic start` starts it."]
    heading = f"The traffic {'runs' if status['running'] else 'is stopped'}.  Its data has the name {status['name']}."
    if verb == "start":
        return [heading]
    rows = [
        (server, *(each[column] for column in COLUMNS), f"{each['longest_outage_s']:.1f} s")
        for server, each in servers.items()
    ]
    notes = [f"{server} fails now: {each['error']}" for server, each in servers.items() if each["error"]]
    if verb == "check":
        notes += [f"{server}: {each['check']['text']}" for server, each in servers.items() if each["check"]]
    return [heading, terminal.table(("server", *COLUMNS, "longest outage"), rows), *map(terminal.printable, notes)]


add_verb("start", "Send ten requests a second to each server.")
add_verb("stop", "Stop sending.  The figures and the data stay.")
add_verb("status", "Show what was acknowledged, and what has failed.")
add_verb(
    "check",
    "Read everything back, and count what was lost.\n\n"
    "The exit code is 1 if something is lost, and 3 if something cannot be read now.",
)
add_verb("remove", "Stop, and delete the traffic's data in all servers.")
