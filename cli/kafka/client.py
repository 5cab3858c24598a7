"""What the tools of `mini kafka` share: the options for the address, and the reporting of failures.

Exit codes: 0 done, 1 the cluster refused or cannot be reached, 2 the command line makes no sense, 130 Ctrl-C.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from random import Random, SystemRandom
from typing import Any, TypeVar

import click

from cli.addresses import Nodes, address_option
from minikafka.client.cluster import Address, Cluster, Timeouts, parse_bootstrap
from minikafka.wire.errors import KafkaError

T = TypeVar("T")
Command = TypeVar("Command", bound=Callable[..., Any])

INTERRUPTED = 130
EXPLAIN_S = 2.0
PATIENCE_S = 3.0
"""How long to wait for a topic.  It may have been created a moment ago, or by our own request."""


def addresses(text: str) -> list[Address]:
    """Parse an option's list of host:port, separated by commas."""
    try:
        return parse_bootstrap(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def setting(text: str) -> tuple[str, str]:
    """Parse an option's key=value."""
    key, equals, value = text.partition("=")
    if not key or not equals:
        raise click.BadParameter(f"{text!r} is not key=value")
    return key, value


def bootstrap_option(command: Command, nodes: Nodes = "living") -> Command:
    """Add the options `--address` and `--bootstrap-server` to a command."""
    option = address_option(
        "kafka",
        "--bootstrap-server",
        "bootstrap",
        parse=addresses,
        nodes=nodes,
        metavar="HOST:PORT,...",
        default="127.0.0.1:9092",
        help="Brokers to ask first; one that answers is enough.",
    )
    return option(command)


def with_cluster(
    bootstrap: list[Address],
    work: Callable[[Cluster], Awaitable[T]],
    *,
    auto_create: bool = False,
    is_stuck: Callable[[], bool] = lambda: True,
) -> T:
    """Connect to the cluster and return the result of `work`.  A failure ends the program with a line on stderr.

    is_stuck   is asked every few seconds.  If it says yes, stderr tells what is wrong with the cluster
    """

    async def run() -> T:
        cluster = Cluster(
            bootstrap,
            Random(SystemRandom().getrandbits(64)),
            client_id="mini-kafka",
            timeouts=Timeouts(dial=5.0, request=30.0, total=30.0),
            auto_create=auto_create,
        )
        explaining = asyncio.create_task(explain_waits(bootstrap, is_stuck))
        try:
            async with cluster:
                return await work(cluster)
        finally:
            explaining.cancel()

    try:
        return asyncio.run(run())
    except KafkaError as error:
        raise click.ClickException(text_of(error)) from None
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)


async def explain_waits(bootstrap: list[Address], is_stuck: Callable[[], bool]) -> None:
    """Say on stderr why a command waits, and say it again when the reason changes."""
    said = ""
    while True:
        await asyncio.sleep(EXPLAIN_S)
        reasons = await troubles_of(bootstrap) if is_stuck() else []
        if (text := "; ".join(reasons)) and text != said:
            click.echo(f"Waiting: {text}", err=True)
        said = text


async def troubles_of(bootstrap: list[Address]) -> list[str]:
    """Return the faults of the cluster that can make a client wait."""
    from lab.status.kafka import reading  # only now: most commands never wait

    try:
        status = await reading([f"{host}:{port}" for host, port in bootstrap], EXPLAIN_S / 2, limit=0)
    except ConnectionError as error:
        return [str(error)]
    troubles = [f"broker {each['id']} does not answer" for each in status["brokers"] if not each["answers"]]
    troubles += [] if status["controller"] else ["no controller is active"]
    return troubles + (["some partitions have no leader"] if status["totals"]["leaderless"] else [])


def text_of(error: KafkaError) -> str:
    """Return the name of an error and the broker's message."""
    return f"{error.code.name}: {error}"
