"""The base of all simulated harnesses: it carries out a scenario's faults on the hosts of a simulated world.

    Harness              a world, and the host of each server            kvstore, the load balancer
      SingleServer     one server, with a disk that may fail           Redis, RabbitMQ
      Nodes            numbered nodes, and the links between them      Kafka, Raft
      Workers          numbered workers that share one store           the rate limiters, the idempotent shop

A server's own simulated.py adds its software, and what only that server can do.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

from chaos.frame import LOST, Streams, Violated
from chaos.slow_disks import stall_disks
from simulation.disk import SimulatedDisk
from simulation.process import OUTSIDE
from simulation.world import Host, Software, World

CLIENTS, STORE = OUTSIDE, "store"  # the names of two hosts
STORE_PORT = 6379
STRIKE_WITHIN_S = 0.3
LAST_BREATH_S = 5.0  # longer than a server takes to exit, and than the slowest fsync
STORE_DISKS = ("ordinary", "ordinary", "ordinary", "ordinary", "slow", "stalling")
"""What a seed draws for the disk of a shared store.  An ordinary one has the times that each host draws."""
SLOW_FSYNC_S = 0.04
STALL_WITHIN_S = 2.0  # from the beginning of the faults, while the clients are still busy

logging.lastResort = logging.NullHandler()  # the logs of simulated servers are not printed, in worker processes either


class Harness:
    """Servers on the hosts of a simulated world.

    port     where a server listens for clients
    prefix   the name of a server's host is this text, followed by what the scenario calls the server
    """

    port: int
    prefix = ""

    def __init__(self, world: World) -> None:
        self.world = world

    def host_name(self, server: int | str | None) -> str:
        """Return the name of a server's host.  None stands for the shared store."""
        return STORE if server is None else f"{self.prefix}{server}"

    def host(self, server: int | str | None) -> Host:
        return self.world.host(self.host_name(server))

    def running(self, node: int | str) -> bool:
        return self.host(node).running

    async def open_connection(self, server: int | str) -> Streams:
        return await asyncio.open_connection(self.host_name(server), self.port)

    def apply(self, action: str, server: int | str) -> None:
        """Do to a server what the method of World with the name `action` does, such as "kill" or "pause"."""
        getattr(self.world, action)(self.host_name(server))


class SingleServer(Harness):
    """One server, which may crash between two system calls, and whose disk may fail.

    name      the name of its host
    strikes   each crash draws one: it comes within so many disk changes (0 means at once), and only changes to paths
              that contain the text are counted
    """

    name: str
    strikes: Sequence[tuple[int, str]]

    def __init__(self, world: World, software: Software) -> None:
        super().__init__(world)
        self._software = software
        self._random = world.random("strikes")

    async def connect(self) -> Streams:
        return await self.open_connection(self.name)

    async def start(self) -> None:
        self.world.start(self.name, self._software)

    async def kill(self) -> None:
        await self._strike(self.world.kill)

    async def power_failure(self) -> None:
        await self._strike(self.world.power_loss)

    async def pause(self) -> None:
        self.world.pause(self.name)

    async def resume(self) -> None:
        self.world.resume(self.name)

    async def cut(self) -> None:
        self.world.network.partition([self.name], [CLIENTS])
        self.world.network.reset(self.name)

    async def heal(self) -> None:
        self.world.network.heal()

    async def break_disk(self, fault: str) -> None:
        break_disk(self.world, self.host(self.name).disk, fault, self._random)

    async def repair_disk(self) -> bool:
        """Repair the disk, and return whether the server has exited because of the fault."""
        await repair_disk(self.world, self.host(self.name).disk)
        return not self.running(self.name)

    async def _strike(self, crash: Callable[[str], None]) -> None:
        """Crash now, or soon between two system calls.  A timer could not do that, since system calls take no time."""
        self._check_running()
        changes, where = self._random.choice(self.strikes)
        if changes:
            struck = asyncio.Event()

            def strike() -> None:
                crash(self.name)
                struck.set()

            self.host(self.name).disk.strike_before(self._random.randint(1, changes), strike, where)
            with suppress(TimeoutError):
                async with asyncio.timeout(STRIKE_WITHIN_S):
                    await struck.wait()
                    return
            self._check_running()
        crash(self.name)

    def _check_running(self) -> None:
        if not self.running(self.name):
            raise Violated(f"the server ended by itself, exit code {self.host(self.name).exit_code}")

    async def _until_exited(self) -> None:
        while self.running(self.name):  # noqa: ASYNC110  an exit sets no event
            await asyncio.sleep(0.01)


