"""Every way back into a full quorum queue loses nothing that a consumer has room for, on one node and in a cluster.

RabbitMQ 4.2.5 does the same: tests/golden/rabbit/queue_scripts.py compares it.
"""

import pytest

from minirabbit.connections.fair_share import REQUEUE_WORK, SHARE
from minirabbit.wire import methods as m
from tests.minirabbit import memory_client
from tests.minirabbit.cluster.memory_cluster import QUORUM, Cluster
from tests.minirabbit.memory_client import make_broker, publishing

WAITING = 3
BODY_BYTES = 4
LIMITS = {"messages": {"x-max-length": WAITING}, "bytes": {"x-max-length-bytes": WAITING * BODY_BYTES}}
MANY = SHARE // REQUEUE_WORK + 100
"""So many deliveries are requeued in pieces.  In a cluster, they also use up a consumer's credit."""


class Bench:
    """A full queue.  Its `worker` holds `held` messages, and WAITING more are ready."""

    def __init__(self, place, version, arguments, held):
        if place == "cluster":
            self.connect = Cluster(rabbitmq_version=version).b.client
        else:
            broker = make_broker(rabbitmq_version=version)
            self.connect = lambda: memory_client.Client(broker)
        self.bodies = [b"%04d" % number for number in range(held + WAITING)]
        self.worker = self.connect()
        self.worker.call(m.QueueDeclare(queue="q", durable=True, arguments=arguments))
        self.worker.send(m.BasicQos(prefetch_count=held), m.BasicConsume(queue="q"))
        self.worker.write(b"".join(publishing(body, "q") for body in self.bodies))
        assert len(self.deliveries(self.worker)) == held

    def deliveries(self, client):
        """Do what the server does for a client that reads, until nothing more comes.  Return the deliveries."""
        found = []
        while True:
            self.worker.broker.finish_work()
            client.session.resume_output()
            client.write(b"")
            received = client.received()
            if not received:
                return [each for each in found if isinstance(each, tuple) and isinstance(each[0], m.BasicDeliver)]
            found += received

    def drain(self, client, *then):
        """Acknowledge all that a client gets, and return the sorted bodies.  `then` follows each ack."""
        bodies = []
        while deliveries := self.deliveries(client):
            bodies += [body for _, body in deliveries]
            last, _ = deliveries[-1]
            client.send(m.BasicAck(last.delivery_tag, True), *then)
        return sorted(bodies)

    def count_ready(self):
        (reply,) = self.connect().call(m.QueueDeclare(queue="q", passive=True))
        return reply.message_count


@pytest.fixture(params=["one node", "cluster"])
def place(request):
    return request.param


def nack_all(held):
    return [m.BasicNack(held, multiple=True, requeue=True)]


WAYS_BACK = {
    "a nack for each": lambda held: [m.BasicNack(tag, requeue=True) for tag in range(1, held + 1)],
    "a reject for each": lambda held: [m.BasicReject(tag, requeue=True) for tag in range(1, held + 1)],
    "one nack": nack_all,
    "a recover": lambda held: [m.BasicRecover(requeue=True)],
}


@pytest.mark.parametrize("version", ["3.13", "4.2"])
@pytest.mark.parametrize("limit", LIMITS)
@pytest.mark.parametrize("way", WAYS_BACK)
def test_a_consumer_gets_all_that_it_returns_and_all_that_waits(place, version, limit, way):
    bench = Bench(place, version, QUORUM | LIMITS[limit], held=2)
    bench.worker.send(*WAYS_BACK[way](2))
    assert bench.drain(bench.worker) == bench.bodies


def test_a_requeue_in_a_transaction_loses_nothing(place):
    bench = Bench(place, "3.13", QUORUM | LIMITS["messages"], held=2)
    bench.worker.send(m.TxSelect(), *nack_all(2), m.TxCommit())
    assert bench.drain(bench.worker, m.TxCommit()) == bench.bodies


@pytest.mark.heavy
@pytest.mark.parametrize("limit", LIMITS)
def test_a_requeue_in_pieces_loses_nothing(place, limit):
    bench = Bench(place, "3.13", QUORUM | LIMITS[limit], held=MANY)
    bench.worker.send(*nack_all(MANY))
    assert bench.drain(bench.worker) == bench.bodies


@pytest.mark.parametrize("held", [20, MANY])
@pytest.mark.parametrize("single_active", [False, True])
def test_another_consumer_gets_all_that_a_closed_channel_held(place, single_active, held):
    bench = Bench(place, "3.13", QUORUM | LIMITS["messages"] | {"x-single-active-consumer": single_active}, held)
    other = bench.connect()
    other.send(m.BasicConsume(queue="q"))
    bench.worker.send(m.ChannelClose())
    assert bench.drain(other) == bench.bodies


def test_another_consumer_gets_all_that_a_lost_node_held():
    bench = Bench("cluster", "3.13", QUORUM | LIMITS["messages"], held=20)
    cluster = bench.worker.node.cluster
    other = cluster.c.client()
    other.send(m.BasicConsume(queue="q"))
    cluster.b.is_frozen = True
    cluster.wait(6000)
    assert bench.drain(other) == bench.bodies


@pytest.mark.parametrize("limit", LIMITS)
def test_the_limit_holds_again_when_the_last_consumer_has_gone(place, limit):
    bench = Bench(place, "3.13", QUORUM | LIMITS[limit], held=20)
    bench.worker.send(m.ChannelClose())
    assert bench.count_ready() == WAITING


@pytest.mark.parametrize("limit", LIMITS)
def test_a_consumer_that_does_not_read_raises_the_limit_only_by_its_prefetch(limit):
    bench = Bench("one node", "3.13", QUORUM | LIMITS[limit], held=5)
    bench.worker.session.pause_output()
    bench.worker.send(*nack_all(5))
    bench.connect().write(publishing(b"more", "q") * 50)
    assert bench.count_ready() == 5 + WAITING


def test_a_classic_queue_drops_what_a_requeue_makes_too_many(place):
    bench = Bench(place, "3.13", LIMITS["messages"], held=2)
    bench.worker.send(*nack_all(2))
    assert bench.drain(bench.worker) == bench.bodies[2:]


@pytest.mark.parametrize(("version", "kept"), [("3.13", WAITING), ("4.2", WAITING + 1)])
def test_a_full_quorum_queue_refuses_dead_letters_although_rabbitmq_accepts_them(place, version, kept):
    bench = Bench(place, version, QUORUM | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}, held=20)
    full = QUORUM | LIMITS["messages"] | {"x-overflow": "reject-publish"}
    bench.worker.send(m.QueueDeclare(queue="dead", durable=True, arguments=full), m.BasicNack(20, True, requeue=False))
    assert bench.connect().call(m.QueueDeclare(queue="dead", passive=True)) == [m.QueueDeclareOk("dead", kept, 0)]
