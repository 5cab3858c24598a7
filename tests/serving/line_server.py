"""A whole program on the line protocol of peers.py: `python -m tests.serving.line_server --port 0`."""

import asyncio
import sys

from serving.config import Option, Table
from serving.kinds import Choice, Flag, Integer, Text, Words
from serving.listener import Listener, Tcp
from serving.logs import LEVELS
from serving.open_connections import OpenConnections
from serving.our_options import OUR_OPTIONS
from serving.program import Program, StartError, StopRefused, main
from serving.readers import read_redis_conf
from tests.serving.peers import Lines

OPTIONS = Table(
    [
        Option("bind", Words, "127.0.0.1"),
        Option("port", Integer, 0, "Port.", minimum=0, maximum=65535),
        Option("loglevel", Choice, "notice", choices=("debug", "verbose", "notice", "warning")),
        Option("logfile", Text, ""),
        Option("io-threads", Integer, 1, effect=False),
        Option("refuse-stop", Flag, False, "Refuse the first stop."),
        Option("refuse-signal", Flag, False, "Refuse the first signal, and then stop without one."),
        Option("hang", Choice, "no", "Hold this step until SIGHUP.", choices=("no", "start", "stop")),
        Option("stop-itself", Flag, False, "Begin the shutdown without a signal."),
        Option("fail", Choice, "no", choices=("no", "start", "bug", "vital", "stop")),
        *OUR_OPTIONS,
    ]
)


class LineServer:
    def __init__(self, process):
        self.process, self.settings = process, process.settings
        self.connections = OpenConnections()
        self.listener = Listener(lambda: Lines(self.connections))
        self.refusals = int(self.settings.refuse_stop)
        self.reloaded = asyncio.Event()
        if self.settings.refuse_signal:
            process.stop_on = self.refuse_signal

    def refuse_signal(self, name):
        asyncio.get_running_loop().call_soon(self.process.request_stop)
        return True

    def addresses(self):
        return self.listener.addresses

    async def start(self):
        match self.settings.fail:
            case "start":
                raise StartError("data.file, byte 17: damaged")
            case "bug":
                raise RuntimeError("a bug")
            case "vital":
                self.process.background.start(self.fail(), "heart", vital=True)
        await self.listener.start([Tcp(host, self.settings.port) for host in self.settings.bind])
        if self.settings.hang == "start":
            await self.hang()
        if self.settings.stop_itself:
            self.process.request_stop()

    async def hang(self):
        print("hanging", flush=True)
        await self.reloaded.wait()
        await asyncio.sleep(0.1)  # a signal from just before must have the time to cut this step short

    async def fail(self):
        raise RuntimeError("the heart stopped")

    async def stop(self):
        if self.refusals:
            self.refusals -= 1
            raise StopRefused("the save failed")
        self.listener.stop_accepting()
        await self.connections.stop(self.settings.drain_seconds)
        if self.settings.hang == "stop":
            await self.hang()
        if self.settings.fail == "stop":
            raise RuntimeError("a late bug")

    def reload(self):
        print("reloaded", flush=True)
        self.reloaded.set()


LINE_SERVER = Program(
    name="lines",
    version="lines 1.0",
    usage="lines [lines.conf] [--option value ...]",
    table=OPTIONS,
    read_file=read_redis_conf,
    environment="MINI_LINES_",
    build=LineServer,
    log_level=lambda settings: LEVELS[settings.loglevel],
    log_file=lambda settings: settings.logfile,
)

if __name__ == "__main__":
    sys.exit(main(LINE_SERVER, sys.argv[1:]))