class Nodes(Harness):
    """The nodes of a cluster, on the hosts n1, n2 and so on.

    software   the method that runs one node; it gets the node's number and its host
    """

    prefix = "n"
    software: Callable[..., Any]

    async def connect(self, node: int) -> Streams:
        return await self.open_connection(node)

    def start(self, node: int) -> None:
        self.world.start(self.host_name(node), partial(self.software, node))

    def kill(self, node: int) -> None:
        self.world.kill(self.host_name(node))

    def power_loss(self, node: int) -> None:
        self.world.power_loss(self.host_name(node))

    def pause(self, node: int) -> None:
        self.world.pause(self.host_name(node))

    def resume(self, node: int) -> None:
        self.world.resume(self.host_name(node))

    def cut(self, source: int, target: int) -> None:
        """Cut the link from `source` to `target`, in this direction only."""
        self.world.network.cut(self.host_name(source), self.host_name(target))

    def heal(self) -> None:
        self.world.network.heal()

    def slow_disk(self, node: int, factor: float) -> None:
        self.world.slow_disk(self.host_name(node), factor)

    def clock_rate(self, node: int, rate: float) -> None:
        self.world.clock_rate(self.host_name(node), rate)

    def _strike(self, node: int, steps: int, crash: Callable[[int], None], where: str) -> None:
        """Crash a node just before its `steps`th change to a path that contains `where`.  0 steps cancel that."""
        if steps:
            self.host(node).disk.strike_before(steps, partial(crash, node), where)
        else:
            self.host(node).disk.strike_no_more()


class Workers(Harness):
    """Numbered workers, and the store that they share.  In place of a worker's number, None stands for the store."""

    def __init__(self, world: World, software: Mapping[int | None, Software]) -> None:
        super().__init__(world)
        self._software = software

    async def connect(self, worker: int) -> Streams:
        return await self.open_connection(worker)

    async def start(self, worker: int | None) -> None:
        self.world.start(self.host_name(worker), self._software[worker])

    async def kill(self, worker: int | None) -> None:
        self.world.kill(self.host_name(worker))

    async def power_failure(self, worker: int | None = None) -> None:
        self.world.power_loss(self.host_name(worker))

    async def pause(self, worker: int | None) -> None:
        self.world.pause(self.host_name(worker))

    async def resume(self, worker: int | None) -> None:
        self.world.resume(self.host_name(worker))

    async def cut(self, worker: int) -> None:
        """Cut a worker off from the store."""
        self.world.network.partition([self.host_name(worker)], [STORE])

    def bring_store_near(self) -> None:
        """Make the network quick.  The default timeouts are shorter than a slow round trip."""
        network = self.world.network
        network.options = replace(network.options, latency_mean_s=min(network.options.latency_mean_s, 0.002))

    async def disturb_store_disk(self, kind: str) -> None:
        """Make the store's disk slow for good, or let it stall once.  `kind` is one of STORE_DISKS."""
        if kind == "slow":
            options = self.host(None).disk.options
            options.fsync_s = (SLOW_FSYNC_S, SLOW_FSYNC_S)
            options.blocks = True
        elif kind == "stalling":
            await asyncio.sleep(self.world.random("stall").uniform(0, STALL_WITHIN_S))
            await stall_disks(self.world, [STORE])

    async def flush_scripts(self) -> None:
        """Tell the store to forget its Lua scripts.  A store that is just starting or dying has none to forget."""
        with suppress(*LOST):
            reader, writer = await asyncio.open_connection(STORE, STORE_PORT)
            with closing(writer):
                writer.write(b"SCRIPT FLUSH\r\n")
                await reader.readline()

    async def heal(self) -> None:
        self.world.network.heal()


def break_disk(world: World, disk: SimulatedDisk, fault: str, random: Random) -> None:
    """Let a disk have one of DISK_FAULTS."""
    world.note(f"the disk fails: {fault}")
    if fault == "disk_full":
        disk.options.capacity = disk.used() + random.randrange(500)
    elif fault == "append_error":
        disk.options.append_error = random.choice((0.3, 1.0))
    else:
        disk.options.fsync_error = random.choice((0.3, 1.0))


async def repair_disk(world: World, disk: SimulatedDisk) -> None:
    """Repair a disk, and wait until a server that has given up because of the fault has exited."""
    world.note("the disk is well again")
    disk.options.capacity = None
    disk.options.append_error = 0.0
    disk.options.fsync_error = 0.0
    await asyncio.sleep(LAST_BREATH_S)


def meet_all(world: World, what: str, happened: Iterable[str], among: Sequence[str]) -> None:
    """Record the faults or the operator's actions that have happened in a run, or "none"."""
    for each in list(happened) or ["none"]:
        world.meet(what, each, among)


def stop_request() -> tuple[Callable[..., None], asyncio.Future[int]]:
    """Return a `request_stop(exit_code=0)` for a server, and the future that gets the exit code of its first call."""
    requested: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    def request_stop(exit_code: int = 0) -> None:
        if not requested.done():
            requested.set_result(exit_code)

    return request_stop, requested
