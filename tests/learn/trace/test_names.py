"""Labels and values say which queue, backend, consumer, partition or version they are about."""

import struct
from random import Random

import pytest

from chaos.rabbit.wire import frame, method
from kvstore import encoding, versions
from kvstore.wire import peer
from lb.backend import Address, Backend
from lb.balancing.round_robin import RoundRobin
from mini_infra.learn.trace.show.text import open_rows
from mini_infra.learn.trace.values import describe
from minirabbit.queues.consumers import Consumer
from tests.learn.trace.scripted import Script, labels, recorded

FETCH = 1
JOIN_GROUP = 11
SYNC_GROUP = 14


def sized(data, size=4):
    return len(data).to_bytes(size) + data


def kafka_request(api_key, version, body, client_id=b"shop", number=1):
    return sized(struct.pack(">hhi", api_key, version, number) + sized(client_id, 2) + body)


def fetch(offset, **header):
    body = (
        struct.pack(">iiiibi", -1, 500, 1, 1000, 0, 1) + sized(b"orders", 2) + struct.pack(">iiqi", 1, 0, offset, 1000)
    )
    return kafka_request(FETCH, 4, body, **header)


def kv_request(name, *arguments):
    packed = peer.pack([1, name, 0, arguments])
    return peer.encode_frame(0.0, [packed], len(packed))


def outermost_call(page):
    return page.code.turns[0]["calls"][0]


def test_a_backend_has_the_name_of_its_node():
    backends = [Backend(Address("127.0.0.1", port)) for port in (9001, 9002)]
    script = Script()
    script.step("lab", "ports", 9001, text="demo-1")
    script.ask(b"GET a\r\n", calls=recorded(RoundRobin(backends, Random(1)).choose, backends, b"", 0.0))
    assert outermost_call(script.page()).arguments["candidates"] == '[<Backend demo-1>, <Backend "127.0.0.1:9002">]'


def test_a_method_names_its_object():
    script = Script()
    script.ask(b"GET a\r\n", calls=recorded(Consumer("worker").has_room))
    assert outermost_call(script.page()).arguments == {"self": '<Consumer "worker">'}


def test_a_copy_and_its_vector_clock_have_letters_for_their_actors():
    milk = versions.write(versions.NOTHING, {}, 2**60, 0, (), b"milk")
    copy = encoding.encode(versions.write(milk, {}, 2**61, 0, (), b"tea"))
    script = Script()
    script.ask(kv_request("put", b"v\x92 is only a key", copy, 0), calls=recorded(encoding.decode, copy))
    page = script.page()
    call = outermost_call(page)
    assert labels(page) == ["put a:1 milk, b:2 tea, seen {a: 1, b: 2}"]
    assert call.arguments == {"copy": 'a:1 "milk", b:2 "tea", seen {a: 1, b: 2}'}
    assert (
        call.outcome
        == '→ Versions(vector={a: [1, 1], b: [2, 2]}, siblings=[<Sibling a:1 "milk">, <Sibling b:2 "tea">])'
    )


def test_only_the_root_of_a_merkle_tree_is_routine():
    script = Script()
    for depth in (0, 1):
        script.ask(kv_request("hashes", "kv-1", depth, [0]))
    assert labels(script.page()) == ["hashes depth=1 parents=[0]"]


def test_a_delivery_names_its_queue_and_goes_to_the_lane_of_its_consumer():
    script = Script()
    for queue, tag in (("jobs", "worker"), ("mails", "")):  # the broker chooses the second tag
        consume = method("basic.consume", 0, queue, tag, False, False, False, False, {})
        replies = [method("basic.consume-ok", "worker"), method("basic.deliver", "worker", 1, False, "", "")]
        script.ask(b"AMQP\0\0\x09\x01" + frame(1, 1, consume), b"".join(frame(1, 1, reply) for reply in replies))
    diagram = script.page().diagram
    deliveries = [(row.target, row.detail.split()[0]) for row in open_rows(diagram.rows) if row.text == "basic.deliver"]
    assert diagram.lanes == ["client 1", "client 2", "a"]
    assert deliveries == [("client 1", "queue=jobs"), ("client 2", "queue=mails")]


@pytest.mark.parametrize(
    ("client_ids", "lanes"),
    [
        ([b"a", b"b"], ["client a", "client a", "client b", "client b"]),
        ([b"same", b"same"], ["client 1", "client", "client 2", "client"]),
    ],
)
def test_only_a_client_id_joins_the_connections_of_a_kafka_consumer(client_ids, lanes):
    script = Script()
    for client_id in client_ids:
        script.ask(kafka_request(JOIN_GROUP, 2, bytes(18), client_id))
        script.ask(fetch(5, client_id=client_id))
    assert [row.source for row in open_rows(script.page().diagram.rows)] == lanes


@pytest.mark.parametrize(
    ("assignment", "label"),
    [
        (struct.pack(">hih6siiii", 0, 1, 6, b"orders", 2, 2, 3, -1), "SyncGroup response {orders: [2, 3]}"),
        (b"another format", "SyncGroup response"),
        (b"\xff\xffnegative version", "SyncGroup response"),
        (b"x", "SyncGroup response"),
    ],
)
def test_an_assignment_is_unpacked_if_it_is_a_consumers(assignment, label):
    script = Script()
    script.ask(kafka_request(SYNC_GROUP, 0, bytes(12)), sized(struct.pack(">ih", 1, 0) + sized(assignment)))
    assert labels(script.page())[-1] == label


def test_an_empty_poll_is_folded_unless_it_names_a_new_offset():
    script = Script()
    requests = [fetch(offset, number=number) for number, offset in enumerate((5, 5, 6, 6))]
    responses = [sized(struct.pack(">iii", number, 0, 0)) for number in range(4)]
    script.ask(b"".join(requests), b"".join(responses))
    assert labels(script.page()) == ["Fetch fetch_offset=5", "Fetch fetch_offset=6"]


def test_a_small_rate_keeps_its_digits():
    assert "".join(describe([0.0005, 1234.56789])) == "[0.0005, 1234.568]"
