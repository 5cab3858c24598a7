"""The log says once for each queue why its dead letters reach no queue."""

import pytest

from minirabbit.cluster.proxies import LOG
from minirabbit.definitions.policies import Policy
from minirabbit.wire import methods as m
from tests.minirabbit.brokers import make_broker, pass_time, publish
from tests.minirabbit.cluster.memory_cluster import KINDS, QUORUM, Cluster

MISSING = {"x-dead-letter-exchange": "dlx"}
TO_DEAD = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
TO_ITSELF = {"x-dead-letter-exchange": "", "x-message-ttl": 5}
ONLY_ONE = {"x-max-length": 1, "x-overflow": "reject-publish"}
AT_LEAST_ONCE = {**QUORUM, "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once"}

DROPPED = "A dead letter of queue 'work' in vhost '/' is dropped"
NO_EXCHANGE = f"{DROPPED}: its dead-letter exchange 'dlx' does not exist"
REFUSED = f"{DROPPED} by queue 'dead', which has no room for it"
WAITING = "Dead letters of queue 'work' in vhost '/' wait: queue 'dead' is full"

each_kind = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)


def drops(caplog):
    """Return the first sentence of each warning about a dropped letter."""
    return [text.partition(".  ")[0] for text in caplog.messages if "dropped" in text]


# -- a single node --------------------------------------------------------------------------------------------------------


@pytest.fixture
def host():
    return make_broker().virtual_hosts["/"]


def declare(host, name, arguments):
    return host.declare_queue(None, name, durable=True, arguments=arguments)


def reject(queue, count=3):
    for _ in range(count):
        publish(queue.host, queue.name)
        queue.reject(queue.get(no_ack=False))
    queue.host.broker.end_turn()


@each_kind
@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (MISSING, "its dead-letter exchange 'dlx' does not exist"),
        (TO_DEAD, "the default exchange finds no queue with the name 'dead'"),
        (TO_DEAD | {"x-dead-letter-routing-key": "k" * 256}, "its dead-letter routing key has more than 255 bytes"),
        (
            {"x-dead-letter-exchange": "amq.direct"},
            "no binding of exchange 'amq.direct' leads it to a queue (its routing key is 'work')",
        ),
    ],
    ids=["no exchange", "no queue", "long key", "no binding"],
)
def test_the_reason_is_logged_once_and_every_letter_is_counted(host, caplog, kind, arguments, reason):
    work = declare(host, "work", kind | arguments)
    reject(work)
    assert (drops(caplog), work.dead_lettered) == ([f"{DROPPED}: {reason}"], 3)


@pytest.mark.parametrize(
    "death",
    [
        {"x-message-ttl": 5},
        {"x-max-length": 1},
        {"x-max-length": 1, "x-overflow": "reject-publish-dlx"},
        QUORUM | {"x-delivery-limit": 0},
    ],
    ids=["expired", "head dropped", "publish refused", "delivery limit"],
)
def test_every_kind_of_death_is_reported(host, caplog, death):
    work = declare(host, "work", MISSING | death)
    for _ in range(3):
        publish(host, "work")
    work.requeue([work.get(no_ack=False)])
    pass_time(host.broker, 10)
    assert drops(caplog) == [NO_EXCHANGE]


@each_kind
def test_a_cycle_is_named(host, caplog, kind):
    declare(host, "work", kind | TO_ITSELF)
    publish(host, "work")
    pass_time(host.broker, 10)
    assert drops(caplog) == [f"{DROPPED}: it would return to queue 'work' in a cycle, without a client that rejects it"]


def test_a_letter_that_skips_a_cycle_and_reaches_another_queue_is_not_reported(host, caplog):
    declare(host, "work", TO_ITSELF | {"x-dead-letter-exchange": "amq.fanout"})
    dead = declare(host, "dead", {})
    for name in "work", "dead":
        host.bind_queue(None, name, "amq.fanout", "")
    publish(host, "work")
    pass_time(host.broker, 10)
    assert (drops(caplog), dead.ready_count) == ([], 1)


def test_a_letter_whose_policy_is_removed_on_its_way_is_reported(host, caplog):
    host.broker.put_policy(Policy("/", "p", "^work$", {"dead-letter-exchange": "", "max-length": 0}))
    declare(host, "work", {})
    publish(host, "work")
    host.broker.delete_policy("/", "p")
    host.broker.end_turn()
    assert drops(caplog) == [f"{DROPPED}: the queue no longer has a dead-letter exchange"]


@each_kind
def test_a_full_target_is_reported(host, caplog, kind):
    declare(host, "dead", kind | ONLY_ONE)
    reject(declare(host, "work", TO_DEAD), count=4)
    assert drops(caplog) == [REFUSED]


def test_a_full_target_that_passes_the_letter_on_is_not_reported(host, caplog):
    last = declare(host, "last", {})
    passes_on = {"x-max-length": 1, "x-overflow": "reject-publish-dlx", "x-dead-letter-routing-key": "last"}
    declare(host, "dead", TO_DEAD | passes_on)
    reject(declare(host, "work", TO_DEAD))
    assert (drops(caplog), last.ready_count) == ([], 2)


