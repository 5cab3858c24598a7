"""The keys in the header BCC route a message and its dead letter, and no client sees them."""

from random import Random

import pytest

from minirabbit.definitions.refusals import PSEUDO_QUEUE
from minirabbit.wire import methods as m
from minirabbit.wire.properties import make_header, properties_of, without_bcc
from simulation.disk import DiskOptions, SimulatedDisk
from tests.minirabbit.brokers import broker_on
from tests.minirabbit.cluster.memory_cluster import QUORUM, Cluster
from tests.minirabbit.memory_client import Client, make_broker, publishing

AT_LEAST_ONCE = {**QUORUM, "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
BLIND = {"BCC": ["jobs"], "n": 1}


def headers_after(client, frames):
    """Send frames, and return the headers of the messages that the client gets."""
    client.write(frames)
    items = client.reader.receive(b"".join(client.session.take_output()))
    return [properties_of(header).headers for _, _, header, _ in items if header is not None]


def get(client, queue):
    return headers_after(client, m.BasicGet(queue=queue).frame(1))


def publish_blindly(client, arguments):
    """Let a message reach `jobs` by a BCC key alone.  As a dead letter, that key leads it to `failed`."""
    client.call(
        m.QueueDeclare(queue="jobs", durable=True, arguments={"x-dead-letter-exchange": "amq.direct", **arguments}),
        m.QueueDeclare(queue="failed", durable=True),
        m.QueueBind(queue="failed", exchange="amq.direct", routing_key="jobs"),
        m.QueueDeclare(queue="other", durable=True),
        m.QueueBind(queue="other", exchange="amq.direct", routing_key="new"),
    )
    client.publish(b"x", "elsewhere", headers=BLIND, delivery_mode=2)


@pytest.fixture(params=["single node", "cluster"])
def clients(request):
    """Two clients, which use different nodes in a cluster."""
    if request.param == "cluster":
        cluster = Cluster()
        return cluster.a.client(), cluster.b.client()
    broker = make_broker()
    return Client(broker), Client(broker)


@pytest.mark.parametrize("arguments", [{}, QUORUM, AT_LEAST_ONCE])
@pytest.mark.parametrize("new_key", [{}, {"x-dead-letter-routing-key": "new"}])
def test_blind_keys_route_a_dead_letter_unless_it_gets_a_new_key(clients, arguments, new_key):
    publisher, worker = clients
    publish_blindly(publisher, arguments | new_key)
    assert headers_after(worker, m.BasicConsume(queue="jobs").frame(1)) == [{"n": 1}]
    worker.call(m.BasicReject(1, requeue=False))
    reached, missed = ("other", "failed") if new_key else ("failed", "other")
    [headers] = get(worker, reached)
    assert ("BCC" in headers, headers["x-death"][0]["routing-keys"], get(worker, missed)) == (False, ["elsewhere"], [])


async def test_blind_keys_survive_a_restart():
    disk = SimulatedDisk(Random(1), DiskOptions(stall=0))
    broker = broker_on(disk)
    publish_blindly(Client(broker), {})
    broker.store.close()
    worker = Client(broker_on(disk))
    assert get(worker, "jobs") == [{"n": 1}]
    worker.call(m.BasicReject(1, requeue=False))
    assert len(get(worker, "failed")) == 1


def test_neither_a_returned_message_nor_a_direct_reply_shows_them(clients):
    requester, responder = clients
    assert headers_after(responder, publishing(key="nowhere", mandatory=True, headers=BLIND)) == [{"n": 1}]
    requester.call(m.BasicConsume(queue=PSEUDO_QUEUE, no_ack=True))
    responder.publish(key=requester.session.channels[1].reply_name, headers=BLIND)
    assert headers_after(requester, b"") == [{"n": 1}]


@pytest.mark.parametrize("properties", [{"message_id": "BCC"}, {"headers": {"inner": {"BCC": []}, "text": "BCC"}}])
def test_the_same_letters_elsewhere_in_a_header_stay(properties):
    header = make_header(0, **properties)
    assert without_bcc(header) == header
