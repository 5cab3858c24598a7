"""With `rabbitmq_version = 4.2`, our broker answers as RabbitMQ 4.2.5 did, and the setting may change on a backlog."""

import asyncio
import json

import pytest

from minirabbit.cluster import snapshots
from minirabbit.settings.options import OPTIONS
from minirabbit.wire import methods as m
from serving.config import Given
from tests.contracts.subject import play
from tests.golden.rabbit import four
from tests.golden.rabbit.cluster import cluster_world
from tests.golden.rabbit.ours import OurWorld
from tests.golden.rabbit.replay import NEED_A_PROCESS, known_differences, unlike
from tests.minirabbit.cluster.whole_nodes import Nodes, on_three_nodes
from tests.minirabbit.management.rig import site

FOUR = Given("rabbitmq_version", ["4.2"], "")
ROWS = known_differences(four.DEFAULTS.with_name("four_differences.tsv"))
STORIES = [pytest.param(theme, story, id=f"{theme}: {story.title}") for theme, story in four.stories_with_defaults()]
UNLIKE_STEPS = {
    "Headers: all, any, and those with x-": "1.0",  # here it matches a binding with 1
    "A message comes back as it was": "basic.get",  # RabbitMQ sorts the headers
}
"""The differences that no row can express: the title of a story, and a part of the one step that differs."""


def check(story, world):
    found = list(unlike(story, world, ROWS))
    if story.title in UNLIKE_STEPS:
        assert UNLIKE_STEPS[story.title] in found.pop(0).request
    assert list(map(str, found)) == []


@pytest.mark.heavy
@pytest.mark.parametrize(("theme", "story"), [each for each in STORIES if each.values[0] not in NEED_A_PROCESS])
def test_a_single_node_answers_as_rabbitmq_4_did(theme, story):
    check(story, OurWorld(FOUR))


@pytest.fixture(scope="module")
def cluster():
    with cluster_world("--rabbitmq_version 4.2") as world:
        yield world


@pytest.mark.slow
@pytest.mark.parametrize(("theme", "story"), STORIES)
def test_a_follower_answers_as_rabbitmq_4_did(cluster, theme, story):
    check(story, cluster)


def test_the_limits_of_frames_and_messages_follow_the_version_unless_they_are_set():
    settings = OPTIONS.load([FOUR, Given("frame_max", ["4096"], "")])
    assert (settings.max_message_size, settings.frame_max) == (16 << 20, 8192)
    assert OPTIONS.load([FOUR, Given("max_message_size", ["20000000"], "")]).max_message_size == 20_000_000


async def test_the_management_api_reports_the_version_and_knows_no_mirrors():
    mirrors = {"pattern": "", "definition": {"ha-mode": "all"}}
    reason = 'Validation failed\n\n[{<<"ha-mode">>,<<"all">>}] are not recognised policy settings\n'
    queue = {"name": "q", "vhost": "/", "durable": True, "arguments": {"x-queue-leader-locator": "balanced"}}
    async with site(rabbitmq_version="4.2") as (_, ask, _):
        for kind in "policies", "operator-policies":
            assert await ask("PUT", f"/{kind}/%2F/p", mirrors) == (400, {"error": "bad_request", "reason": reason})
        assert (await ask("POST", "/definitions", {"policies": [mirrors | {"name": "p", "vhost": "/"}]}))[0] == 400
        assert (await ask("POST", "/definitions", {"queues": [queue]}))[0] == 204
        assert (await ask("GET", "/health/checks/node-is-mirror-sync-critical"))[0] == 404
        assert [(await ask("GET", path))[1]["rabbitmq_version"] for path in ("/overview", "/definitions")] == [
            "4.2.5"
        ] * 2


# Another value on a backlog


async def publish(channel, priorities):
    """Publish one message for each digit, with that priority and that body."""
    for digit in priorities:
        await channel.publish(digit.encode(), routing_key="q", priority=int(digit))


async def restart(nodes, version, *names):
    nodes.options += f" --rabbitmq_version {version}"
    for name in names:
        await nodes.stop(name)
        await nodes.start(name)


@pytest.mark.heavy
def test_a_cluster_changes_when_every_member_has_joined_and_replays_each_entry_under_the_rules_of_its_time():
    async def versions(nodes):
        await asyncio.sleep(1)
        assert len({nodes.member(name).replica.digest() for name in nodes.hosts}) == 1
        return {nodes.member(name).broker.version.name for name in nodes.hosts}

    async def scenario(nodes):
        await nodes.declare("q")
        await restart(nodes, "4.2", "n1", "n2")
        assert await versions(nodes) == {"3.13"}
        await publish(await nodes.channel(), "17")
        await restart(nodes, "4.2", "n3")
        assert await versions(nodes) == {"4.2"}
        await publish(await nodes.channel(), "0956")
        await restart(nodes, "3.13", "n1", "n2")
        assert await versions(nodes) == {"4.2"}
        await restart(nodes, "3.13", "n3")
        await publish(await nodes.channel(), "8")
        await nodes.black_out()
        assert await versions(nodes) == {"3.13"}
        assert b"".join(await nodes.drain("q")) == b"9516708"

    on_three_nodes(scenario)


def test_the_definitions_of_a_bootstrap_are_checked_as_its_version_checks_them():
    queue = {"name": "q", "vhost": "/", "durable": True, "arguments": {"x-queue-leader-locator": "balanced"}}
    document = json.dumps({"vhosts": [{"name": "/"}], "queues": [queue]}).encode()

    async def scenario(nodes):
        nodes.options += " --rabbitmq_version 4.2 --load_definitions defs.json"
        for name in nodes.hosts:
            nodes.disk(name).open("defs.json", "w").append(document)
        await nodes.start()
        return [[each.name for each in nodes.member(name).broker.all_queues()] for name in nodes.hosts]

    assert play(Nodes, scenario) == [["q"]] * 3


def test_a_snapshot_has_the_version_the_two_priorities_and_a_yielding_consumer():
    async def scenario(nodes):
        await nodes.declare("q", **{"x-single-active-consumer": True})
        channel = await nodes.channel()
        await channel.ask(m.BasicQos(prefetch_count=1), m.BasicQosOk)
        await channel.ask(m.BasicConsume(queue="q", consumer_tag="low"), m.BasicConsumeOk)
        await publish(await nodes.channel(), "019509")
        await channel.ask(m.BasicConsume(queue="q", consumer_tag="high", arguments={"x-priority": 1}), m.BasicConsumeOk)
        await asyncio.sleep(1)
        replica = nodes.member("n3").replica
        snapshot = b"".join(snapshots.capture(replica))
        replica.use_version("3.13")
        replica.restore(snapshot)
        (queue,) = replica.queues.values()
        assert (replica.broker.version.name, queue.subscribers.is_yielding) == ("4.2", True)
        assert b"".join(queue.take().message.body for _ in range(queue.ready_count)) == b"91590"

    on_three_nodes(scenario, "--rabbitmq_version 4.2")