@pytest.mark.parametrize("arguments", [MISSING, TO_DEAD], ids=["no exchange", "full target"])
def test_a_held_letter_is_not_called_dropped(host, caplog, arguments):
    declare(host, "dead", ONLY_ONE)
    reject(declare(host, "work", AT_LEAST_ONCE | arguments))
    assert drops(caplog) == []
    assert caplog.text.count("Dead letters of queue 'work' in vhost '/' wait") == 1


def test_a_deleted_queue_is_forgotten_so_a_new_one_of_its_name_is_reported(host, caplog):
    for _ in range(2):
        reject(declare(host, "work", MISSING))
        host.delete_queue(None, "work")
    assert drops(caplog) == [NO_EXCHANGE] * 2


# -- a cluster, whose three nodes write to one log here -------------------------------------------------------------------


def letter_warnings(caplog):
    """Return the warnings about dead letters, whether they are held or dropped."""
    return [text for text in caplog.messages if "dead letter" in text.lower()]


def reject_through(client, count=4):
    client.fill("work", *[b"job"] * count)
    client.call(*[m.BasicGet(queue="work")] * count, m.BasicNack(0, True, False))


@pytest.mark.parametrize(("kind", "nodes"), [({}, 1), (QUORUM, 3)], ids=["classic", "quorum"])
def test_each_node_that_has_the_queue_reports_once(caplog, kind, nodes):
    cluster = Cluster()
    cluster.a.client().declare("work", kind | MISSING)
    reject_through(cluster.b.client())
    assert drops(caplog) == [NO_EXCHANGE] * nodes


@pytest.mark.parametrize("target_node", "ab")
@pytest.mark.parametrize("target", KINDS)
@pytest.mark.parametrize("source", KINDS)
def test_a_full_target_is_reported_on_each_way_through_a_cluster(caplog, source, target, target_node):
    cluster = Cluster()
    getattr(cluster, target_node).client().declare("dead", KINDS[target] | ONLY_ONE)
    client = cluster.a.client()
    client.declare("work", KINDS[source] | TO_DEAD)
    reject_through(client)
    nodes = 3 if source == target == "quorum" else 1
    assert drops(caplog) == [REFUSED] * nodes


@pytest.mark.parametrize(("arguments", "warning"), [(MISSING, NO_EXCHANGE), (TO_DEAD, REFUSED)], ids=["route", "full"])
def test_a_restarted_node_reports_new_losses_but_not_those_that_it_replays(caplog, arguments, warning):
    cluster = Cluster()
    client = cluster.a.client()
    client.declare("dead", QUORUM | ONLY_ONE)
    client.declare("work", QUORUM | arguments)
    reject_through(client)
    caplog.clear()

    stopped_at = cluster.c.replica.applied
    cluster.start("c").member.replayed = stopped_at
    cluster.settle()
    assert (drops(caplog), cluster.c.queue("work").dead_lettered) == ([], 4)
    reject_through(client)
    assert drops(caplog) == [warning]


@pytest.mark.parametrize("target_node", "ab")
@pytest.mark.parametrize(("target", "nodes"), [({}, 1), (QUORUM, 3)], ids=["classic", "quorum"])
def test_each_node_that_has_a_full_target_warns_once_of_the_held_letters(caplog, target, nodes, target_node):
    cluster = Cluster()
    getattr(cluster, target_node).client().declare("dead", target | ONLY_ONE)
    client = cluster.a.client()
    client.declare("work", AT_LEAST_ONCE | TO_DEAD)
    reject_through(client)
    cluster.wait(3000)
    assert letter_warnings(caplog) == [WAITING] * nodes
    assert [node.queue("work").held_letters.ready_count for node in cluster] == [3] * 3


def test_a_held_letter_that_has_itself_filled_its_target_is_not_reported(caplog):
    cluster = Cluster()
    cluster.c.client().declare("dead", ONLY_ONE)
    client = cluster.b.client()
    client.declare("work", AT_LEAST_ONCE | TO_DEAD)
    cluster.c.is_muted = True  # so the log does not learn that the target has the letter
    reject_through(client, count=1)
    cluster.wait(2000)
    assert (cluster.c.queue("work").held_letters.ready_count, cluster.c.queue("dead").ready_count) == (1, 1)
    assert letter_warnings(caplog) == []


def test_a_full_target_is_reported_although_a_later_one_is_full_on_another_node(caplog):
    cluster = Cluster()
    for node, name in ((cluster.b, "dead"), (cluster.c, "later")):
        node.client().declare(name, ONLY_ONE)
        node.client().call(m.QueueBind(queue=name, exchange="amq.fanout"))
    client = cluster.a.client()
    client.declare("work", AT_LEAST_ONCE | {"x-dead-letter-exchange": "amq.fanout"})
    reject_through(client)
    cluster.wait(3000)
    assert sorted(letter_warnings(caplog)) == [WAITING, WAITING.replace("'dead'", "'later'")]


def test_letters_that_wait_for_a_node_are_reported_only_when_their_target_is_deleted(caplog):
    cluster = Cluster()
    dead = cluster.b.client().declare("dead")
    client = cluster.a.client()
    client.declare("work", TO_DEAD)
    cluster.b.is_frozen = True
    cluster.wait(7000)
    reject_through(client)
    assert drops(caplog) == []

    cluster.a.outboxes[LOG].tell("remove", dead)
    cluster.wait(7000)
    assert drops(caplog) == [
        "Dead letters that are dropped because their target queue is deleted: 4, such as one of queue 'work'"
    ]
