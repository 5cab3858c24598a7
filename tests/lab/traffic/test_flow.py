"""The traffic of one server in virtual time, against a store in memory that knows what it has lost and duplicated."""

import asyncio
import pickle
from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from chaos.frame import cancel
from lab.traffic import flow as flow_module
from lab.traffic.client import Client
from lab.traffic.flow import Flow, Workload
from simulation.world import World

WORKLOAD = Workload()


class Store:
    """The orders of a server, and the truth about them."""

    def __init__(self):
        self.orders, self.lost, self.duplicated = Counter(), set(), set()
        self.is_up = self.is_readable = True
        self.delay_s = 0.01  # of each acknowledgement

    def client(store):
        class StoreClient(Client):
            def lanes(self):
                return 3

            async def send(self, number):
                if not store.is_up:
                    raise ConnectionRefusedError("it is down")
                store.orders[number] += 1
                if store.orders[number] > 1:
                    store.duplicated.add(number)
                await asyncio.sleep(store.delay_s)

            async def read_back(self, reading):
                if not (store.is_up and store.is_readable):
                    raise ConnectionRefusedError("it is down")
                copy = store.orders.copy()
                await asyncio.sleep(0.5)  # more orders are acknowledged meanwhile
                reading.found.update(copy)
                reading.lost = reading.missing
                for number in [number for number in store.orders if number < self.ledger.floor]:
                    del store.orders[number]

        return StoreClient


@pytest.fixture
def play(monkeypatch):
    """Return a function that runs `story(store, flow)` in virtual time, while the flow sends to the store."""
    monkeypatch.setattr(flow_module, "time", SimpleNamespace(time=lambda: asyncio.get_running_loop().time()))

    def run(story):
        async def scenario(world):
            store = Store()
            flow = Flow(store.client(), "traffic", list, 0, WORKLOAD)
            running = asyncio.create_task(flow.run())
            await story(store, flow)
            assert await cancel([running]) == []

        World(seed=1).run(scenario, until=4000)

    return run


async def checked(flow):
    await flow.check()
    return flow.status()["check"]


@pytest.mark.heavy
def test_after_an_hour_of_faults_the_counts_are_exact_and_nothing_has_grown(play):
    async def story(store, flow):
        random, sizes = Random(1), []
        for _ in range(120):
            fault = random.choice(["down", "slow", "unreadable", "loss", "none"])
            store.is_up, store.is_readable = fault != "down", fault != "unreadable"
            store.delay_s = 1.6 if fault == "slow" else 0.01
            for number in sorted(set(store.orders) - store.duplicated)[-50:-45] if fault == "loss" else ():
                store.lost.add(number)
                del store.orders[number]
            await asyncio.sleep(5)
            store.is_up, store.is_readable, store.delay_s = True, True, 0.01
            await asyncio.sleep(25)
            sizes.append((len(store.orders), len(pickle.dumps((flow.ledger, flow.status())))))

        result = await checked(flow)
        assert (result["lost"], result["doubled"], result["unreadable"]) == (len(store.lost), len(store.duplicated), 0)
        assert min(result["lost"], result["doubled"]) > 50 and flow.status()["acknowledged"] > 30_000
        assert max(orders for orders, _ in sizes) <= 4 * WORKLOAD.kept
        assert max(size for _, size in sizes[60:]) < 1.2 * max(size for _, size in sizes[:30])

    play(story)


def test_an_outage_is_measured_and_its_orders_are_not_called_lost(play):
    async def story(store, flow):
        await asyncio.sleep(10)
        store.is_up = False
        await asyncio.sleep(7)
        result, status = await checked(flow), flow.status()
        assert (result["verdict"], result["lost"], result["unreadable"]) == ("unreadable", 0, status["acknowledged"])
        assert (status["error"], status["rate"][-1][1]) == ("it is down", 0)

        store.is_up = True
        await asyncio.sleep(5)
        result, status = await checked(flow), flow.status()
        assert (result["verdict"], status["outage_s"], status["error"]) == ("ok", 0, "")
        assert status["longest_outage_s"] == pytest.approx(7, abs=0.3)
        assert status["failed"] == sum(failed for _, _, failed in status["rate"]) > 0

    play(story)


@pytest.mark.heavy
def test_the_lanes_wait_instead_of_forgetting_orders_that_were_never_read_back(play):
    async def story(store, flow):
        store.is_readable = False
        await asyncio.sleep(900)
        assert len(store.orders) == flow.status()["acknowledged"] == WORKLOAD.kept_max
        del store.orders[0]
        store.is_readable = True
        await asyncio.sleep(20)
        assert flow.status()["acknowledged"] > WORKLOAD.kept_max
        assert (await checked(flow))["lost"] == 1

    play(story)


def test_a_lost_order_stays_lost_while_nothing_can_be_read_but_not_if_it_comes_back(play):
    async def story(store, flow):
        await asyncio.sleep(5)
        del store.orders[3]
        assert (await checked(flow))["lost_numbers"] == [3]
        store.is_readable = False
        assert (await checked(flow))["lost"] == 1
        store.is_readable, store.orders[3] = True, 1
        assert (await checked(flow))["verdict"] == "ok"

    play(story)
