"""Simulated nodes for the tests of one mechanism at a time."""

import asyncio
from asyncio import sleep
from functools import partial
from http.client import parse_headers
from inspect import Signature, signature
from io import BytesIO
from posixpath import dirname

import pytest

from chaos.kv.scenario import NODES
from chaos.kv.simulated_cluster import BUCKET, SimulatedCluster
from chaos.planted import Change
from chaos.redis.wire import Client
from kvstore.keys import partition_of
from kvstore.storage.bitcask import Bitcask
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World
from tests.contracts.servers.kv.subjects import HTTP, OneNode

NO_TREES, NO_HINTS = "--anti-entropy-interval 0", "--hint-interval 0"


class Rig(SimulatedCluster):
    def order(self, key=b"k"):
        """Return the owners of a key, and then its fallbacks."""
        owners, _, _, fallbacks = self.nodes["n1"].view.ring.preference(partition_of(BUCKET + key), 3)
        return [*owners, *fallbacks]

    def holders(self, key=b"k"):
        return {name for name, node in self.nodes.items() if node.replica.digest(BUCKET + key)}

    def total(self, counter):
        return sum(node.counts[counter] for node in self.nodes.values())

    def copies(self):
        return sum(len(node.store) for name, node in self.nodes.items() if self.world.host(name).running)

    async def do(self, action, *names, then=1):
        for name in names:
            await self.act(action, name)
        await sleep(then)

    async def fill(self, count, value=b"v"):
        client = Client(await asyncio.open_connection(*self.address_of("n1")))
        assert set(await client.pipeline((b"SET", b"%d" % key, value) for key in range(count))) == {b"OK"}
        await sleep(0.1)

    async def repair(self):
        """Repair everywhere, and return how many bytes that has sent."""
        before = self.total("peer_bytes_sent")
        await self.world.spawn("n1", self.nodes["n1"].repairs.everywhere())
        return self.total("peer_bytes_sent") - before

    async def listed(self, name, prefix=BUCKET):
        async def collect():
            return sorted([each async for page in self.nodes[name].listing.pages(prefix, False) for each in page])

        return await self.world.spawn(name, collect())

    async def stop(self, *names):
        """Stop nodes in order."""
        for name in names:
            self.nodes[name]._request_stop(0)
        await self.until(lambda: not any(self.world.host(name).running for name in names))

    def files(self, name, folder="data"):
        """Return the content of each file of a host."""
        disk = self.world.host(name).disk
        return {path: disk.read(path) for path in disk._names if path.startswith(folder + "/")}

    def put_files(self, name, files, folder="data"):
        """Replace all that is in a folder of a host, durably."""
        disk = self.world.host(name).disk
        for path in self.files(name, folder):
            disk.unlink(path)
        for path, content in files.items():
            disk.mkdir(dirname(path))
            (file := disk.open(path, "w")).append(content)
            file.fsync_now()
            disk.fsync_dir(dirname(path))


def simulated(*options, nodes=5):
    def decorate(play):
        async def scenario(world, **parameters):
            rig = Rig(world, NODES[:nodes], " ".join(options).split())
            await rig.formed(nodes)
            await sleep(1)
            await play(rig, **parameters)

        def test(**parameters):
            world = World(1, network=NetworkOptions(), disk=DiskOptions(stall=0))
            world.run(partial(scenario, **parameters), until=400)

        test.__signature__ = Signature(
            list(signature(play).parameters.values())[1:]
        )  # so that pytest can parametrize it
        return test

    return decorate


def fails_with_bug(test, owner, function, right, wrong):
    """Plant a bug, and check that an assertion of the simulated test `test` notices it."""
    with (
        Change(getattr(owner, function), right, wrong).applied(),
        pytest.raises((AssertionError, pytest.fail.Exception)),
    ):
        test()


class WithHttp(OneNode):
    http = f"n1:{HTTP}"


async def ask(method, header="Content-Type: text/plain"):
    """Return the status and the headers of a response."""
    reader, writer = await asyncio.open_connection("n1", HTTP)
    writer.write(f"{method} /buckets/b/keys/k HTTP/1.0\r\n{header}\r\n\r\n".encode())
    response = BytesIO(await reader.read())
    writer.close()
    return int(response.readline().split()[1]), parse_headers(response)


def opened(disk, file_bytes=300, inventory=()):
    return Bitcask(disk, "d", file_bytes, lambda error: pytest.fail(str(error)), inventory)
