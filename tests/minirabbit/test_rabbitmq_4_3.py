"""What RabbitMQ 4.3 and 4.4 have changed.  The expectations come from its source and manual, not from a running server."""

from random import Random

import pytest

from minirabbit.cluster.replica import join_settings
from minirabbit.connections.channel import NOTE_EVERY_MS
from minirabbit.definitions.deprecated import DENIED_SINCE_4_3, GLOBAL_QOS, is_denied
from minirabbit.errors import PreconditionFailed
from minirabbit.queues.returns import COUNT_LIMIT, Returns
from minirabbit.settings.options import OPTIONS
from minirabbit.wire import methods as m
from minirabbit.wire.properties import properties_of
from serving.config import Given
from simulation.disk import SimulatedDisk
from tests.minirabbit import memory_client
from tests.minirabbit.brokers import broker_on, publish
from tests.minirabbit.cluster.memory_cluster import QUORUM, Cluster
from tests.minirabbit.management.rig import site

GET = m.BasicGet(queue="q")
NACK = m.BasicNack(0, multiple=True, requeue=True)


class Bench:
    """A single node or a cluster, and a client of it."""

    def __init__(self, place, version="4.4"):
        self.cluster = Cluster(rabbitmq_version=version) if place == "cluster" else None
        self.broker = self.cluster.b.broker if self.cluster else memory_client.make_broker(rabbitmq_version=version)
        self.client = self.connect()

    def connect(self):
        return self.cluster.b.client() if self.cluster else memory_client.Client(self.broker)

    def declare(self, arguments, name="q"):
        (reply,) = self.client.call(m.QueueDeclare(queue=name, durable=True, arguments=arguments))
        return reply

    def publish(self, priorities):
        """Publish a message for each digit, with that priority and that body.  A dash has no priority."""
        for digit in priorities:
            self.client.publish(digit.encode(), "q", priority=None if digit == "-" else int(digit))

    def give_back(self, how):
        """Get the first message, and return it to its queue."""
        client = self.connect()
        ((got, _),) = client.call(GET)
        if how == "lost":
            client.session.lost()
            self.client.write(b"")
        else:
            reject = m.BasicReject(got.delivery_tag, requeue=True)
            ways = {"nack": NACK, "recover": m.BasicRecover(True), "reject": reject, "close": m.ChannelClose()}
            client.call(ways[how])

    def headers(self, name="q"):
        """Return the headers of each ready message."""
        queue = self.cluster.c.queue(name) if self.cluster else self.broker.virtual_hosts["/"].queues[name]
        return [properties_of(entry.message.header).headers for entry in queue.ready.first_few(99)]

    def drain(self):
        replies = self.client.call(*[m.BasicGet(queue="q", no_ack=True)] * 20)
        return b"".join(reply[1] for reply in replies if isinstance(reply, tuple)).decode()

    def change_version(self, version):
        for name in "abc":
            self.cluster.start(name, rabbitmq_version=version)
            self.cluster.settle()
        self.client = self.connect()


@pytest.fixture(params=["node", "cluster"])
def place(request):
    return request.param


# The delivery limit


@pytest.mark.parametrize("version", ["4.3", "4.4"])
@pytest.mark.parametrize("how", ["nack", "recover"])
def test_a_release_does_not_count_for_the_limit(place, version, how):
    bench = Bench(place, version)
    bench.declare(QUORUM | {"x-delivery-limit": 0})
    bench.publish("-")
    for _ in range(3):
        bench.give_back(how)
    assert bench.headers() == [{"x-acquired-count": 3}]


