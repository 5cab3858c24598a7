"""`mini chaos explore` and `mini chaos worker` break the user's own worker, as the fixture `mini_chaos` does."""

import os
import shlex
import subprocess
import sys
import warnings
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from typing import Any

import click

from cli.words import Choice
from mini_infra import testing
from mini_infra.testing.chaos.chaos import (
    EVENTUALLY_S,
    LONGEST_S,
    TIMEOUT_S,
    WAIT_S,
    Chaos,
    Inconclusive,
    checked_seconds,
)
from mini_infra.testing.chaos.exploring.trials import Guarantee
from mini_infra.testing.chaos.faults import KINDS
from mini_infra.testing.chaos.worker import Worker
from tooling.terminal import mini

SERVERS: dict[str, tuple[Any, str]] = {
    # name: the class, the variable with its URL
    "redis": (testing.Redis, "REDIS_URL"),
    "kafka": (testing.Kafka, "KAFKA_BOOTSTRAP_SERVERS"),
    "kafka-cluster": (testing.KafkaCluster, "KAFKA_BOOTSTRAP_SERVERS"),
    "rabbit": (testing.Rabbit, "AMQP_URL"),
    "rabbit-cluster": (testing.RabbitCluster, "AMQP_URL"),
}

COMMAND_S = 60.0  # for one run of --send or --done

with_servers = click.argument("servers", nargs=-1, type=Choice(list(SERVERS)), metavar="SERVER...")
with_workers = click.option(
    "--worker", "workers", required=True, multiple=True, help="A program and its arguments; may be repeated."
)
with_postgres = click.option(
    "--postgres", metavar="URL", help="Your PostgreSQL on the loopback, to aim at its commits."
)

EXPLORE_EPILOG = """
\b
Example:
  mini chaos explore redis --worker ./worker \\
      --send 'redis-cli -u $REDIS_URL RPUSH jobs $JOB_ID' \\
      --done 'redis-cli -u $REDIS_URL LRANGE done 0 -1'
"""


@click.command(epilog=EXPLORE_EPILOG)
@with_servers
@with_workers
@click.option("--send", required=True, help="A shell command that sends the job with the number $JOB_ID.")
@click.option("--done", required=True, help="A shell command that prints a job's number once for each of its effects.")
@click.option(
    "--guarantee",
    type=Choice([each.value for each in Guarantee]),
    default=Guarantee.EXACTLY_ONCE.value,
    show_default=True,
    help="What must hold for each job.",
)
@with_postgres
@click.option("--http", multiple=True, metavar="VARIABLE=URL", help="An HTTP service on the loopback; may be repeated.")
@click.option("--tcp", multiple=True, metavar="VARIABLE=URL", help="Any other server on the loopback; may be repeated.")
@click.option("--second-worker", is_flag=True, help="Also try a slow and a frozen worker beside a second one.")
@click.option("--strict", is_flag=True, help="Do not pass if a connection of a worker has no relay.")
@click.option("--accept", multiple=True, metavar="TRIAL", help="A trial that may lose its job; may be repeated.")
@click.option("--trial", "only", multiple=True, metavar="TRIAL", help="Run only this trial; may be repeated.")
@click.option("--wait", "wait_s", default=WAIT_S, show_default=True, help="The seconds to wait for missing jobs.")
@click.pass_context
def explore(
    context: click.Context,
    /,
    servers: list[str],
    workers: list[str],
    send: str,
    done: str,
    postgres: str | None,
    http: list[str],
    tcp: Sequence[str] = (),
    **options: Any,
) -> None:
    """Try one fault at a time at each step of your own worker, and say which job each one loses or duplicates.

    A SERVER is redis, kafka, kafka-cluster, rabbit or rabbit-cluster, and starts empty.  The commands find it in REDIS_URL,
    KAFKA_BOOTSTRAP_SERVERS or AMQP_URL, and PostgreSQL in DATABASE_URL.

    The exit code is 1 if a trial fails, and 3 if one has no verdict.
    """
    services = _services("http", http) | _services("tcp", tcp)
    if postgres:
        services["DATABASE_URL"] = postgres
    classes = _classes(servers, services)
    typed = _without_trials(context)
    chaos = Chaos(command_for=lambda trial: f"{mini()} chaos explore {shlex.join([*typed, '--trial', trial])}")
    with ExitStack() as stack, closing(chaos):
        try:
            # The test's commands need no relay there.
            urls = _start(chaos, stack, classes, services, workers) | services
            verdict = chaos.explore(
                send=lambda job: _run("--send", send, {**urls, "JOB_ID": str(job)}, COMMAND_S, OSError),
                done=lambda: _words_printed_by(done, urls),
                **options,
            )
            exit_code = 0
        except AssertionError as error:
            verdict = f"BROKEN: {error}"
            exit_code = 1
        except (Inconclusive, OSError, testing.ServerError) as error:
            verdict = f"INCONCLUSIVE: {error}"
            exit_code = 3
        except ValueError as error:
            raise click.UsageError(str(error)) from None
    click.echo(verdict)
    sys.exit(exit_code)


