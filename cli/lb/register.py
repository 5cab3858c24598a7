"""`mini lb register`: the program that runs beside a backend, and sends its heartbeats."""

import asyncio
import logging
import re
import signal
from contextlib import aclosing
from random import Random

import click

from lb.config.consistency import POOL_NAME
from lb.config.pools import BackendSettings
from lb.config.values import RegistryUrl, duration, registry_url
from lb.discovery.entries import LEASE_SECONDS, LEASE_SECONDS_MAX, LEASE_SECONDS_MIN, registered_backend
from lb.discovery.heartbeats import keep_listed
from lb.discovery.registry import registry_at


def _lease_seconds(text: str) -> int:
    """Read a time as lb.toml writes it, and return whole seconds.  Raises ValueError."""
    seconds = duration(text)
    if seconds % 1 or not LEASE_SECONDS_MIN <= seconds <= LEASE_SECONDS_MAX:
        raise ValueError(f"expected {LEASE_SECONDS_MIN} to {LEASE_SECONDS_MAX} whole seconds, not {text!r}")
    return int(seconds)


@click.command()
@click.argument("pool")
@click.argument("address")
@click.option(
    "--registry",
    "url",
    required=True,
    type=registry_url,
    metavar="URL",
    envvar="MINI_LB_REGISTRY",
    show_envvar=True,
    help="redis://HOST:PORT, or kv://HOST:PORT,HOST:PORT for nodes of the key-value store.",
)
@click.option(
    "--lease",
    default=f"{LEASE_SECONDS}s",
    show_default=True,
    type=_lease_seconds,
    metavar="TIME",
    help="The backend is removed after this time without a heartbeat: from 3s to 1h.",
)
@click.option("--weight", type=click.IntRange(0, 256), help="Its relative share; by default that in lb.toml, or 1.")
@click.option("--standby", is_flag=True, help="It gets traffic only if no primary can.")
def register(pool: str, address: str, url: RegistryUrl, lease: int, weight: int | None, standby: bool) -> None:
    """Keep the backend at ADDRESS listed in POOL, until Ctrl-C or SIGTERM takes it off the list.

    ADDRESS is HOST:PORT as the balancer reaches it, or a port on loopback.
    """
    if not re.fullmatch(POOL_NAME, pool):
        raise click.BadParameter("a name has 1 to 64 letters, digits, dashes and underscores", param_hint="POOL")
    options = [] if weight is None else [f"weight={weight}"]
    if standby:
        options.append("standby")
    try:
        backend = registered_backend(address, *options)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="ADDRESS") from None
    logging.basicConfig(format="%(message)s", level=logging.INFO)
    asyncio.run(_until_a_signal(url, pool, backend, lease))


async def _until_a_signal(url: RegistryUrl, pool: str, backend: BackendSettings, lease_seconds: int) -> None:
    stop = asyncio.Event()
    for number in signal.SIGINT, signal.SIGTERM:
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    async with aclosing(registry_at(url, pool, Random())) as registry:
        await keep_listed(registry, backend, lease_seconds, stop)
