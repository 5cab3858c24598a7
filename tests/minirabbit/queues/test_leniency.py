"""Where RabbitMQ 4.2.5 expires a quorum queue or refuses a request, ours goes on and warns once."""

import asyncio

import pytest

from minirabbit.queues.leniency import EXPIRED, GET_REFUSED, PUBLISH_REFUSED
from minirabbit.versions import VERSIONS
from tests.minirabbit.cluster.whole_nodes import on_three_nodes
from tests.minirabbit.queues.rig import Client, Host, drain, publish

KINDS = pytest.mark.parametrize(("kind", "warnings"), [("quorum", 1), ("classic", 0)])
USES = {
    "declare": lambda queue: queue.redeclare(),
    "get": drain,
    "consume": lambda queue: queue.add_consumer(Client()),
    "dead letter": lambda queue: publish(queue, "job", expiration="0"),
}


def new_queue(kind="quorum", version="4.2", **arguments):
    host = Host()
    host.version = VERSIONS[version]
    return host.queue(durable=True, queue_type=kind, **arguments)


@KINDS
@pytest.mark.parametrize("use", USES.values(), ids=USES)
def test_a_queue_that_only_declarations_have_kept_warns_at_its_next_use(kind, warnings, use, caplog):
    queue = new_queue(kind, expires=1000, dead_letter_exchange="")
    for milliseconds in (500, 499):
        queue.host.pass_time(milliseconds)
        queue.redeclare()
    assert caplog.text == ""
    queue.host.pass_time(1)
    use(queue)
    use(queue)
    assert (queue.deleted, caplog.text.count(EXPIRED)) == (False, warnings)


@pytest.mark.parametrize("use", ["get", "consume"])
def test_a_queue_in_real_use_gives_no_warning(use, caplog):
    queue = new_queue(expires=1000)
    for _ in range(5):
        queue.redeclare()
        queue.host.pass_time(600)
        USES[use](queue)
    assert (queue.deleted, caplog.text) == (False, "")


@KINDS
def test_basic_get_with_a_single_active_consumer_is_served(kind, warnings, caplog):
    queue = new_queue(kind, single_active_consumer=True)
    publish(queue, "a", "b")
    assert (drain(queue), caplog.text.count(GET_REFUSED)) == (["a", "b"], warnings)


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("limit", ["max_length", "max_length_bytes"])
@pytest.mark.parametrize(("sent", "left", "warnings"), [(11, 9, 1), (11, 8, 0), (10, 9, 0)])
def test_a_queue_that_was_full_warns_if_it_accepts_above_80_percent(version, limit, sent, left, warnings, caplog):
    queue = new_queue(version=version, overflow="reject-publish", **{limit: 10})
    publish(queue, *"x" * sent)
    while queue.ready_count > left:
        queue.get(no_ack=True)
    assert (publish(queue, "y"), caplog.text.count(PUBLISH_REFUSED)) == ([True], warnings)


def test_each_member_of_a_cluster_warns_of_declarations(caplog):
    async def scenario(nodes):
        channel = await nodes.channel()
        for _ in range(4):
            await channel.declare_queue("q", durable=True, arguments={"x-queue-type": "quorum", "x-expires": 2000})
            await asyncio.sleep(1)

    on_three_nodes(scenario)
    assert caplog.text.count(EXPIRED) == 3
