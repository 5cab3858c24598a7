"""`mini traffic` and `mini experiment`: the dashboard's traffic and experiments, for a terminal (lab/traffic)."""

import json
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from textwrap import fill
from typing import Any

import click

from cli.addresses import json_option
from cli.fault_commands import WHICH_TO_TAKE, right_command
from cli.up import ask_lab, data_option
from cli.words import Group
from tooling import terminal
from tooling.terminal import mini

EPILOG = """
\b
Example:
  mini traffic start
  mini kill kafka-2
  mini traffic check
      # what has failed, and what is lost or duplicated
  mini traffic remove
  mini experiment kafka-acks
      # the same fault with acks=1 and acks=all
"""
EXIT_CODES = {"lost": 1, "unreadable": 3, "unexamined": 3}
POLL_S = 0.2
EARLIER_RUN = "An earlier run cannot be checked: the list of its acknowledged orders ended with its lab."
COLUMNS = ("acknowledged", "failed", "doubled", "lost")


@click.group(cls=Group, epilog=EPILOG)
def traffic() -> None:
    """Send steady traffic to all servers of a running lab, and check that nothing was lost."""


def status_after(data: Path, verb: str, **details: Any) -> dict[str, Any]:
    """Ask the lab's traffic to do `verb`, and return its status.  Raises ClickException."""
    answer = ask_lab(data, "traffic", verb, **details)
    if not answer["ok"]:
        raise click.ClickException(terminal.printable(answer["text"]))
    status: dict[str, Any] = answer["traffic"]
    return status


def add_verb(verb: str, doc: str) -> None:
    """Add the command that asks the lab's traffic to do `verb`."""

    @traffic.command(verb, help=doc)
    @data_option
    @json_option
    def command(data: Path, as_json: bool) -> None:
        status = status_after(data, verb)
        click.echo(json.dumps(status, indent=2) if as_json else "\n".join(lines_of(verb, status)))
        if verb == "check":
            sys.exit(exit_code_of(status))


def exit_code_of(status: dict[str, Any]) -> int:
    """Return the exit code of a check.  It is 0 only if orders were examined, and if no store has left a doubt."""
    checks = [server["check"] for server in status["servers"].values()]
    verdicts = {check["verdict"] if check else "unexamined" for check in checks}
    for verdict, code in EXIT_CODES.items():
        if verdict in verdicts:
            return code
    return 0 if "ok" in verdicts else EXIT_CODES["unexamined"]


def lines_of(verb: str, status: dict[str, Any]) -> list[str]:
    """Return what a command prints after it has done `verb`."""
    servers = status["servers"]
    rounds = _lines_of_rounds(status)
    if verb == "remove":
        return ["The traffic and its data are removed."]
    if not servers and not status["running"]:
        if rounds:
            past = "No steady traffic has run."
        elif status.get("earlier_run"):
            past = f"No traffic has run since the lab was started.  {EARLIER_RUN}"
        else:
            past = "No traffic has run yet."
        return [f"{past}  `{mini()} traffic start` starts it.", *rounds]

    # The heading, and the settings that differ from their defaults.
    heading = f"The traffic {'runs' if status['running'] else 'is stopped'}.  Its data has the name {status['name']}."
    changed = []
    for setting in status.get("knobs", ()):
        if setting["position"] != setting["default"]:
            reach = f"  It changes all of {setting['server']}." if setting["whole_server"] else ""
            changed.append(f"The setting {setting['name']} is {setting['position']}.{reach}")
    if verb == "start":
        return [heading, *changed]

    # The figures of each server, and the notes below them.
    rows = [
        (server, *(_cell(each, column) for column in COLUMNS), f"{each['longest_outage_s']:.1f} s")
        for server, each in servers.items()
    ]
    notes = changed + [f"{server} fails now: {each['error']}" for server, each in servers.items() if each["error"]]
    if verb == "check":
        for server, each in servers.items():
            verdict = each["check"]["text"] if each["check"] else "A fault came during the check.  Check again."
            notes.append(f"{server}: {verdict}")
        if status.get("earlier_run"):
            notes.append(EARLIER_RUN)
    table = terminal.table(("server", "acknowledged", "failed", "duplicated", "lost", "longest outage"), rows)
    return [heading, table, *map(terminal.printable, notes), *rounds]


def _cell(figures: dict[str, Any], column: str) -> object:
    """Return one figure of a server.  Only a check can tell that no order is lost or duplicated, so 0 is "?" without one."""
    check = figures["check"]
    is_read_back = check and check["verdict"] != "unexamined" and not check["unreadable"]
    if column in ("doubled", "lost") and figures[column] == 0 and not is_read_back:
        return "?"
    return figures[column]


def _lines_of_rounds(status: dict[str, Any]) -> list[str]:
    """Return the verdict of each round.  Its orders are no part of the steady traffic."""
    return [
        terminal.printable(f"Experiment {experiment['name']}, {experiment['knob']} = {value}: {outcome['text']}")
        for experiment in status.get("loops", ())
        for value, outcome in (*experiment["results"].items(), *experiment.get("unfinished", {}).items())
    ]


