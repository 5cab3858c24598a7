"""minirabbit on a simulated host: its clock, its dice, its disk and its network are the host's."""

import asyncio
import signal
import sys

from minirabbit.alarms import Alarms
from minirabbit.options import OPTIONS
from minirabbit.server import Server
from minirabbit.store.message_log import MessageLog
from serving.listener import Tcp
from serving.readers import read_arguments
from simulation.world import Host

PORT = 5672
FOLDER = "data"
MEMORY_BYTES = 10**9  # more than any seed needs: publishers are held back by a full disk alone
SEGMENT_BYTES = 2_000, 20_000, 16_000_000
LOOK_EVERY_S = 0.3, 10.0
PAGING_RATIOS = 0.5, 1e-6
DISK_LIMITS = 0, 300
"""One of each at every start.  With small segments a short run sees the log delete them, copy them and join them; with a
small ratio messages wait on the disk that would otherwise wait in memory."""


async def minirabbit(host: Host) -> None:
    """The life of one process; a message log that cannot be made durable ends it with exit code 1."""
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
    stopping: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    def request_stop(exit_code: int = 0) -> None:
        if not stopping.done():
            stopping.set_result(exit_code)

    server.request_stop = request_stop
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, request_stop)
    await server.start()
    exit_code = await stopping
    await server.stop()
    sys.exit(exit_code)
