"""The wait before an fsync: who gains from it, and who must not lose.  An Appender runs on a simulated disk."""

import asyncio
from collections import deque
from random import Random
from statistics import mean

import pytest

from durable import group_commit
from durable.appender import Appender
from simulation.disk import DiskOptions
from simulation.world import World

FSYNC_S = 0.004
ROUND_TRIP_S = (0.0001, 0.0006)


class Store:
    """Answers each write after its fsync.  `waits` has the time that each has taken."""

    def __init__(self, world):
        self.loop = world.loop
        self.appender = Appender(world.host("a").disk.open("log", "a"), on_durable=self.answer)
        self.waiting = deque()
        self.waits = []

    async def write(self, client):
        began = self.loop.time()
        durable = asyncio.Event()
        self.waiting.append((self.appender.append(b"x"), durable))
        self.appender.sync([client])
        await durable.wait()
        self.waits.append(self.loop.time() - began)

    def answer(self, position):
        while self.waiting and self.waiting[0][0] <= position:
            self.waiting.popleft()[1].set()


def run(load, fsync_s=FSYNC_S):
    async def scenario(world):
        store = Store(world)
        await load(store, Random(1))
        return store

    return World(1, disk=DiskOptions(fsync_s=(fsync_s, fsync_s), stall=0)).run(scenario)


def without_the_wait(load, fsync_s=FSYNC_S):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(group_commit, "WAIT_MAX_S", 0)
        return run(load, fsync_s)


def closed_loop(clients, think_s=ROUND_TRIP_S):
    async def client(store, random, name):
        while store.appender.syncs < 1000 // clients + 20:
            await asyncio.sleep(random.uniform(*think_s))
            await store.write(name)

    return lambda store, random: asyncio.gather(*(client(store, random, name) for name in range(clients)))


def random_arrivals(per_fsync):
    async def load(store, random):
        async with asyncio.TaskGroup() as group:
            for name in range(int(150 * max(1, per_fsync))):
                await asyncio.sleep(random.expovariate(per_fsync / FSYNC_S))
                group.create_task(store.write(name))

    return load


@pytest.mark.parametrize("fsync_s", [0.003, 0.01, 0.04])
@pytest.mark.parametrize("clients", [2, 3, 8, 50])
def test_over_two_thirds_of_the_clients_share_each_slow_fsync(clients, fsync_s):
    store = run(closed_loop(clients), fsync_s)
    assert len(store.waits) / store.appender.syncs > clients * 2 / 3


def test_without_the_wait_half_of_them_do():
    store = without_the_wait(closed_loop(8))
    assert len(store.waits) / store.appender.syncs == pytest.approx(4, abs=0.1)


def test_a_lone_client_never_waits_whatever_the_size_of_its_batches():
    async def load(store, random):
        for size in [10, 1] * 10:
            await asyncio.sleep(random.uniform(*ROUND_TRIP_S))
            await asyncio.gather(*(store.write("alone") for _ in range(size)))

    assert run(load).waits == without_the_wait(load).waits


def test_nobody_waits_on_a_fast_disk():
    assert run(closed_loop(8), 0.001).waits == without_the_wait(closed_loop(8), 0.001).waits


@pytest.mark.parametrize(
    "load", [*map(random_arrivals, (0.2, 1, 3, 20)), closed_loop(8, (0, 0.008)), closed_loop(8, (0, 0.05))]
)
def test_clients_that_come_at_random_wait_at_most_a_tenth_longer(load):
    assert mean(run(load).waits) < 1.1 * mean(without_the_wait(load).waits)


async def then_one_comes_back(store):
    """Let eight clients be answered, and let one of them write again.  Return its task, which waits for the others."""
    await asyncio.gather(*map(store.write, range(8)))
    task = asyncio.create_task(store.write(0))
    await asyncio.sleep(0)
    assert not store.appender.syncing
    return task


@pytest.mark.parametrize(("fsync_s", "wait_s"), [(0.004, 0.004), (3, 0.02)])
def test_a_wait_for_absent_clients_takes_as_long_as_an_fsync_but_at_most_20_ms(fsync_s, wait_s):
    async def load(store, _):
        await (await then_one_comes_back(store))

    assert run(load, fsync_s).waits[-1] == pytest.approx(wait_s + fsync_s)


@pytest.mark.parametrize("end", [Appender.close, Appender.sync_now])
def test_no_fsync_follows_a_wait_that_was_overtaken(end):
    async def load(store, _):
        task = await then_one_comes_back(store)
        end(store.appender)
        syncs = store.appender.syncs
        await asyncio.sleep(1)
        assert store.appender.syncs == syncs
        task.cancel()

    run(load)