@pytest.mark.parametrize("how", ["reject", "close", "lost"])
def test_a_failure_counts_for_the_limit_and_a_dead_letter_has_no_counts(place, how):
    bench = Bench(place)
    bench.declare(QUORUM, "dead")
    bench.declare(QUORUM | {"x-delivery-limit": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    bench.publish("-")
    for step in "nack", how, "nack":
        bench.give_back(step)
    assert bench.headers() == [{"x-delivery-count": 1, "x-acquired-count": 3}]
    bench.give_back(how)
    (letter,) = bench.headers("dead")
    assert (bench.headers(), letter["x-last-death-reason"]) == ([], "delivery_limit")
    assert not letter.keys() & {"x-delivery-count", "x-acquired-count"}


@pytest.mark.parametrize("version", ["3.13", "4.2"])
def test_a_nack_is_a_failure_in_the_earlier_versions(place, version):
    bench = Bench(place, version)
    bench.declare(QUORUM)
    bench.publish("-")
    bench.give_back("nack")
    assert bench.headers() == [{"x-delivery-count": 1}]


def test_a_nack_in_a_transaction_is_a_release(place):
    bench = Bench(place)
    bench.declare(QUORUM)
    bench.publish("-")
    bench.client.call(m.TxSelect(), GET, NACK, m.TxCommit())
    assert bench.headers() == [{"x-acquired-count": 1}]


@pytest.mark.parametrize(("how", "order"), [("nack", "-4"), ("reject", "4-"), ("close", "4-")])
def test_without_a_limit_only_a_released_message_goes_to_the_end(place, how, order):
    bench = Bench(place)
    bench.declare(QUORUM | {"x-delivery-limit": -1})
    bench.publish("4-")
    bench.give_back(how)
    assert bench.drain() == order


def test_the_counts_stop_before_they_outgrow_the_stored_number():
    full = Returns(COUNT_LIMIT - 1, COUNT_LIMIT - 1)
    assert full.with_one_more(is_release=True) == full.with_one_more(is_release=False) == full
    assert (full.packed(), Returns.unpacked(7)) == (2**64 - 1, Returns(releases=0, failures=7))


@pytest.mark.parametrize(
    ("ackmode", "headers"),
    [
        ("ack_requeue_true", {"x-acquired-count": 1}),
        ("reject_requeue_true", {"x-acquired-count": 1, "x-delivery-count": 1}),
    ],
)
async def test_a_get_over_http_fails_a_delivery_only_if_it_rejects(ackmode, headers):
    message = {"properties": {}, "routing_key": "q", "payload": "", "payload_encoding": "string"}
    async with site(rabbitmq_version="4.4") as (_, ask, _):
        await ask("PUT", "/queues/%2F/q", {"durable": True, "arguments": QUORUM})
        for _ in range(2):
            await ask("POST", "/exchanges/%2F/amq.default/publish", message)
        for _ in range(2):
            _, shown = await ask("POST", "/queues/%2F/q/get", {"count": 2, "ackmode": ackmode, "encoding": "auto"})
    assert [each["properties"]["headers"] for each in shown] == [headers] * 2


# Priorities


def test_a_higher_priority_always_leaves_first_and_none_counts_as_4(place):
    bench = Bench(place)
    bench.declare(QUORUM)
    bench.publish("-0195349")
    for body, priority in (b"a", 31), (b"b", 255), (b"c", 31):
        bench.client.publish(body, "q", priority=priority)
    assert bench.drain() == "abc995-4310"


@pytest.mark.parametrize("first", "-0")
def test_a_returned_message_comes_before_all_priorities(place, first):
    bench = Bench(place)
    bench.declare(QUORUM)
    bench.publish(first)
    bench.give_back("nack")
    bench.publish("19")
    assert bench.drain() == f"{first}91"


# Restarts and clusters


@pytest.mark.parametrize(
    ("version", "headers"), [("4.4", {"x-delivery-count": 1, "x-acquired-count": 3}), ("4.2", {"x-delivery-count": 1})]
)
def test_both_counts_and_the_priorities_survive_a_restart(version, headers):
    disk = SimulatedDisk(Random(1))
    broker = broker_on(disk, rabbitmq_version="4.4")
    host = broker.virtual_hosts["/"]
    queue = host.declare_queue(None, "q", durable=True, arguments=QUORUM)
    for digit in "14209":
        publish(host, "q", digit.encode(), priority=int(digit))
    for nacked in True, False, True:
        queue.requeue([queue.get(no_ack=False)], nacked=nacked)
    broker.store.flush_or_raise()

    broker = broker_on(disk, rabbitmq_version=version)
    messages = [entry.message for entry in broker.virtual_hosts["/"].queues["q"].ready.first_few(9)]
    assert b"".join(message.body for message in messages) == b"94210"
    assert properties_of(messages[0].header).headers == headers


def test_a_snapshot_has_both_counts_and_the_priorities():
    bench = Bench("cluster")
    bench.declare(QUORUM | {"x-delivery-limit": 1})
    bench.publish("1")
    bench.give_back("nack")
    bench.publish("0-995")
    snapshot = bench.cluster.a.snapshot()
    bench.cluster.b.replica.restore(snapshot)
    assert bench.cluster.b.snapshot() == snapshot
    bench.give_back("reject")
    assert len({node.replica.digest() for node in bench.cluster}) == 1
    assert bench.drain() == "1995-0"


def test_a_nack_counts_until_every_member_has_joined_with_the_new_version():
    bench = Bench("cluster", "4.2")
    bench.declare(QUORUM)
    bench.publish("-")
    seen = []
    for name in "bac":
        bench.cluster.start(name, rabbitmq_version="4.4")
        bench.cluster.settle()
        bench.give_back("nack")
        assert len({node.replica.digest() for node in bench.cluster}) == 1
        seen += bench.headers()
    assert seen == [{"x-delivery-count": 1}, {"x-delivery-count": 2}, {"x-delivery-count": 2, "x-acquired-count": 3}]


def test_waiting_messages_keep_their_priorities_when_the_version_changes():
    bench = Bench("cluster", "4.2")
    bench.declare(QUORUM)
    bench.publish("19")
    bench.change_version("4.4")
    bench.publish("05")
    bench.change_version("4.2")
    bench.publish("28")
    assert bench.drain() == "598120"
    bench.publish("019509")
    assert sorted(bench.drain()[:3]) == ["0", "5", "9"]  # the two priorities take turns again


# Defaults


def loaded(version, *given):
    return OPTIONS.load([Given("rabbitmq_version", [version], ""), *given])


@pytest.mark.parametrize(
    ("version", "denies", "channels"), [("4.2", False, 2047), ("4.3", True, 2047), ("4.4", True, 256)]
)
def test_the_defaults_follow_the_version(version, denies, channels):
    settings = loaded(version)
    assert [is_denied(settings, feature) for feature in DENIED_SINCE_4_3] == [denies] * 3
    assert settings.channel_max == channels


def test_a_setting_wins_over_the_version_and_a_join_carries_the_denials():
    permit = Given(f"deprecated_features.permit.{GLOBAL_QOS}", ["true"], "")
    settings = loaded("4.4", permit, Given("max_channels_per_connection", ["2047"], ""))
    assert settings.channel_max == 2047
    assert join_settings(settings)["deprecated_features_permit"] == {
        feature: feature == GLOBAL_QOS for feature in DENIED_SINCE_4_3
    }


@pytest.mark.parametrize(
    ("version", "arguments", "times_out"), [("4.2", {}, True), ("4.3", {}, False), ("4.3", QUORUM, True)]
)
def test_a_classic_queue_has_no_consumer_timeout(version, arguments, times_out):
    bench = Bench("node", version)
    bench.declare(arguments | {"x-consumer-timeout": 1})
    bench.publish("-")
    bench.client.call(GET)
    channel = bench.client.session.channels[1]
    channel.check_age(0)
    try:
        channel.check_age(NOTE_EVERY_MS)
    except PreconditionFailed:
        assert times_out
    else:
        assert not times_out


# Refusals


@pytest.mark.parametrize(
    ("before", "since", "name", "value", "kind"),
    [
        ("4.2", "4.3", "x-delayed-retry-type", "all", QUORUM),
        ("4.2", "4.3", "x-delayed-retry-min", 1000, QUORUM),
        ("4.2", "4.3", "x-delayed-retry-max", 1000, QUORUM),
        ("4.2", "4.3", "x-consumer-disconnected-timeout", 1000, QUORUM),
        ("4.2", "4.3", "x-queue-mode", "lazy", {}),
        ("4.2", "4.3", "x-queue-version", 1, {}),
        ("4.3", "4.4", "x-member-placement-tag", "az", QUORUM),
        ("4.3", "4.4", "x-name-prefix", "shop", {}),
    ],
)
def test_an_argument_that_is_missing_or_was_removed_is_refused_by_name(place, before, since, name, value, kind):
    assert isinstance(Bench(place, before).declare(kind | {name: value}), m.QueueDeclareOk)
    refusal = Bench(place, since).declare(kind | {name: value})
    assert (refusal.reply_code, f"'{name}'" in refusal.reply_text) == (406, True)


def test_a_delayed_retry_is_refused_for_an_existing_queue_too(place):
    bench = Bench(place)
    bench.declare(QUORUM)
    assert bench.declare(QUORUM | {"x-delayed-retry-min": 1000}).reply_text == (
        "PRECONDITION_FAILED - unsupported 'x-delayed-retry-min' for queue 'q' in vhost '/': "
        "minirabbit has no delayed retry, which came with RabbitMQ 4.3"
    )


def test_the_timeout_of_a_single_consumer_is_refused(place):
    bench = Bench(place)
    bench.declare(QUORUM)
    (refusal,) = bench.client.call(m.BasicConsume(queue="q", arguments={"x-consumer-timeout": 1000}))
    assert "unsupported 'x-consumer-timeout'" in refusal.reply_text


@pytest.mark.parametrize(
    ("version", "kind", "is_refused"), [("4.4", QUORUM, True), ("4.4", {}, False), ("4.3", QUORUM, False)]
)
def test_a_delivery_time_is_refused_where_rabbitmq_would_follow_it(place, version, kind, is_refused):
    bench = Bench(place, version)
    bench.declare(kind)
    replies = bench.client.publish(b"late", "q", headers={"x-opt-delivery-time": 2**42})
    assert ["'x-opt-delivery-time'" in reply.reply_text for reply in replies] == [True] * is_refused
    bench.client = bench.connect()
    assert bench.drain() == ("" if is_refused else "late")


@pytest.mark.parametrize("key", ["delayed-retry-min", "consumer-disconnected-timeout", "member-placement-tag"])
async def test_policies_and_definitions_are_refused_by_name(key):
    policy = {"name": "p", "vhost": "/", "pattern": "", "definition": {key: 1}}
    queue = {"name": "q", "vhost": "/", "durable": True, "arguments": QUORUM | {f"x-{key}": 1}}
    async with site(rabbitmq_version="4.4") as (_, ask, _):
        answers = [
            await ask("PUT", "/policies/%2F/p", policy),
            await ask("PUT", "/operator-policies/%2F/p", policy),
            await ask("POST", "/definitions", {"policies": [policy]}),
            await ask("POST", "/definitions", {"queues": [queue]}),
        ]
    assert [(status, key in body["reason"]) for status, body in answers] == [(400, True)] * 4
