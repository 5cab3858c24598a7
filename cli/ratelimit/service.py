"""The command line's client of the limiter service, and `mini ratelimit status`."""

import json
from collections.abc import Callable
from contextlib import nullcontext
from http import HTTPStatus
from typing import Any

import click

from cli.addresses import address_option, failure_of, json_option
from cli.asking import ABORTED, LIVE_ANSWER_S, unanswered, warn_of_refused_file
from cli.reporting import Change, changing, waiting_for
from cli.status import TIMEOUT_S, limit_option, more, report
from tooling.status import json_api, ratelimit
from tooling.terminal import table

DEFAULT_URL = "http://127.0.0.1:8429"
ANSWER_S = 5.0


def url_option[Command: Callable[..., Any]](f: Command) -> Command:
    """Add the options `--address` and `--url` to a command."""
    attributes: dict[str, Any] = {"default": DEFAULT_URL, "help": "Where the service is."}
    return address_option("ratelimit", "--url", scheme="http://", unless="rules", **attributes)(f)


def call_service(url: str, path: str, body: Any = None, is_live: bool = False) -> tuple[int, dict[str, Any]]:
    """Send a GET, or a POST if there is a body, and return status and JSON.  Raises click.ClickException.

    A POST is a change, since the limiter counts it.  A view that `is_live` waits only briefly, and says nothing of that.
    """
    server = f"the limiter at {url}"
    method = "GET" if body is None else "POST"
    timeout_s = LIVE_ANSWER_S if is_live else ANSWER_S
    outcome = changing("the check", ABORTED) if method == "POST" else nullcontext(Change("the read"))
    with outcome as request, nullcontext() if is_live else waiting_for(server):
        try:
            try:
                return 200, json_api.ask(url, path, timeout_s, method, body, on_connected=request.sent)
            except json_api.Refused as refusal:
                if refusal.status != HTTPStatus.INTERNAL_SERVER_ERROR:
                    request.answered()
                return refusal.status, json.loads(str(refusal))
        except (ConnectionError, ValueError) as error:
            nobody_there = f"no limiter answers at {url}: {failure_of(error)}"
            if method == "POST":
                nobody_there += "; the request was neither allowed nor denied"
            raise unanswered(request, error, server, nobody_there) from None


@click.command()
@url_option
@limit_option(15)
@json_option
def status(url: str, limit: int, as_json: bool) -> None:
    """Show what each policy of a service has allowed and denied, and whether its store answers."""

    def paragraphs(found: dict[str, Any]) -> list[str]:
        warn_of_refused_file(found)
        head = ("name", "limit", "algorithm", "allowed", "denied")
        store = found["store"]
        rows = [[policy[key] for key in head] for policy in found["policies"]]
        return [
            table(("policy", *head[1:]), rows) + more(len(rows), found["totals"]["policies"], "policies"),
            f"Requests: {found['allowed']} allowed, {found['denied']} denied, "
            f"{store['decided_without']} decided without the store.\n"
            f"The store ({store['kind']}) {'answered' if store['answers'] else 'did not answer'} when it was last asked.",
        ]

    report(lambda: ratelimit.read([url], TIMEOUT_S, limit), paragraphs, as_json, f"the limiter at {url}")