@traffic.command()
@click.option("--set", "settings", metavar="NAME=VALUE", multiple=True, help="Change a setting, such as acks=1.")
@data_option
@json_option
def start(settings: tuple[str, ...], data: Path, as_json: bool) -> None:
    """Send ten requests a second to each server.

    `mini traffic settings` lists the settings.  A change lasts until the traffic stops.
    """
    if wrong := [word for word in settings if "=" not in word]:
        raise click.BadParameter(f"{wrong[0]!r} is not NAME=VALUE, such as acks=1", param_hint="--set")
    status = status_after(data, "start", knobs=dict(word.split("=", 1) for word in settings) or None)
    click.echo(json.dumps(status, indent=2) if as_json else "\n".join(lines_of("start", status)))


@traffic.command("settings")
@data_option
@json_option
def list_settings(data: Path, as_json: bool) -> None:
    """List the settings that `start --set` can change."""
    settings = status_after(data, "status")["knobs"]
    rows = [
        (
            setting["name"],
            setting["server"],
            ", ".join(setting["positions"]),
            setting["position"],
            f"{setting['setting']}; it changes the whole server" if setting["whole_server"] else setting["setting"],
        )
        for setting in settings
    ]
    head = ("setting", "server", "values", "now", "stands for")
    click.echo(json.dumps(settings, indent=2) if as_json else terminal.table(head, rows))


@click.command(epilog=WHICH_TO_TAKE)
@click.argument("name", required=False)
@data_option
@json_option
def experiment(name: str | None, data: Path, as_json: bool) -> None:
    """Run an experiment: the same fault with two values of one setting.  Without a name, list the experiments.

    The exit code is 1 if a round has no result, or if the two results do not differ as the lesson says.
    """
    try:
        experiments = {each["name"]: each for each in status_after(data, "status")["loops"]}
    except click.ClickException as no_lab:
        experiments = experiments_without_a_lab(obstacle=no_lab.message)
        if name in experiments:
            raise
        if name is not None:
            raise click.ClickException(unknown_experiment(name, experiments)) from None
    if name is None:
        rows = [
            (each["name"], f"{each['knob']}: {' or '.join(each['positions'])}", each["fault"])
            for each in experiments.values()
        ]
        click.echo(
            json.dumps([*experiments.values()], indent=2)
            if as_json
            else terminal.table(("experiment", "setting", "fault"), rows)
        )
        return
    if name not in experiments:
        raise click.BadParameter(unknown_experiment(name, experiments), param_hint="NAME")
    chosen = experiments[name]
    click.echo("\n".join(fill(chosen[part], terminal.WIDTH) for part in ("question", "fault")), err=as_json)
    for value in chosen["positions"]:
        click.echo(f"\n{chosen['knob']} = {value}", err=as_json)
        status = play_round(data, name, value, as_json)
        chosen = next(each for each in status["loops"] if each["name"] == name)
    click.echo(json.dumps(chosen, indent=2) if as_json else "\n".join(lines_of_results(chosen)))
    sys.exit(0 if chosen["as_promised"] else 1)


def unknown_experiment(name: str, known: Iterable[str]) -> str:
    """Return the sentences that refuse the name of an experiment."""
    return f"no experiment is called {name!r}; there is {', '.join(known)}.{right_command(name, 'experiment')}"


def experiments_without_a_lab(obstacle: str) -> dict[str, dict[str, Any]]:
    """Return the experiments by name, as a lab describes them before their first round."""
    from lab.traffic.catalog import all_experiments
    from lab.traffic.status import experiment_status

    return {
        name: experiment_status(experiment, results={}, unfinished={}, obstacle=obstacle)
        for name, experiment in all_experiments().items()
    }


def play_round(data: Path, name: str, value: str, to_stderr: bool) -> dict[str, Any]:
    """Run a round, print its progress, and return the status at its end.  Ctrl-C cancels it.  Raises ClickException."""
    status = status_after(data, "round", loop=name, position=value)
    last_text = ""
    began = status["round"]["began"]
    try:
        while True:
            now = status["round"]
            is_our_round = now and now["began"] == began
            if not is_our_round or not now["running"]:
                break
            if now["text"] != last_text:
                last_text = now["text"]
                click.echo(f"  {terminal.printable(last_text)}", err=to_stderr)
            time.sleep(POLL_S)
            status = status_after(data, "status")
    except KeyboardInterrupt:
        click.echo("  Restoring all nodes.", err=True)
        ask_lab(data, "traffic", "cancel")
        raise

    if not is_our_round:
        raise click.ClickException("somebody else has removed the traffic, or has begun another round")
    if now["phase"] != "done":
        raise click.ClickException(terminal.printable(now["text"]))
    click.echo(f"  {terminal.printable(now['text'])}", err=to_stderr)
    return status


def lines_of_results(experiment: dict[str, Any]) -> list[str]:
    """Return both results of an experiment side by side, and its lesson."""
    rows = [(value, f"{result['acknowledged']:,}", result["text"]) for value, result in experiment["results"].items()]
    lesson = (
        experiment["lesson"] if experiment["as_promised"] else "The results do not differ as expected.  Run it again."
    )
    table = terminal.table((experiment["knob"], "acknowledged", "result"), rows)
    return ["", table, "", fill(lesson, terminal.WIDTH), f"More: {mini()} book {experiment['chapter']}"]


add_verb("stop", "Stop sending.  The counters and the data stay.")
add_verb("status", "Show what was acknowledged, and what has failed.")
add_verb(
    "check",
    "Read everything back, and count what was lost.\n\n"
    "The exit code is 1 if something is lost, and 3 if something cannot be read now or if nothing was examined.",
)
add_verb("remove", "Stop, and delete the traffic's data in all servers.")
