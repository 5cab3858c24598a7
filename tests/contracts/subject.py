"""The subject of a contract: a server in the simulator, and a client that stores numbered items in it.

A subclass in servers/ says how its server is built, and what an item is there: a key, a record or a message.  This base
starts and stops the server, and remembers which items it owes to its clients.
"""

import asyncio
import logging
import re
import signal
import sys
from contextlib import contextmanager

from chaos.frame import wait_until
from chaos.simulated import stop_request
from serving.program import StartError, StopRefused, start_serving
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.process import running_host
from simulation.world import World

TIMEOUT_S = 120.0  # of virtual time


class Refused(Exception):
    """The server has refused a start or a request, with an error of its own."""


class Subject:
    """One server, or one cluster.

    hosts                 a node runs on each
    folder                the data folder of each node
    item_bytes            the size of an item
    deletes_are_durable   False if a deleted item may come back after a crash, as an acknowledged message may
    """

    hosts = ("n1",)
    folder = "data"
    item_bytes = 100
    deletes_are_durable = True

    def __init__(self, world):
        self.world = world
        self.servers = {}  # the newest server object of each host
        self.log = []  # the records of the servers' logs
        self.owed, self.allowed = set(), set()  # the items that a read must return, and those that it may
        self.on_acknowledged = lambda: None
        self._ready, self._refusals = set(), {}

    # What a subclass says

    def build(self, host, request_stop):
        """Return the server of `host`, with `start` and `stop` as serving/program.py wants them."""
        raise NotImplementedError

    async def write(self, items):
        """Store these items, a dictionary from number to bytes, and return when they are durable.  Raises Refused."""
        raise NotImplementedError

    async def delete(self, numbers):
        """Delete these items, which are the oldest ones.  Raises Refused."""
        raise NotImplementedError

    async def read(self):
        """Return the bytes of all items that the server has, and leave them there.  Raises Refused."""
        raise NotImplementedError

    # Starting and stopping

    def launch(self, *names):
        """Start these nodes, and do not wait for them."""
        for name in names:
            self._ready.discard(name)
            self._refusals.pop(name, None)
            self.world.start(name, self._software)

    def is_ready(self, name):
        """Return whether a node would have written its ready file."""
        return name in self._ready and self.runs(name)

    def said(self, pattern, *names):
        """Return the lines with `pattern` in the logs of these nodes, or of all."""
        lines = (record.getMessage() for record in self.log if not names or record.host in names)
        return [line for line in lines if re.search(pattern, line)]

    async def start(self, *names):
        """Start these nodes or all, and wait until each serves or has ended.  Raises Refused if one has ended."""
        names = names or self.hosts
        self.launch(*names)
        await wait_until("the start", lambda: all(n in self._ready or not self.runs(n) for n in names), TIMEOUT_S)
        if ended := [name for name in names if not self.runs(name)]:
            raise Refused(self._refusals.get(ended[0], f"{ended[0]} has ended during its start"))

    async def stop(self, *names):
        """Stop these nodes or all gracefully, one after the other."""
        for name in filter(self.runs, names or self.hosts):
            self.world.signal(name, signal.SIGTERM)
            await wait_until(f"the stop of {name}", lambda name=name: not self.runs(name), TIMEOUT_S)

    def runs(self, name):
        return self.world.host(name).running

    async def _software(self, host):
        request_stop, stopping = stop_request()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, request_stop)
        try:
            server = self.servers[host.name] = self.build(host, request_stop)
            starting = asyncio.create_task(start_serving(server))
            await asyncio.wait([starting, stopping], return_when=asyncio.FIRST_COMPLETED)
            if starting.done():
                starting.result()
                self._ready.add(host.name)
            else:
                starting.cancel()
                await asyncio.wait([starting])
        except StartError as error:
            self._refusals[host.name] = str(error)
            sys.exit(1)
        exit_code = await stopping
        try:
            await server.stop()
        except StopRefused:  # an operator would kill it now
            exit_code = 1
        sys.exit(exit_code)

    # Items

    def item(self, number):
        return (b"item %07d " % number).ljust(self.item_bytes, b"x")

    async def put(self, numbers):
        """Store items.  They may exist from now on, and they must exist once the server has acknowledged them."""
        items = {number: self.item(number) for number in numbers}
        self.allowed |= set(items.values())
        await self.write(items)
        self.owed |= set(items.values())
        self.on_acknowledged()

    async def remove(self, numbers):
        """Delete items.  They may be gone from now on, and they must be gone once the server has acknowledged that."""
        items = set(map(self.item, numbers))
        self.owed -= items
        await self.delete(numbers)
        if self.deletes_are_durable:
            self.allowed -= items
        self.on_acknowledged()

    async def what_is_wrong(self):
        """Read all items, and return what is wrong with them, or "".  Raises Refused."""
        found = set(await self.read())
        lost, strange = self.owed - found, found - self.allowed
        return ", ".join(
            f"{len(items)} items {words}, such as {min(items)[:20]}"
            for items, words in ((lost, "are lost"), (strange, "are deleted, changed or foreign ones"))
            if items
        )

    def images(self):
        """Return all that is written on the disk of each host."""
        return {name: self.world.host(name).disk.image(lambda change: True) for name in self.hosts}

    def restore(self, images, age_s):
        """Put `images` on the hosts' disks.  `age_s` is the time of the world in which they were made."""
        for name, image in images.items():
            self.world.host(name).disk.restore(image)
            self.world.host(name).clock.offset_ms += int(age_s * 1000) + 1000


def play(kind, scenario, seed=1, level=logging.WARNING):
    """Run `scenario(subject)` in a new world with a quick network and quick disks, and return its result.

    Raises AssertionError if a server has logged a traceback, and HostFailure if it has left an exception unhandled.
    """
    network = NetworkOptions(latency_min_s=0.00005, latency_mean_s=0.00001, split=0.0)
    world = World(seed, network=network)
    world.disk_options = lambda name: DiskOptions(fsync_s=(0.001, 0.002), stall=0.0)
    subject = kind(world)
    with recorded(subject.log, level):
        result = world.run(lambda world: scenario(subject))
    tracebacks = [record.getMessage() for record in subject.log if record.exc_info]
    assert not tracebacks, f"the log has a traceback: {tracebacks[0]}"
    return result


@contextmanager
def recorded(records, level=logging.WARNING):
    """Append what the block logs at `level` or above to `records`."""

    def emit(record):
        # pytest keeps the record, and its arguments would keep a whole world alive.
        record.msg, record.args, record.host = record.getMessage(), None, running_host()
        records.append(record)

    handler, root = logging.Handler(level), logging.getLogger()
    handler.emit, former_level = emit, root.level
    root.addHandler(handler)
    root.setLevel(level)
    try:
        yield
    finally:
        root.removeHandler(handler)
        root.setLevel(former_level)
