"""`mini chaos test` runs a chaos test of the user's own worker, as the fixture `mini_chaos` does."""

import os
import subprocess
import sys
import warnings
from collections.abc import Mapping
from contextlib import ExitStack, closing
from typing import Any

import click

from cli.words import Choice
from mini_infra import testing
from mini_infra.testing.chaos.chaos import EVENTUALLY_S, LONGEST_S, TIMEOUT_S, Chaos, Inconclusive, checked_seconds
from mini_infra.testing.chaos.faults import KINDS
from mini_infra.testing.chaos.worker import Worker

SERVERS: dict[str, tuple[Any, str]] = {
    # name: the class, the variable with its URL
    "redis": (testing.Redis, "REDIS_URL"),
    "kafka": (testing.Kafka, "KAFKA_BOOTSTRAP_SERVERS"),
    "kafka-cluster": (testing.KafkaCluster, "KAFKA_BOOTSTRAP_SERVERS"),
    "rabbit": (testing.Rabbit, "AMQP_URL"),
    "rabbit-cluster": (testing.RabbitCluster, "AMQP_URL"),
}

EPILOG = """
\b
Example:
  mini chaos test redis --worker ./worker --load ./send --check ./check
"""


@click.command(epilog=EPILOG)
@click.argument("servers", nargs=-1, type=Choice(list(SERVERS)), metavar="SERVER...")
@click.option("--worker", "workers", required=True, multiple=True, help="A program and its arguments; may be repeated.")
@click.option("--load", required=True, help="A shell command that sends the work.  It runs once, during the faults.")
@click.option("--check", required=True, help="A shell command that is repeated after the faults until it succeeds.")
@click.option(
    "--check-timeout", default=EVENTUALLY_S, show_default=True, help="The seconds until the check must succeed."
)
@click.option("--postgres", metavar="URL", help="Your PostgreSQL on the loopback, to aim kills at its commits.")
@click.option("--host", "hosts", multiple=True, help="Break only these hosts, such as worker, worker-2 or kafka-1.")
@click.option("--kind", "kinds", multiple=True, type=Choice(list(KINDS)), help="Inject only these kinds of faults.")
@click.option("--moment", "moments", multiple=True, help="Only kill at these moments, such as 'after redis pop'.")
@click.option("--longest", default=LONGEST_S, show_default=True, help="The seconds that a fault lasts at most.")
@click.option("--timeout", "timeout_s", default=TIMEOUT_S, show_default=True, help="The seconds to wait for a moment.")
@click.option("--seed", type=int, help="Decides the plan of the faults.  [default: random]")
def test(
    servers: list[str],
    workers: list[str],
    load: str,
    check: str,
    check_timeout: float,
    postgres: str | None,
    **plan: Any,
) -> None:
    """Run your own worker under faults, with kills just before and after its commits.

    A SERVER is redis, kafka, kafka-cluster, rabbit or rabbit-cluster, and starts empty.  The commands find it in REDIS_URL,
    KAFKA_BOOTSTRAP_SERVERS or AMQP_URL, and PostgreSQL in DATABASE_URL.

    The exit code is 1 if the check fails, and 3 if the load fails or the test has examined nothing.
    """
    classes = {SERVERS[name][1]: SERVERS[name][0] for name in servers}
    if len(classes) < len(servers) or not (servers or postgres):
        raise click.UsageError(f"Name at least one server, and one of each system at most: {', '.join(SERVERS)}.")
    with ExitStack() as stack, closing(Chaos()) as chaos, warnings.catch_warnings(record=True) as gaps:
        warnings.simplefilter("always", UserWarning)
        try:
            checked_seconds("--check-timeout", check_timeout)
            urls = {"DATABASE_URL": chaos.via(postgres)} if postgres else {}
            urls |= {variable: chaos.via(stack.enter_context(kind(link=True))) for variable, kind in classes.items()}
            for number, command in enumerate(workers, 1):  # with `exec`, SIGTERM reaches the program and not a shell
                chaos.start(f"worker-{number}".removesuffix("-1"), ["sh", "-c", f"exec env {command}"], env=urls)
            with chaos.faults(**{name: value for name, value in plan.items() if value != ()}):
                click.echo("The load and the faults are running ...")
                _run("the load", load, urls, None, Inconclusive)
            chaos.eventually(lambda: _run("the check", check, urls, check_timeout, AssertionError), check_timeout)
            verdict, exit_code = "The check has passed.", 0
        except AssertionError as error:
            verdict, exit_code = f"BROKEN: {error}", 1
        except (Inconclusive, OSError, testing.ServerError) as error:
            verdict, exit_code = f"INCONCLUSIVE: {error}", 3
        except ValueError as error:
            raise click.UsageError(str(error)) from None
        click.echo("\n".join([chaos.report(), *(str(gap.message) for gap in gaps), verdict]))
    sys.exit(exit_code)


def _run(name: str, command: str, urls: Mapping[str, str], timeout_s: float | None, failure: type[Exception]) -> bool:
    """Run a shell command, and return True.  If it fails, raise `failure` with its last output."""
    with closing(Worker(name, ["sh", "-c", command], {**os.environ, **urls}, ".")) as shell:
        shell.start()
        assert shell.process
        try:
            if not (code := shell.process.wait(timeout_s)):
                return True
            ending = f"exits with code {code}"
        except subprocess.TimeoutExpired:
            ending = "does not end"
        raise failure("\n  ".join([f"{name} {ending}", *shell.last_lines()]))
