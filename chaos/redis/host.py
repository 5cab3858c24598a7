"""miniredis on a simulated host, with slow loading and busy scripts added.

In the simulator, computing takes no time.  So no script would ever run too long, and no client would arrive while the
data is loading.  Servers often have bugs in both situations, so this module causes them from outside:

    loading       rests for a moment every few commands, and clients get the reply -LOADING
    scripts       are now and then declared busy between two of their commands; the requests that other clients have in
                  flight arrive at that moment, and are served as `serving/rescue.py` serves real sockets
"""

import asyncio
import signal
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any, cast

from chaos.redis.scenario import Plan
from chaos.simulated import stop_request
from durable.replace_file import replace_file
from miniredis.errors import RedisError
from miniredis.persistence.snapshotter import StepSnapshotter
from miniredis.process.host import NoHost, ShutdownOptions
from miniredis.server import Server
from miniredis.settings.options import OPTIONS
from miniredis.settings.typed_settings import RedisSettings
from serving.connection import Link
from serving.open_connections import OpenConnections
from serving.readers import read_arguments, read_redis_conf
from simulation.transport import SimulatedTransport
from simulation.world import Host

PORT = 6379
REST_S = 0.01  # of virtual time, between two slices of loading
BUSY_CHANCE = 0.3  # that a script is found to be busy after one of its commands


def streaming_plan(plan: Plan, random: Random) -> Plan:
    """Return `plan` with SHUTDOWN among its faults, and with clients that use streams, consumer groups and functions."""
    faults = plan.faults if "shutdown" in plan.faults else (*plan.faults, "shutdown")
    return replace(plan, faults=faults, private_writers=1, sharing_writers=0, stream_writers=random.randint(2, 4))


class Interruption:
    """An action that the harness schedules for the middle of the next script.  `action` holds it until then."""

    def __init__(self) -> None:
        self.action: Callable[[], None] | None = None

    def happen(self) -> None:
        action = self.action
        self.action = None
        if action is not None:
            action()


class SimulatedRescue:
    """Replaces `serving.rescue.Rescue`, since simulated connections have no sockets."""

    def __init__(self, connections: OpenConnections) -> None:
        self.connections = connections

    def look(self, standing: Link | None) -> None:
        """Serve every client that has something under way, except `standing`."""
        for connection in self.connections:
            if connection is not standing and not connection.closing:
                cast(SimulatedTransport, connection.transport).read_now()

    def hand_over(self) -> None:
        """Do nothing: the simulated loop accepts new connections itself."""


class EndedByClients(NoHost):
    """A process that SHUTDOWN ends."""

    def __init__(self, server: Server) -> None:
        super().__init__()
        self._server = server

    def shut_down(self, options: ShutdownOptions) -> bool:
        return self._server.shut_down(options)


class WithConfigFile(EndedByClients):
    """A process whose CONFIG REWRITE writes a file on the simulated disk."""

    def __init__(self, server: Server, path: str) -> None:
        super().__init__(server)
        self.facts.config_file = path

    def rewrite_config(self) -> None:
        disk = self._server.persistence.disk
        path = self.facts.config_file
        replace_file(disk, path, self._server.settings.rewrite(disk.read(path).decode()).encode())


async def configured_miniredis(
    host: Host,
    path: str = "redis.conf",
    started: Callable[[Server], object] = lambda server: None,
    arguments: Sequence[str] = (),
) -> None:
    """Run miniredis from the file at `path` on the disk of `host`, and from `arguments`, which win over the file.

    `started` gets the server before it loads its data.
    """
    defaults = read_arguments(f"--port {PORT} --bind * --protected-mode no".split()).given
    in_file = read_redis_conf(host.disk.read(path).decode(), path)
    server = _server_on(host, OPTIONS.load(defaults, in_file, read_arguments(arguments).given))
    server.use_host(WithConfigFile(server, path))
    started(server)
    await _serve(server)


async def miniredis(
    host: Host,
    appendfsync: str | None,
    maxmemory: Callable[[], int] | None = None,
    interruption: Interruption | None = None,
    more: Sequence[str] = ("--appendonly", "yes", "--save", ""),
) -> None:
    """Run miniredis with the clock, random generator and disk of `host`.

    appendfsync    None leaves it at its default
    maxmemory      is called at each start, and returns bytes
    interruption   if given, loading takes time, and scripts are busy now and then
    more           further arguments of the server
    """
    directives = f"--port {PORT} --bind * --protected-mode no"
    if appendfsync is not None:
        directives += f" --appendfsync {appendfsync}"
    if maxmemory is not None:
        policy = host.random.choice(("allkeys-lru", "allkeys-lfu", "allkeys-random"))
        directives += f" --maxmemory {maxmemory()} --maxmemory-policy {policy}"
    arguments = [*directives.split(), *more]
    server = _server_on(host, OPTIONS.load(read_arguments(arguments).given))
    server.use_host(EndedByClients(server))
    if interruption is not None:
        server.persistence.slices.steps_max = 1
        server.persistence.slices.rest = partial(asyncio.sleep, REST_S)
        make_scripts_busy(server, Random(host.random.getrandbits(64)), interruption)
    await _serve(server)


def _server_on(host: Host, settings: RedisSettings) -> Server:
    snapshotter = StepSnapshotter(host.disk, asyncio.get_running_loop().call_later)
    return Server(settings, clock=host.clock, random=host.random, disk=host.disk, snapshotter=snapshotter)


async def _serve(server: Server) -> None:
    """Start `server`, and end the process when it has stopped."""
    server.request_stop, stopping = stop_request()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, server.request_stop)
    await server.start()
    exit_code = await stopping
    await server.stop()
    sys.exit(exit_code)


def make_scripts_busy(server: Server, random: Random, interruption: Interruption) -> None:
    """Serve other clients after some commands of a script.  If one of them kills the script, it ends there."""
    server.rescue = SimulatedRescue(server.connections)  # type: ignore[assignment]
    engine = server.engine
    scripts = engine.scripts
    call = scripts.call  # the fast path or the plain one

    def call_slowly(*words: Any) -> Any:
        reply = call(*words)
        if scripts.running is not None and (interruption.action is not None or random.random() < BUSY_CHANCE):
            interruption.happen()
            scripts.become_busy()
            engine.serve_while_busy()
            if scripts.kill_requested:
                return scripts.for_lua(RedisError("ERR killed"))
        return reply

    scripts.call = call_slowly
    scripts.sandbox = scripts.running_in = scripts.new_sandbox()  # a sandbox keeps the function that it was made with