def _services(scheme: str, values: Sequence[str]) -> dict[str, str]:
    """Return the URLs of `--http` or `--tcp` by their variables."""
    services = {}
    for value in values:
        variable, _, url = value.partition("=")
        if not variable.isidentifier():
            raise click.UsageError(
                f"--{scheme} takes a variable and a URL, as in API={scheme}://127.0.0.1:8000, but not {value}"
            )
        services[variable] = url
    return services


def _without_trials(context: click.Context) -> list[str]:
    """Return the arguments of a command again, but not `--trial` and the defaults."""
    words = list(context.params["servers"])
    for option in context.command.params:
        value = context.params[str(option.name)]
        if isinstance(value, bool):
            words += option.opts if value else []
        elif option.name not in ("servers", "only") and value not in (None, option.default):
            values = value if option.multiple else [value]
            for each in values:
                words += [option.opts[0], str(each)]
    return words


def _words_printed_by(command: str, urls: Mapping[str, str]) -> list[str]:
    """Run a shell command, and return the words of its standard output.  Raises OSError if it fails."""
    try:
        ran = subprocess.run(
            command, shell=True, env={**os.environ, **urls}, input="", capture_output=True, text=True, timeout=COMMAND_S
        )
    except subprocess.TimeoutExpired:
        raise OSError("--done does not end") from None
    if ran.returncode:
        raise OSError(f"--done exits with code {ran.returncode}\n  {ran.stderr.strip()}".rstrip())
    return ran.stdout.split()


EPILOG = """
\b
Example:
  mini chaos worker redis --worker ./worker --load ./send --check ./check
"""


@click.command(epilog=EPILOG)
@with_servers
@with_workers
@click.option("--load", required=True, help="A shell command that sends the work.  It runs once, during the faults.")
@click.option("--check", required=True, help="A shell command that is repeated after the faults until it succeeds.")
@click.option(
    "--check-timeout", default=EVENTUALLY_S, show_default=True, help="The seconds until the check must succeed."
)
@with_postgres
@click.option("--host", "hosts", multiple=True, help="Break only these hosts, such as worker, worker-2 or kafka-1.")
@click.option(
    "--kind",
    "kinds",
    multiple=True,
    type=Choice(KINDS),
    metavar="KIND",
    help=f"Inject only these faults: {', '.join(KINDS)}.",
)
@click.option("--moment", "moments", multiple=True, help="Only kill at these moments, such as 'after redis pop'.")
@click.option("--longest", default=LONGEST_S, show_default=True, help="The seconds that a fault lasts at most.")
@click.option("--timeout", "timeout_s", default=TIMEOUT_S, show_default=True, help="The seconds to wait for a moment.")
@click.option("--seed", type=int, help="Decides the plan of the faults.  [default: random]")
def worker(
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
    services = {"DATABASE_URL": postgres} if postgres else {}
    classes = _classes(servers, services)
    with ExitStack() as stack, closing(Chaos()) as chaos, warnings.catch_warnings(record=True) as gaps:
        warnings.simplefilter("always", UserWarning)
        try:
            checked_seconds("--check-timeout", check_timeout)
            urls = _start(chaos, stack, classes, services, workers)
            with chaos.faults(**{name: value for name, value in plan.items() if value != ()}):
                click.echo("The load and the faults are running ...")
                _run("the load", load, urls, None, Inconclusive)
            chaos.eventually(lambda: _run("the check", check, urls, check_timeout, AssertionError), check_timeout)
            verdict = "The check has passed."
            exit_code = 0
        except AssertionError as error:
            verdict = f"BROKEN: {error}"
            exit_code = 1
        except (Inconclusive, OSError, testing.ServerError) as error:
            verdict = f"INCONCLUSIVE: {error}"
            exit_code = 3
        except ValueError as error:
            raise click.UsageError(str(error)) from None

        # The report and the warnings are shown whatever the verdict is.
        lines = [chaos.report(), *chaos.summaries]
        lines += [str(gap.message) for gap in gaps]
        click.echo("\n".join([*lines, verdict]))
    sys.exit(exit_code)


def _classes(servers: Sequence[str], services: Mapping[str, str]) -> dict[str, Any]:
    """Return the class of each server, by the variable with its URL."""
    classes = {SERVERS[name][1]: SERVERS[name][0] for name in servers}
    if len(classes) < len(servers) or not (servers or services):
        raise click.UsageError(f"Name at least one server, and one of each system at most: {', '.join(SERVERS)}.")
    return classes


def _start(
    chaos: Chaos, stack: ExitStack, classes: Mapping[str, Any], services: Mapping[str, str], workers: Sequence[str]
) -> dict[str, str]:
    """Start the servers, the relays and the workers, and return the variables with the URLs."""
    urls = {variable: chaos.via(url) for variable, url in services.items()}
    urls |= {variable: chaos.via(stack.enter_context(kind(link=True))) for variable, kind in classes.items()}
    for number, command in enumerate(workers, 1):  # with `exec`, SIGTERM reaches the program and not a shell
        chaos.start(f"worker-{number}".removesuffix("-1"), ["sh", "-c", f"exec env {command}"], env=urls)
    return urls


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
