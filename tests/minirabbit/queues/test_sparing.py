"""A length limit drops nothing that a busy worker has room for, as in RabbitMQ 4.2.5, and stays a limit."""

from random import Random
from unittest.mock import patch

import pytest

from minirabbit.queues import limits, ready_messages
from minirabbit.queues.sparing import UNSENT_MAX
from minirabbit.wire import methods as m
from tests.minirabbit import memory_client
from tests.minirabbit.cluster.memory_cluster import KINDS, Cluster
from tests.minirabbit.memory_client import make_broker, publishing
from tests.minirabbit.queues.rig import Client, Host, publish

LARGE = [bytes(100)] * 10
SMALL = [b"s"] * 10


class Bench:
    """A queue whose worker holds one message, and reads no more."""

    def __init__(self, place):
        if place == "cluster":
            self.connect = Cluster(rabbitmq_version="4.2").b.client
        else:
            broker = make_broker(rabbitmq_version="4.2")
            self.connect = lambda: memory_client.Client(broker)

    def start(self, arguments, prefetch, no_ack=False, is_global=False):
        self.worker = self.connect()
        self.worker.call(m.QueueDeclare(queue="q", durable=True, arguments=arguments))
        self.worker.send(m.BasicQos(0, prefetch, is_global), m.BasicConsume(queue="q", consumer_tag="c", no_ack=no_ack))
        self.publish([bytes(1000)])
        self.worker.session.pause_output()

    def publish(self, bodies, **properties):
        """Publish these bodies, and return how many messages are ready."""
        client = self.connect()
        client.write(b"".join(publishing(body, "q", **properties) for body in bodies))
        (reply,) = client.call(m.QueueDeclare(queue="q", passive=True))
        return reply.message_count


@pytest.fixture(params=["one node", "cluster"])
def bench(request, monkeypatch):
    monkeypatch.setattr("minirabbit.cluster.queue_server.CREDIT_BYTES", 1)  # the first delivery uses it up
    return Bench(request.param)


@pytest.mark.parametrize(
    ("options", "spared"),
    [
        ({"prefetch": 20}, 19),
        ({"prefetch": 20, "is_global": True}, 19),
        ({"prefetch": 0}, UNSENT_MAX),
        ({"prefetch": 1000}, UNSENT_MAX),
        ({"prefetch": 1, "no_ack": True}, UNSENT_MAX),
    ],
)
def test_a_classic_queue_grows_by_the_room_of_a_worker_that_never_reads(bench, options, spared):
    bench.start({"x-max-length": 10}, **options)
    assert bench.publish(SMALL * 25) == 10 + spared


@pytest.mark.parametrize("leaving", [m.BasicCancel("c"), m.ChannelClose()], ids=["cancel", "close"])
@pytest.mark.parametrize("single_active", [False, True])
def test_the_limit_of_a_classic_queue_holds_again_when_that_worker_leaves(bench, leaving, single_active):
    bench.start({"x-max-length": 3, "x-single-active-consumer": single_active}, prefetch=20)
    before = bench.publish(SMALL)
    bench.worker.send(leaving)
    assert (before, bench.publish([])) == (10, 3)


def test_a_classic_queue_spares_nothing_for_a_closing_consumer():
    queue = Host().queue(max_length=1)
    closing = Client(prefetch=5)
    queue.add_consumer(closing)
    closing.begin_to_close()
    publish(queue, *"abc")
    assert queue.ready_count == 1


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("bodies", "kept"), [(LARGE + SMALL, 20), (SMALL + LARGE, 11)], ids=["large", "small"])
def test_the_spared_messages_count_at_their_real_sizes(bench, kind, bodies, kept):
    bench.start(KINDS[kind] | {"x-max-length-bytes": 100}, prefetch=11)
    assert bench.publish(bodies) == kept


@pytest.mark.parametrize("arguments", [KINDS["quorum"], {"x-max-priority": 9}], ids=list(KINDS))
@pytest.mark.parametrize(("first", "second"), [(1, 9), (9, 1)])
def test_later_messages_of_another_priority_do_not_displace_the_spared_ones(bench, arguments, first, second):
    bench.start(arguments | {"x-max-length-bytes": 100}, prefetch=11)
    bench.publish(LARGE, priority=first)
    assert bench.publish(SMALL, priority=second) == 20


def test_a_large_message_that_the_worker_returns_displaces_no_small_ones(bench):
    bench.start(KINDS["quorum"] | {"x-max-length-bytes": 100}, prefetch=1)
    bench.publish(SMALL)
    bench.worker.send(m.BasicNack(1, requeue=True))
    assert bench.publish([]) == 11


@pytest.mark.parametrize("kind", KINDS)
def test_a_publish_into_a_full_queue_visits_no_consumer(kind):
    queue = Host().queue(durable=True, queue_type=kind, max_length=1)
    for _ in range(5):
        queue.add_consumer(Client(prefetch=1))
    publish(queue, *"abcdefg")
    with patch.object(type(queue), "spared_for") as visit:
        publish(queue, "h")
    assert (queue.ready_count, visit.call_count) == (1, 0)


@pytest.mark.parametrize("kind", KINDS)
def test_the_running_totals_equal_a_new_count_also_while_messages_are_paged_out(kind, monkeypatch):
    monkeypatch.setattr(ready_messages, "RESIDENT_MAX", 3)
    random = Random(1)
    queue = Host().queue(durable=True, queue_type=kind, max_length_bytes=100)
    queue.ready.bytes_behind(0)  # the sizes are recorded from here on
    clients = [Client(prefetch=prefetch) for prefetch in (1, 2, 5)]
    sizes = []
    for number in range(1000):
        client = random.choice(clients)
        match random.randrange(12):
            case 0 if client.queue is None:
                queue.add_consumer(client)
            case 0:
                queue.remove_consumer(client)
            case 1:
                client.set_paused(not client.paused)
                queue.wake(client)
            case 2:
                client.ack()
            case _:
                sizes.append(random.randint(3, 40))
                publish(queue, str(number).zfill(sizes[-1]), persistent=True)
        spared = sum(map(queue.spared_for, queue.consumers))
        assert limits._count_spared(queue) == spared
        if 0 < spared < queue.ready_count:
            assert queue.bytes_without(spared) == sum(sizes[spared - queue.ready_count :]) <= 100
