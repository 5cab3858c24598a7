"""`mini ratelimit watch`: a live table of the busiest keys of a service."""

import json
from contextlib import suppress
from typing import Any

import click

from cli.addresses import json_option
from cli.asking import follow
from cli.ratelimit.service import call_service, url_option
from tooling.plurals import count_of
from tooling.terminal import table

CLEAR = "\x1b[H\x1b[2J"
BAR = 16


@click.command()
@url_option
@click.option("--top", type=click.IntRange(1, 200), default=20, show_default=True, help="How many keys.")
@click.option(
    "--every", type=click.FloatRange(min=0.1), default=1.0, show_default=True, help="Seconds between updates."
)
@click.option("--once", is_flag=True, help="Print the table once.")
@json_option
def watch(url: str, top: int, every: float, once: bool, as_json: bool) -> None:
    """Show the keys with the most requests, until Ctrl-C."""

    def text(is_live: bool = True) -> str:
        _, answer = call_service(url, f"/busiest?top={top}", is_live=is_live)
        busiest = answer["busiest"]
        if as_json:
            return json.dumps(busiest)
        _, rules = call_service(url, "/rules", is_live=is_live)
        return "\n".join(picture(busiest, rules))

    if once:
        click.echo(text(is_live=False))
        return
    with suppress(KeyboardInterrupt):
        call_service(url, "/rules")  # a wrong address ends the command, but a later failure does not
        click.echo(CLEAR, nl=False)  # click leaves it out in a pipe
        follow(text, every, as_json)


def picture(busiest: list[dict[str, Any]], rules: dict[str, Any]) -> list[str]:
    """Return the lines of the table, with a warning if the rules file has a mistake."""
    lines = [f"{rules['file']}: {count_of(len(rules['rules']), 'rules')}"]
    if rules["trouble"]:
        lines += ["", "The file has changed and is invalid; its last valid rules are in use:", rules["trouble"]]
    lines.append("")
    if not busiest:
        return [*lines, "There were no requests in the last seconds."]
    most = max(row["passed_per_s"] + row["denied_per_s"] for row in busiest)
    rows = []
    for row in busiest:
        passed = row["passed_per_s"]
        denied = row["denied_per_s"]
        bar = "█" * round(BAR * passed / most) + "░" * round(BAR * denied / most)
        rows.append((row["key"][:48], row["rule"][:32], f"{passed:.1f}", f"{denied:.1f}", bar))
    return lines + table(("key", "rule", "passed/s", "denied/s", ""), rows).splitlines()
