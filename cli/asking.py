"""What the commands that ask a server over HTTP share: their words for a lost answer or a refused file, and live views."""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPException, IncompleteRead, RemoteDisconnected
from typing import Any

import click

from cli.addresses import failure_of, no_answer
from cli.reporting import Change, say_after_interrupt, say_failure
from tooling.terminal import live, printable

ABORTED = 1
"""The exit code of these commands after Ctrl-C, which is also click's."""
LIVE_ANSWER_S = 2.0
"""How long a live view waits for a server.  Then it shows the failure in place of the old values."""


def unanswered(request: Change, error: Exception, server: str, nobody_there: str) -> click.ClickException:
    """Return the error for a request that has got no valid answer.  It stays pending only if `server` may have it.

    nobody_there   the words for a port that is closed, or that belongs to another kind of server
    """
    cause = error.__context__
    is_cut_short = isinstance(cause, RemoteDisconnected | IncompleteRead)
    is_other_protocol = isinstance(cause, HTTPException | ValueError) and not is_cut_short
    if is_other_protocol:
        request.answered()
    if request.is_pending:
        return click.ClickException(f"{server} has not answered ({failure_of(error)})")
    return no_answer(nobody_there)


@contextmanager
def after_change(done: Callable[[], str]) -> Iterator[None]:
    """If the block fails or is interrupted, say what is done all the same.  `done` returns those words, or ""."""
    try:
        yield
    except click.ClickException as error:
        if not done():
            raise
        raise click.ClickException(f"{done()}, but then {error.message}") from None
    except KeyboardInterrupt:
        if not done():
            raise
        say_after_interrupt(f"{done()}, and that stays in effect")
        sys.exit(ABORTED)


def warn_of_refused_file(status: dict[str, Any]) -> None:
    """Say so if a server's status shows an older configuration, because the server has refused its file."""
    if reason := status.get("reload_error"):
        lines = map(printable, reason.splitlines())
        click.echo(
            "\n".join(["warning: the last reload has failed, so the old configuration is in use:", *lines]), err=True
        )


def follow(text: Callable[[], str], every_s: float, as_json: bool) -> None:
    """Show what `text` returns again and again, until Ctrl-C.  A failure takes the place of the view while it lasts."""
    is_for_script = as_json and not sys.stdout.isatty()  # a script expects nothing but JSON on the standard output
    is_failing = False
    with suppress(KeyboardInterrupt), live() as update:
        while True:
            try:
                update(text())
                is_failing = False
            except click.UsageError:
                raise
            except click.ClickException as error:
                if not is_for_script:
                    update(error.message)
                elif not is_failing:
                    say_failure(error.message)
                is_failing = True
            time.sleep(every_s)
