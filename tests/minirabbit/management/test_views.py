"""The figures of a queue follow what its clients do.  In a cluster, the queue's side has only stand-ins for them."""

from functools import partial

import pytest

from minirabbit.management.rates import Rates
from minirabbit.management.views import contents_view, iso, queue_counters
from minirabbit.wire.methods import BasicAck, BasicCancel, BasicConsume, BasicQos, QueueDeclare
from tests.minirabbit.brokers import make_broker
from tests.minirabbit.cluster.memory_cluster import KINDS, Cluster
from tests.minirabbit.memory_client import Client


class Watched:
    """The queue q and a client.  Only the test moves the clock, and takes the samples."""

    def __init__(self, broker, queue, client):
        self.broker = broker
        self.queue = queue
        self.client = client
        self.rates = Rates(lambda: [(queue, partial(queue_counters, queue))], lambda: broker.now_ms)

    def view(self):
        return contents_view(self.broker, self.queue, self.rates)

    async def idle_since_each_second(self, is_busy):
        """Take a sample.  Return `idle_since` for each of the five seconds until the next one is due."""
        await self.rates.look()
        shown = []
        for _ in range(5):
            self.broker.clock.ms += 1000
            self.broker.begin_turn()
            if is_busy:
                self.client.publish(key="q")
            shown.append(self.view().get("idle_since"))
        return shown


@pytest.fixture(params=["single node", *KINDS])
def watched(request):
    if request.param == "single node":
        client = Client(make_broker())
        client.call(QueueDeclare(queue="q"))
        return Watched(client.broker, client.session.vhost.queues["q"], client)
    cluster = Cluster(cluster_pause_after=60_000)
    cluster.a.client().declare("q", KINDS[request.param])
    return Watched(cluster.a.broker, cluster.a.queue("q"), cluster.b.client())


async def test_a_queue_is_idle_only_after_a_whole_interval_without_messages(watched):
    assert await watched.idle_since_each_second(is_busy=True) == [None] * 5  # it has no rate yet
    assert await watched.idle_since_each_second(is_busy=True) == [None] * 5
    last_publish = iso(watched.broker.now_ms)
    assert await watched.idle_since_each_second(is_busy=False) == [None] * 5  # it still has a rate
    assert await watched.idle_since_each_second(is_busy=False) == [last_publish] * 5
    assert await watched.idle_since_each_second(is_busy=True) == [None] * 5


def test_the_consumer_capacity_is_0_only_without_consumers_or_while_a_message_waits(watched):
    client = watched.client
    steps = [
        partial(client.call, BasicQos(prefetch_count=1)),
        partial(client.call, BasicConsume(queue="q", consumer_tag="c")),
        partial(client.publish, key="q"),  # the consumer is full, but nothing waits
        partial(client.publish, key="q"),
        partial(client.call, BasicAck(1)),
        partial(client.call, BasicCancel("c")),
    ]
    capacities = []
    for step in steps:
        step()
        capacities.append(watched.view()["consumer_capacity"])
    assert capacities == [0, 1, 1, 0, 1, 0]
