"""Dead letters, policies and expiry, between the kinds of queues and between nodes."""

import pytest

from minirabbit.cluster.proxies import LOG
from minirabbit.wire import methods as m
from tests.minirabbit.cluster.memory_cluster import QUORUM, bodies_of, commands_of
from tests.minirabbit.cluster.rig import TO_ALL, bound, reject

AT_LEAST_ONCE = {**QUORUM, **TO_ALL, "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}


def held(cluster):
    return [node.queue("source").held_letters.ready_count for node in cluster]


@pytest.mark.parametrize(
    "source", [TO_ALL, {**QUORUM, **TO_ALL}, AT_LEAST_ONCE], ids=["classic", "quorum", "at least once"]
)
def test_each_kind_of_target_gets_each_dead_letter_once(cluster, source):
    cluster.c.client().declare("source", source)
    targets = {"quorum": (cluster.a, QUORUM), "same home": (cluster.c, {}), "other home": (cluster.a, {})}
    for name, (node, arguments) in targets.items():
        bound(node, name, arguments)
    client = cluster.b.client()
    reject(client, b"1", b"2")
    cluster.wait(2000)
    assert [node.queue("quorum").ready_count for node in cluster] == [2] * 3
    assert [client.drain(name) for name in targets] == [[b"1", b"2"]] * 3


def test_a_request_sees_at_once_the_dead_letter_of_a_classic_queue_with_the_same_home(cluster):
    client = cluster.b.client()
    cluster.c.client().declare("source", TO_ALL)
    bound(cluster.c, "target")
    client.fill("source", b"x")
    client.call(m.BasicGet(queue="source"))
    assert bodies_of(client.call(m.BasicReject(1, False), m.BasicGet(queue="target"))) == [b"x"]


def test_a_held_letter_waits_until_its_classic_target_has_room(cluster):
    client = cluster.b.client()
    client.declare("source", AT_LEAST_ONCE)
    bound(cluster.c, "target", {"x-max-length": 1, "x-overflow": "reject-publish"})
    reject(client, b"1", b"2", b"3")
    taken = []
    for left in (2, 1, 0):
        cluster.wait(1500)
        assert held(cluster) == [left] * 3
        taken += client.drain("target")
    assert taken == [b"1", b"2", b"3"]


def test_a_full_classic_target_is_not_offered_a_letter_that_it_would_dead_letter(cluster):
    client = cluster.b.client()
    client.declare("source", AT_LEAST_ONCE)
    overflow = {"x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "amq.direct"}
    bound(cluster.c, "target", {"x-max-length": 0, **overflow})
    reject(client, b"x")
    cluster.wait(1000)
    assert (held(cluster), cluster.c.queue("target").dead_lettered) == ([1] * 3, 0)


def test_a_letter_is_held_and_not_offered_again_until_the_log_knows_that_its_target_has_it(cluster):
    client, c = cluster.b.client(), cluster.c
    client.declare("source", AT_LEAST_ONCE)
    bound(c, "target")
    c.is_muted, c.proposed = True, []
    reject(client, b"x")
    cluster.wait(2000)
    assert (held(cluster), c.queue("target").ready_count, commands_of(c.proposed[0])[0][2:]) == ([1] * 3, 1, (1, 1, 2))
    c.is_muted = False
    cluster.wait(1000)
    assert (held(cluster), c.queue("target").ready_count) == ([0] * 3, 1)


def test_a_letter_is_offered_again_if_a_pause_has_lost_the_report_that_its_target_has_it(cluster):
    client, c = cluster.b.client(), cluster.c
    client.declare("source", AT_LEAST_ONCE)
    bound(c, "target")
    c.is_muted = True
    reject(client, b"x")
    c.is_muted = False
    c.member.pause("of a test")
    cluster.wait(1000)
    assert (held(cluster), c.queue("target").ready_count) == ([0] * 3, 2)


def test_a_letter_is_held_while_the_home_of_its_target_is_away(cluster):
    client = cluster.b.client()
    client.declare("source", AT_LEAST_ONCE)
    bound(cluster.c, "target")
    cluster.c.is_frozen = True
    reject(client, b"x")
    cluster.wait(1000)
    cluster.start("c")
    cluster.wait(2000)
    assert (held(cluster), client.drain("target")) == ([0] * 3, [b"x"])


def test_a_policy_reaches_the_queues_that_exist_and_those_that_come(cluster, kind):
    client = cluster.c.client()
    client.declare("old", kind)
    cluster.a.change("put_policy", "/", "short", ".*", {"max-length": 1}, 0, "all")
    client.declare("new", kind)
    for name in ("old", "new"):
        client.fill(name, b"1", b"2")
    assert (client.drain("old"), client.drain("new")) == ([b"2"], [b"2"])


def test_a_queue_expires_everywhere_and_a_declaration_through_any_node_counts_as_use(cluster, kind):
    cluster.c.client().declare("q", {**kind, "x-expires": 1000})
    cluster.tick(999)
    cluster.b.client().counts("q")
    cluster.tick(999)
    assert [node.queue_names() for node in cluster] == [["q"]] * 3
    cluster.tick(1)
    assert [(node.queue_names(), node.replica.queues, node.home.queues) for node in cluster] == [([], {}, {})] * 3


def test_a_queue_that_is_deleted_with_its_last_consumer_is_gone_everywhere(cluster):
    cluster.c.client().declare("q", durable=False, auto_delete=True)
    client = cluster.b.client()
    client.consume("q")
    client.call(m.BasicCancel("c"))
    assert [node.queue_names() for node in cluster] == [[]] * 3


@pytest.mark.parametrize("successors", [[], ["q"]])
def test_the_end_of_a_deleted_queue_does_not_take_a_new_one_of_its_name(cluster, successors):
    client, c = cluster.c.client(), cluster.c
    client.declare("q")
    old = c.queue("q")
    c.outboxes[LOG].tell("remove", 1)
    cluster.settle()
    for name in successors:
        client.declare(name)
    old.host.remove_queue(old, "expired")
    cluster.settle()
    assert (old.deleted, c.queue_names()) == (True, successors)


def test_a_node_counts_the_quorum_queues_and_only_its_own_classic_queues_as_real(cluster):
    for node, name, arguments in ((cluster.a, "quorum", QUORUM), (cluster.b, "b", {}), (cluster.c, "c", {})):
        node.client().declare(name, arguments)
    assert [(queue.name, queue.survives_restart) for queue in cluster.b.broker.real_queues()] == [
        ("quorum", False),
        ("b", True),
    ]


def test_letters_wait_in_order_for_the_home_of_their_target_and_count_as_memory(cluster):
    client = cluster.b.client()
    client.declare("source", TO_ALL)
    bound(cluster.c, "target")
    for _ in range(2):
        cluster.c.is_frozen = True
        reject(client, b"under way")
        cluster.b.drop(3)
        cluster.c.inbox.clear()
        reject(client, b"waiting")
        assert cluster.b.broker.memory_bytes() > 0
        cluster.c.is_frozen = False
        cluster.link(cluster.b, cluster.c)
        cluster.settle()
        assert (client.drain("target"), cluster.b.broker.memory_bytes()) == ([b"under way", b"waiting"], 0)


def test_waiting_letters_are_dropped_with_their_target(cluster):
    client, b = cluster.b.client(), cluster.b
    client.declare("source", TO_ALL)
    bound(cluster.c, "target")
    b.drop(3)
    reject(client, b"x")
    cluster.c.client().call(m.QueueDelete(queue="target"))
    cluster.tick()
    assert (b.member.transit.lines, list(b.definitions.kept)) == ({}, [("queue", ("/", "source"))])


def test_a_letter_that_a_full_target_refuses_is_dropped(cluster, kind):
    client = cluster.b.client()
    client.declare("source", TO_ALL)
    bound(cluster.c, "target", {**kind, "x-max-length": 1, "x-overflow": "reject-publish"})
    reject(client, b"1", b"2")
    assert (client.drain("target"), cluster.b.broker.memory_bytes()) == ([b"1"], 0)


def get_behind_expired(cluster, node, arguments):
    """Return what a client of this node gets from a queue of node a, in which 1,000 expired messages come first."""
    owner = cluster.a.client()
    owner.declare("source", {**TO_ALL, **arguments})
    owner.fill("source", *[b"expired"] * 1000, expiration="5")
    owner.fill("source", b"live")
    cluster.clock.ms += 10
    return node.client().call(m.BasicGet(queue="source"))


@pytest.mark.parametrize("node", "ab")
def test_basic_get_waits_for_the_live_message_behind_expired_ones(cluster, kind, node):
    assert bodies_of(get_behind_expired(cluster, getattr(cluster, node), kind)) == [b"live"]


@pytest.mark.parametrize("count", [1, 600])
@pytest.mark.parametrize(
    "removal", [m.ExchangeDelete(exchange="letters"), m.QueueUnbind(queue="target", exchange="letters")]
)
@pytest.mark.parametrize("node", "ab")
def test_dead_letters_take_the_route_that_existed_when_they_were_rejected(cluster, kind, node, removal, count):
    owner, client = cluster.a.client(), getattr(cluster, node).client()
    owner.declare("source", {"x-dead-letter-exchange": "letters", **kind})
    owner.declare("target")
    owner.call(m.ExchangeDeclare(exchange="letters", type="fanout"), m.QueueBind(queue="target", exchange="letters"))
    owner.fill("source", *[b"x"] * count)
    client.consume("source")
    client.call(m.BasicNack(0, True, False), removal)
    cluster.wait(1000)
    assert owner.counts("target") == (count, 0)
