"""An engine that keeps its data on a simulated disk: to be killed, and started again from what the disk holds."""

import asyncio
import shlex
from functools import partial
from random import Random

from miniredis.persistence.files import FilePersistence
from miniredis.persistence.snapshotter import StepSnapshotter
from miniredis.process.machine import Machine
from serving.readers import read_redis_conf
from simulation.disk import DiskOptions, SimulatedDisk
from tests.miniredis.engine_fixtures import Redis
from tests.waiting import eventually


def new_disk(seed=1):
    return SimulatedDisk(Random(seed), DiskOptions(fsync_s=(0, 0), stall=0))


class DyingSnapshotter(StepSnapshotter):
    """A snapshotter whose child dies with the process that is using `disk` now."""

    def __init__(self, disk):
        super().__init__(disk, lambda seconds, work: asyncio.get_running_loop().call_soon(self.if_alive, work))
        self.life = disk.life

    def begin(self, path, chunks, done):
        return super().begin(path, chunks, partial(self.if_alive, done))

    def if_alive(self, work, *arguments):
        if self.disk.life is self.life:
            work(*arguments)


class Server(Redis):
    """An engine that keeps its data on `disk`."""

    def __init__(self, disk, **settings):
        if "arguments" not in settings:
            settings.setdefault("save", ())
        super().__init__(**settings)
        self.engine.propagate_to = None
        self.disk = disk
        self.fatal, self.durable = [], []
        self.persistence = FilePersistence(
            self.engine,
            disk,
            DyingSnapshotter(disk),
            on_durable=lambda: self.durable.append(self.persistence.durable_offset),
            on_fatal=self.fatal.append,
        )
        self.engine.persistence = self.persistence

    @property
    def state(self):
        return self.persistence.state

    def __call__(self, *words, **options):
        reply = super().__call__(*words, **options)
        self.persistence.flush()
        return reply

    def data(self):
        return {database.index: dict(database.values) for database in self.engine.databases if database.values}

    async def later(self, ms):
        """Let time pass, with the regular work in it."""
        for _ in range(ms // 100):
            self.advance(100)
            self.persistence.tick()
            await asyncio.sleep(0)

    async def child_ends(self):
        await eventually(lambda: self.state.child is None)


async def started(disk, **settings):
    server = Server(disk, **settings)
    await server.persistence.start()
    return server


async def killed_and_started(server, **settings):
    server.disk.crash()
    return await started(server.disk, **settings)


def as_arguments(text):
    """Return the command line that has the settings of a redis.conf with this `text`."""
    return " ".join(f"--{given.name} {shlex.join(given.words)}" for given in read_redis_conf(text))


def rewrite_config(server, conf):
    """Do what CONFIG REWRITE does in a real process.  `conf` is the path of a real file."""
    Machine(server.engine.settings, str(conf), shut_down=lambda options: True).rewrite_config()
