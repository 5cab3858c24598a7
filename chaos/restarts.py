"""Graceful shutdowns for the simulations of the balancer and the limiters.  They draw from a random stream of their own."""

import asyncio
import signal
from collections.abc import Sequence
from contextlib import closing, suppress

from chaos.frame import LOST, Violated, wait_until
from chaos.simulated import STORE, STORE_PORT
from simulation.world import World

STOP_S = 90.0


def draw_stops(world: World) -> str:
    """Return which hosts this seed shuts down gracefully and starts again."""
    return world.draw("orderly stops", ("none", "one", "each in turn", "all"))


def groups_of(world: World, stops: str, hosts: Sequence[str]) -> list[list[str]]:
    """Return the groups of `hosts` that are down together.  `stops` is what `draw_stops` has returned."""
    one = world.random("orderly stops").choice(hosts)
    return {"none": [], "one": [[one]], "each in turn": [[name] for name in hosts], "all": [list(hosts)]}[stops]


async def stop_in_order(world: World, name: str) -> None:
    """Send SHUTDOWN to the store, or SIGTERM to another host.  Raises Violated unless it then exits with the code 0."""
    host = world.host(name)
    if name == STORE:
        async with asyncio.timeout(STOP_S):
            while host.running:  # it may still be starting
                with suppress(*LOST):
                    reader, writer = await asyncio.open_connection(STORE, STORE_PORT)
                    with closing(writer):
                        writer.write(b"SHUTDOWN\r\n")
                        await reader.readline()
                await asyncio.sleep(0.05)
    else:
        await wait_until(f"the start of {name}", lambda: signal.SIGTERM in host.process.signal_handlers, STOP_S)
        world.signal(name, signal.SIGTERM)
        await wait_until(f"the stop of {name}", lambda: not host.running, STOP_S)
    if host.exit_code != 0:
        raise Violated(f"the orderly stop of {name} has ended with the exit code {host.exit_code}")


async def restart_in_order(world: World, names: Sequence[str]) -> None:
    """Stop these hosts one after the other, and then start all of them."""
    for name in names:
        await stop_in_order(world, name)
    for name in names:
        world.start(name)


async def until_sigterm() -> None:
    """Return when the running host gets SIGTERM."""
    arrived = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, arrived.set)
    await arrived.wait()
