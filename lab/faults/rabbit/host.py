"""minirabbit on a simulated host, which provides its clock, random generator, disk and network."""

import asyncio
import signal
import sys

from lab.faults.simulated import stop_request
from minirabbit.resources.alarms import Alarms
from minirabbit.server import Server
from minirabbit.settings.options import OPTIONS
from minirabbit.store.message_log import MessageLog
from serving.listener import Tcp
from serving.readers import read_arguments
from simulation.world import Host

PORT = 5672
FOLDER = "data"
MEMORY_BYTES = 10**9  # more than any seed needs, so only a full disk blocks publishers
SEGMENT_BYTES = 2_000, 20_000, 16_000_000
LOOK_EVERY_S = 0.3, 10.0
PAGING_RATIOS = 0.5, 1e-6
DISK_LIMITS = 0, 300
"""Every start draws one value from each of these four.  With small segments, even a short run deletes, copies and joins
some.  With a small ratio, messages are paged out to the disk.
"""


async def minirabbit(host: Host) -> None:
    """Run one server process.  It exits with code 1 if its message log cannot be made durable."""
    directives = f"--dir {FOLDER} --loopback_users none --management.tcp.port none --prometheus.tcp.port none"
    choose = host.random.choice
    settings = OPTIONS.load(read_arguments(directives.split()).given)
    server = Server(
        settings,
        clock=host.clock,
        random=host.random,
        disk=host.disk,
        endpoints=[Tcp("*", PORT)],
        alarms=Alarms(MEMORY_BYTES, choose(PAGING_RATIOS), choose(DISK_LIMITS)),
        disk_free=host.disk.room,
    )
    log = server.broker.store
    assert isinstance(log, MessageLog)
    log.segment_bytes, log.look_every_s = choose(SEGMENT_BYTES), choose(LOOK_EVERY_S)
    server.request_stop, stopping = stop_request()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, server.request_stop)
    await server.start()
    exit_code = await stopping
    await server.stop()
    sys.exit(exit_code)
