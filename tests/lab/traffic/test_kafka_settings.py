"""The settings of Kafka's client, against one broker in the simulator."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from chaos.kafka.admin import TOPIC_RESOURCE
from lab.traffic.experiments.kafka import EXPERIMENTS
from lab.traffic.harness import Spoiled
from lab.traffic.kafka import MIN_ISR, Kafka
from lab.traffic.ledger import Ledger, Reading
from minikafka.client import admin
from tests.contracts.servers.kafka import subject as kafka
from tests.contracts.subject import play

NODE = {"name": "n1", "pid": 1, "state": "running"}


class Dialling(Kafka):
    """A client that can lose the response to its next order, after the broker has appended that."""

    loses_response = False

    async def connect(self, node, port="", source=None):
        streams = await asyncio.open_connection("n1", kafka.PORT)
        self.opened.callback(streams[1].transport.abort)
        return streams

    async def _produce(self, *arguments):
        response = await super()._produce(*arguments)
        if self.loses_response:
            raise TimeoutError
        return response


@asynccontextmanager
async def client(shared, **settings):
    """Yield an open client.  Those with the same `shared` belong to one run of the lab."""
    each = Dialling("traffic", lambda: [NODE], Ledger(0), settings=settings, shared=shared)
    async with each.opened:
        await each.open()
        await asyncio.sleep(1)  # the broker learns of the topic's settings
        yield each


@pytest.mark.parametrize(
    ("idempotence", "later", "copies"),
    [("off", [1, 2], {0: 1, 1: 2, 2: 1}), ("on", [1, 2], {0: 1, 1: 1, 2: 1}), ("on", [2], {0: 1, 1: 1, 2: 1})],
    ids=["a retry is doubled", "a retry is recognised", "the next order after a stop is not taken for a retry"],
)
def test_what_follows_a_lost_response(idempotence, later, copies):
    async def scenario(subject):
        await subject.start()
        shared, reading = {}, Reading(frozenset())
        async with client(shared, idempotence=idempotence) as first:
            await first.send(0)
            first.loses_response = True
            with pytest.raises(TimeoutError):
                await first.send(1)
        async with client(shared, idempotence=idempotence) as second:
            for number in later:
                await second.send(number)
            await second.read_back(reading)
        return reading.found

    assert play(kafka.OneNode, scenario) == copies


@pytest.mark.parametrize("is_killed", [False, True])
def test_the_topics_min_insync_replicas_is_put_back_at_a_stop_or_else_by_the_next_run(is_killed):
    async def scenario(subject):
        async def setting():
            await asyncio.sleep(1)
            async with subject.client() as cluster:
                found = await admin.describe_configs(cluster, TOPIC_RESOURCE, ["traffic"], [MIN_ISR.name])
            return found["traffic"][0].value

        await subject.start()
        shared = {}
        async with client(shared) as first:
            before = await setting()
            await first.apply(MIN_ISR, "3")
        async with client(shared) as second:
            assert await setting() == "3" != before
            if not is_killed:
                await second.apply(MIN_ISR, MIN_ISR.default)
        async with client({} if is_killed else shared):
            assert await setting() == before

    play(kafka.OneNode, scenario)


def test_a_cluster_that_has_grown_from_one_broker_settles_but_gets_no_fault():
    async def scenario(subject):
        await subject.start()
        async with client({}) as grown:
            grown.nodes = lambda: [NODE] * 3
            assert await grown.unsettled() == ""
        for experiment in EXPERIMENTS:
            with pytest.raises(Spoiled, match=r"replicas, and default\.replication\.factor is 1"):
                await experiment.play(SimpleNamespace(client=lambda _: client({})))

    play(kafka.OneNode, scenario)
