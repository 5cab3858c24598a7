"""minirabbit on a simulated host, which provides its clock, random generator, disk and network.

The management API cannot be simulated, since it uses real sockets.  So the host has a port of its own for operators: it
reads one line of JSON, calls the function of the broker that the API would call, and replies when the change is durable.
"""

import asyncio
import json
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from chaos.simulated import stop_request
from minirabbit.broker import Broker
from minirabbit.cluster.server import ClusterServer
from minirabbit.definitions.policies import Policy
from minirabbit.definitions.transfer import import_definitions
from minirabbit.resources.alarms import Alarms
from minirabbit.resources.machine import SteadyClock
from minirabbit.server import Server
from minirabbit.settings.options import OPTIONS, disk_limit, memory_limit
from minirabbit.store import housekeeping, message_log
from serving.listener import Tcp
from serving.readers import read_arguments
from simulation.world import Host

PORT = 5672
OPERATOR_PORT = 15672
FOLDER = "data"
MEMORY_BYTES = 10**9  # of the machine; more than any seed needs, so only a fault blocks publishers
SEGMENT_BYTES = 2_000, 20_000, 16_000_000
LOOK_EVERY_S = 0.3, 10.0
PAGING_RATIOS = 0.5, 1e-6
DISK_LIMITS = 0, 300, 50_000_000
"""A seed draws one value from each of these four.  With small segments, even a short run deletes, copies and joins
some.  With a small ratio, messages are paged out to the disk.
"""


@dataclass(frozen=True)
class Setup:
    """How the server is set up.  Without `options`, it has RabbitMQ's defaults."""

    options: str = ""
    segment_bytes: int = message_log.SEGMENT_BYTES
    look_every_s: float = housekeeping.LOOK_EVERY_S


DEFAULTS = Setup()
REQUESTS: dict[str, Callable[[Broker, Any], object]] = {
    "set_policy": lambda broker, request: broker.put_policy(Policy("/", request[0], f"^{request[0]}$", request[1])),
    "clear_policy": lambda broker, name: broker.delete_policy("/", name),
    "import_definitions": lambda broker, document: import_definitions(broker, document, "/"),
}
"""What an operator can ask for, by the names of `rabbitmqctl`.  A policy is for the one queue whose name it has."""


def server_on(host: Host, arguments: Sequence[str]) -> Server:
    """Return a server with the clock, random generator and disk of `host`: a ClusterServer if `arguments` name a cluster."""
    directives = f"--dir {FOLDER} --loopback_users none --management.tcp.port none --prometheus.tcp.port none"
    settings = OPTIONS.load(read_arguments([*directives.split(), *arguments]).given)
    paging_ratio = settings.vm_memory_high_watermark_paging_ratio
    return (ClusterServer if settings.cluster else Server)(
        settings,
        clock=SteadyClock(),
        random=host.random,
        disk=host.disk,
        endpoints=[Tcp("*", PORT)],
        alarms=Alarms(memory_limit(settings, MEMORY_BYTES), paging_ratio, disk_limit(settings, MEMORY_BYTES)),
        disk_free=host.disk.room,
    )


async def minirabbit(host: Host, setup: Setup = DEFAULTS) -> None:
    """Run one server process.  It exits with code 1 if its message log cannot be made durable."""
    server = server_on(host, setup.options.split())
    log = server.broker.store
    assert isinstance(log, message_log.MessageLog)
    log.segment_bytes, log.look_every_s = setup.segment_bytes, setup.look_every_s
    log.reserve.size = setup.segment_bytes // 16
    server.request_stop, stopping = stop_request()
    loop = asyncio.get_running_loop()
    alarms = server.broker.alarms
    loop.add_signal_handler(signal.SIGTERM, server.request_stop)

    # These two signals stand for `rabbitmqctl set_vm_memory_high_watermark`, with 0 and with the old value.
    loop.add_signal_handler(signal.SIGUSR1, setattr, alarms, "memory_limit", 0)
    loop.add_signal_handler(signal.SIGUSR2, setattr, alarms, "memory_limit", alarms.memory_limit)
    await server.start()
    with closing(await asyncio.start_server(partial(_serve_operator, server), None, OPERATOR_PORT)):
        exit_code = await stopping
    await server.stop()
    sys.exit(exit_code)


async def _serve_operator(server: Server, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Carry out one request.  If the disk refuses the change, hang up without a reply."""
    with closing(writer), suppress(OSError, EOFError):
        request, argument = json.loads(await reader.readuntil(b"\n"))
        server.begin_turn()
        REQUESTS[request](server.broker, argument)
        await server.make_durable()
        writer.write(b"done\n")
