"""A node that is restored from a snapshot cannot be told from one that has applied every entry.

The digest is made from a snapshot, so it misses whatever a snapshot forgets.  These tests compare the objects themselves.
"""

import pytest

from minirabbit.cluster import commands, snapshots
from minirabbit.cluster.snapshots import SHARED_BYTES
from minirabbit.definitions.transfer import export_definitions
from minirabbit.wire import methods as m
from minirabbit.wire.types import DEPTH_MAX
from tests.minirabbit.cluster.memory_cluster import QUORUM, Node

AT_LEAST_ONCE = {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
TO_ALL = {"x-dead-letter-exchange": "amq.fanout"}


def restored(cluster, data):
    """Return a further node that has nothing but this snapshot.  It takes no part in the cluster."""
    node = Node(cluster, "c")
    node.member.restore(data)
    return node


def fields(thing, names):
    return {name: getattr(thing, name) for name in names.split()}


def consumer_state(consumer):
    names = "number tag no_ack exclusive priority prefetch credit paused unacked stalled"
    return consumer and consumer.queue and (consumer.queue.name, fields(consumer, names))


def entry_state(entry):
    message = fields(entry.message, "address header body persistent")
    names = "expires_at_ms delivery_count redelivered position"
    return entry.queue.name, message, fields(entry, names), consumer_state(entry.consumer)


def queue_state(queue):
    counts = "published delivered delivered_no_ack redelivered acked got got_no_ack get_empty dead_lettered"
    names = "name used_at ready_count ready_bytes unacked unacked_bytes _last_position may_expire expiry_at_ms"
    held = queue.held_letters
    return {
        **fields(queue, f"{counts} {names}"),
        "rules": fields(queue.rules, "expires delivery_limit dead_letter_exchange overflow"),
        "ready": [*map(entry_state, sorted(queue.ready.returned)), *map(entry_state, queue.ready.resident)],
        "consumers": [consumer_state(each) for each in (queue.active, *queue.consumers)],
        "turns": [consumer_state(each) for line in queue.subscribers._lines for each in line],
        "held": held and (held._pause_ms, held._reached, queue_state(held)),
    }


def channel_state(channel):
    unacked = {number: entry_state(entry) for number, entry in channel.unacked.items() if not entry.queue.deleted}
    return channel.last_delivery, [consumer_state(each) for each in channel.consumers.values()], unacked


def state(node):
    """Return all that the log decides, as plain values."""
    replica, broker = node.replica, node.broker
    return {
        **fields(replica, "applied last_change cluster_id last_queue"),
        **fields(broker, "records queue_count parameters global_parameters"),
        "now_ms": replica.services.now_ms,
        "export": export_definitions(broker),
        "exchanges": [
            (host.name, fields(each, "name kind durable auto_delete internal arguments"))
            for host in broker.virtual_hosts.values()
            for each in host.routing.exchanges.values()
        ],
        "bindings": sorted(
            (host.name, each.source.name, each.to_queue, each.destination.name, each.key, str(dict(each.arguments)))
            for host in broker.virtual_hosts.values()
            for each in host.routing.bindings()
        ),
        "proxies": {
            number: (each.host.name, each.owner and each.owner.key, fields(each, "name home durable auto_delete arguments"))
            for number, each in replica.proxies.items()
        },
        "owners": {key: list(owner.exclusive_queues) for key, owner in replica.owners.items()},
        "members": {
            number: (
                fields(each, "id settings last_sequence is_up"),
                {n: channel_state(c) for n, c in each.clients.channels.items()},
            )
            for number, each in replica.machine.incarnations.items()
        },
        "queues": {number: queue_state(queue) for number, queue in replica.queues.items()},
        "timers": [(at, type(queue), queue.name, callback) for at, queue, callback in replica.services.timers.pending()],
    }  # fmt: skip


def define(cluster):
    """Make definitions of every kind, and delete some again."""
    b, client = cluster.b, cluster.b.client()
    for change in (
        ("put_vhost", "other", {"description": "a second one"}, "guest"),
        ("put_user", "ann", ["management"], "", ""),
        ("put_permission", "ann", "other", "a", "b", "c"),
        ("put_policy", "/", "limit", "^policed$", {"delivery-limit": 3, "expires": 60_000}, 0, "all"),
        ("put_parameter", "operator_policy", "/", "cap", {"pattern": "^policed$", "definition": {"expires": 50_000}}),
        ("put_global_parameter", "kept", [1]),
        ("put_global_parameter", "deleted", 2),
        ("delete_global_parameter", "deleted"),
    ):
        b.change(*change).result()
    client.declare("policed", QUORUM)
    client.declare("exclusive", durable=False, exclusive=True)
    client.declare("transient", {"x-max-length": 5}, durable=False, auto_delete=True)
    b.client(vhost="other").declare("policed", QUORUM)
    client.send(
        m.ExchangeDeclare(exchange="internal", type="headers", internal=True, arguments={"alternate-exchange": "x"}),
        m.ExchangeDeclare(exchange="durable", type="topic", durable=True),
        m.ExchangeDeclare(exchange="fleeting", auto_delete=True),
        m.ExchangeBind(destination="internal", source="durable", routing_key="a.#"),
        m.QueueBind(queue="transient", exchange="internal", arguments={"x-match": "any", "colour": "red"}),
    )


def deliver(cluster):
    """Leave consumers and deliveries in every state."""
    one, other = cluster.a.client(), cluster.b.client()
    one.declare("work", {**QUORUM, "x-delivery-limit": 5, "x-message-ttl": 9000})
    one.declare("single", {**QUORUM, "x-single-active-consumer": True})
    one.declare("turns", QUORUM)
    one.declare("deleted", QUORUM)
    one.fill("work", *(b"%d" % number for number in range(9)))
    one.fill("deleted", b"held")
    one.call(*[m.BasicGet(queue="work")] * 5, m.BasicGet(queue="deleted"), m.BasicGet(queue="work", no_ack=True))
    one.call(m.BasicAck(4), m.BasicGet(queue="single"), m.QueueDelete(queue="deleted"))
    other.call(m.BasicQos(prefetch_count=1))
    other.consume("work", "cancelled")
    other.call(m.BasicCancel("cancelled"))
    other.consume("work", "stalled", exclusive=True)
    one.call(m.BasicReject(3), m.BasicReject(1), m.BasicReject(2), m.BasicGet(queue="work"))
    for client in (other, one):
        client.consume("single", "single")
        client.consume("turns", "turns", no_ack=client is other)
    one.consume("turns", "low", arguments={"x-priority": -1})
    one.fill("turns", b"first", b"second", b"third")


def hold_letters(cluster):
    """Let a queue hold dead letters that one target has and another refuses."""
    client = cluster.b.client()
    client.declare("source", {**QUORUM, **AT_LEAST_ONCE, **TO_ALL, "x-message-ttl": 100})
    client.declare("roomy", QUORUM)
    client.declare("full", {**QUORUM, "x-max-length": 1, "x-overflow": "reject-publish"})
    client.call(*(m.QueueBind(queue=name, exchange="amq.fanout") for name in ("roomy", "full")))
    client.fill("source", b"1", b"2", b"3")
    cluster.wait(1000)


def lose_a_node(cluster):
    cluster.c.member.begin_to_stop()
    cluster.c.member.leave()
    cluster.settle()


@pytest.mark.parametrize("history", [define, deliver, hold_letters, lose_a_node])
def test_a_restored_node_has_the_state_of_one_that_has_applied_every_entry(cluster, history):
    history(cluster)
    copy = restored(cluster, cluster.a.snapshot())
    assert (state(copy), copy.replica.digest()) == (state(cluster.a), cluster.a.replica.digest())


def test_nothing_is_left_of_an_earlier_snapshot(cluster):
    empty = cluster.a.snapshot()
    for history in (define, deliver, hold_letters):
        history(cluster)
    node = restored(cluster, empty)
    node.broker.users.loopback_only = loopback_only = {"ann"}
    for data in (cluster.a.snapshot(), empty, cluster.a.snapshot(), empty):
        node.replica.bytes_since_snapshot = node.replica.backlog.size_bytes = 1
        node.member.restore(data)
        assert state(node) == state(restored(cluster, data))
        assert (
            node.replica.bytes_since_snapshot,
            node.replica.backlog.size_bytes,
            node.broker.users.loopback_only,
        ) == (
            0,
            restored(cluster, data).replica.backlog.size_bytes,
            loopback_only,
        )
    assert (node.broker.policies.of("/"), node.broker.operator_policies.of("/")) == ([], [])


def test_a_node_that_is_restored_at_any_index_goes_on_like_the_others(cluster):
    deliver(cluster)
    hold_letters(cluster)
    cluster.b.client().drain("full")
    cluster.wait(1000)
    lose_a_node(cluster)
    node = Node(cluster, "c")
    for index, entry in enumerate(cluster.log, 1):
        node.replica.apply(index, entry)
        node.member.restore(node.snapshot())
    assert state(node) == state(cluster.a)


def test_a_snapshot_has_the_state_of_its_moment_although_it_is_encoded_later(cluster):
    deliver(cluster)
    before, digest, slices = state(cluster.a), cluster.a.replica.digest(), snapshots.capture(cluster.a.replica)
    cluster.append(cluster.start("b").proposed[0])
    cluster.a.client().drain("work")
    assert (state(restored(cluster, b"".join(slices))), cluster.a.replica.digest() == digest) == (before, False)


@pytest.mark.parametrize("batch_bytes", [1, 3000, commands.BATCH_BYTES])
def test_bodies_around_the_shared_size_come_back_and_only_large_ones_are_stored_once(cluster, monkeypatch, batch_bytes):
    client, names = cluster.b.client(), ("x", "y", "z")
    for name in names:
        client.declare(name, QUORUM)
        client.call(m.QueueBind(queue=name, exchange="amq.fanout"))
    sizes = [SHARED_BYTES + excess for excess in (-1, 0, 1, 0, -1, 1)]
    shared, own = (
        [bytes([first + index]) * size for index, size in enumerate(sizes)] for first in (ord("A"), ord("a"))
    )
    for of_all, of_one in zip(shared, own, strict=True):
        client.publish(of_one, "x")
        client.publish(of_all, exchange="amq.fanout")
    client.call(m.BasicGet(queue="z"), m.BasicGet(queue="z"))
    monkeypatch.setattr(commands, "BATCH_BYTES", batch_bytes)
    data = cluster.a.snapshot()
    copy = restored(cluster, data)
    assert ([data.count(body) for body in shared], [data.count(body) for body in own]) == ([3, 1, 1, 1, 3, 1], [1] * 6)
    assert [entry.message.body for entry in copy.queue("y").in_memory()] == shared
    assert (state(copy), copy.snapshot()) == (state(cluster.a), data)


def test_a_name_that_is_no_utf_8_survives_a_snapshot(cluster):
    cluster.b.client().declare("q\udcff", QUORUM)
    assert restored(cluster, cluster.a.snapshot()).queue_names() == ["q\udcff"]


def test_a_consistent_hash_exchange_routes_alike_after_a_binding_was_removed(cluster):
    client = cluster.b.client()
    client.call(m.ExchangeDeclare(exchange="hash", type="x-consistent-hash"))
    for name, weight in (("x", "1"), ("y", "2"), ("z", "3")):
        client.declare(name, QUORUM)
        client.call(m.QueueBind(queue=name, exchange="hash", routing_key=weight))
    client.call(m.QueueUnbind(queue="y", exchange="hash", routing_key="2"))
    b = cluster.start("b")
    b.member.restore(cluster.a.snapshot())
    cluster.settle()
    spreads = []
    for client in (cluster.a.client(), b.client()):
        for key in map(str, range(20)):
            client.publish(key.encode(), key, "hash")
        spreads.append([client.drain(name) for name in "xyz"])
    assert spreads[0] == spreads[1]
    assert [bool(bodies) for bodies in spreads[0]] == [True, False, True]


@pytest.mark.parametrize(("excess", "names"), [(-1, ["q"]), (0, ["q"]), (1, [])])
def test_arguments_that_a_single_node_could_not_store_are_refused_and_all_others_survive(cluster, excess, names):
    arguments = {"value": 1}
    for _ in range(DEPTH_MAX - 2 + excess):  # a stored record adds two levels
        arguments = {"inner": arguments}
    (reply,) = cluster.b.client().call(m.QueueDeclare(queue="q", durable=True, arguments=arguments))
    copy = restored(cluster, cluster.a.snapshot())
    assert (type(reply), copy.queue_names()) == (m.QueueDeclareOk if names else m.ChannelClose, names)
    assert state(copy) == state(cluster.a)


def test_a_refused_exchange_comes_back_neither_from_the_log_nor_from_a_snapshot(cluster):
    before = export_definitions(cluster.a.broker)
    typo = m.ExchangeDeclare(exchange="x", type="x-consistent-hash", durable=True, arguments={"hash-property": "typo"})
    (reply,) = cluster.b.client().call(typo)
    assert reply.reply_code == 406
    replayed = cluster.start("b")
    cluster.settle()
    for node in (replayed, restored(cluster, cluster.a.snapshot())):
        assert export_definitions(node.broker) == before


def test_a_log_and_a_snapshot_open_with_a_policy_whose_pattern_cannot_be_matched(cluster):
    cluster.b.client().declare("q", QUORUM)
    cluster.a.change("put_policy", "/", "p", r"caf\u00e9", {"max-length": 1}, 0, "all")
    replayed = cluster.start("b")
    cluster.settle()
    assert replayed.queue_names() == restored(cluster, cluster.a.snapshot()).queue_names() == ["q"]
