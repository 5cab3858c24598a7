"""The start, the stop and the timers of a whole node."""

import asyncio
import json
import logging
from contextlib import nullcontext
from dataclasses import replace
from random import Random

import pytest

from minirabbit.cluster import consensus
from minirabbit.cluster.changes import encode_change
from minirabbit.definitions.access import Users
from minirabbit.errors import ConnectionForced
from minirabbit.queues.entry import ENTRY_BYTES
from serving.program import StartError
from tests.contracts.subject import Refused, play
from tests.minirabbit.cluster.whole_nodes import Nodes, on_three_nodes

TO_DEAD = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
NEW_MEMBER = {"format": 1, "name": "n1", "members": ["n1", "n2", "n3"], "cluster_id": "", "may_vote": False}


def alone(files, options=""):
    """Start n1 without the others, on a disk with these files, and return the text of its refusal."""

    async def scenario(nodes):
        nodes.options += f" {options}"
        nodes.disk("n1").restore(files)
        with pytest.raises(Refused) as refusal:
            await nodes.start("n1")
        return str(refusal.value)

    return play(Nodes, scenario)


@pytest.fixture(scope="module")
def folders():
    """The disk of n1 in two clusters, each with a classic queue."""

    async def scenario(nodes):
        await nodes.start()
        await (await nodes.channel("n1")).declare_queue("q", durable=True)
        await nodes.stop("n1")
        return nodes.images()["n1"]

    return play(Nodes, scenario, seed=1), play(Nodes, scenario, seed=2)


# -- the start ------------------------------------------------------------------------------------------------------------


def test_a_new_node_says_that_it_waits_for_the_others_and_admits_no_client(caplog):
    caplog.set_level(logging.INFO, "minirabbit")

    async def scenario(nodes):
        nodes.world.start("n1", nodes._software)
        await asyncio.sleep(0.1)
        with pytest.raises(ConnectionRefusedError):
            await nodes.channel("n1")

    play(Nodes, scenario)
    assert "n1 has no log yet, and waits until it hears from all other members" in caplog.messages


@pytest.mark.parametrize("part", ["data/classic", "data/raft", "data/member.json"])
def test_a_folder_with_one_part_of_another_cluster_is_refused(folders, part):
    ours, theirs = folders
    mixed = {path: data for path, data in ours.items() if not path.startswith(part)}
    mixed |= {path: data for path, data in theirs.items() if path.startswith(part)}
    advice = "Empty this folder while the other members run, and they refill it"
    assert alone(mixed).endswith(f"its parts belong to different clusters.  {advice}")


def test_a_file_of_definitions_that_is_no_json_is_refused():
    assert alone({"file.json": b"{"}, "--load_definitions file.json").startswith("file.json: 'file.json' is not valid")


def test_a_node_whose_classic_folder_cannot_be_opened_leaves_its_folder_unlocked():
    async def scenario(nodes):
        disk = nodes.disk("n1")
        disk.mkdir("data/classic")
        disk.restore({"data/member.json": json.dumps(NEW_MEMBER).encode()})
        disk.lock("data/classic/lock")
        with pytest.raises(StartError, match="in use"):
            nodes.build(nodes.world.host("n1"), None)
        return disk.lock("data/lock")

    assert play(Nodes, scenario) is not None


def test_each_node_loads_its_definitions_and_warns_once_when_it_knows_the_users():
    async def scenario(nodes):
        nodes.options += " --load_definitions file.json"
        for name in nodes.hosts:
            nodes.disk(name).restore({"file.json": json.dumps({"vhosts": [{"name": name}]}).encode()})
        await nodes.start()
        await asyncio.sleep(1.5)
        return sorted(nodes.member("n1").broker.virtual_hosts), [line.partition(":")[0] for line in nodes.said()]

    assert play(Nodes, scenario) == (["n1", "n2", "n3"], ["Nobody can use this server"] * 3)


def test_a_new_cluster_gives_no_warning_and_answers_the_questions_of_its_nodes():
    async def scenario(nodes):
        await asyncio.sleep(0.5)
        return nodes.said(), [nodes.member(name).on_question.__qualname__ for name in nodes.hosts]

    assert on_three_nodes(scenario) == ([], ["Reporter.answer"] * 3)


def test_each_node_in_turn_is_refilled_by_a_snapshot_and_then_counts_for_a_majority(monkeypatch, caplog):
    caplog.set_level(logging.INFO, "minirabbit")
    monkeypatch.setattr(consensus, "SETTINGS", replace(consensus.SETTINGS, kept_entries=1))
    bodies = [name.encode() * 1000 for name in ("n1", "n2", "n3")]

    async def scenario(nodes):
        await nodes.declare("q")
        for name, body in zip(nodes.hosts, bodies, strict=True):
            await (await nodes.channel(name)).publish(body, routing_key="q")
            await nodes.stop(name)
            nodes.replace_disk(name, {})
            await nodes.start(name)
        await nodes.black_out()
        return await nodes.drain("q")

    assert on_three_nodes(scenario, "--cluster-snapshot-after 1000") == bodies
    assert {line[:2] for line in caplog.messages if line.endswith("refilled from a snapshot")} == {"n1", "n2", "n3"}


def test_all_nodes_refuse_to_start_with_refused_definitions_and_then_start_without_them():
    queues = [{"name": "urgent", "vhost": "/", "durable": True, "arguments": {"x-max-priority": 5}}]

    async def scenario(nodes):
        nodes.options += " --load_definitions file.json --default_queue_type quorum"
        for name in nodes.hosts:
            nodes.disk(name).restore({"file.json": json.dumps({"vhosts": [{"name": "/"}], "queues": queues}).encode()})
        with pytest.raises(Refused, match=r"file\.json: .*x-max-priority"):
            await nodes.start()
        assert [nodes.world.host(name).exit_code for name in nodes.hosts] == [1] * 3
        del nodes.options
        await nodes.start()
        return list(nodes.member("n1").broker.users.by_name)

    assert play(Nodes, scenario) == ["guest"]


@pytest.fixture
def without_secret(monkeypatch):
    """Return the options of nodes without a secret.  The simulated hosts count as loopback."""
    monkeypatch.setattr("minirabbit.settings.cluster_options.is_this_machine", lambda host: True)
    return Nodes.options.partition(" --cluster-secret")[0]


def hash_of(password):
    return Users(Random(1)).put("ann", password).password_hash


@pytest.mark.parametrize(
    ("login", "is_refused"),
    [
        ({"password": "hush"}, True),
        ({"password_hash": hash_of("hush")}, True),
        ({"password": "guest"}, False),
        ({"password_hash": hash_of("guest")}, False),
        ({"password_hash": ""}, False),
    ],
)
def test_a_password_in_the_definitions_needs_a_secret(without_secret, login, is_refused):
    definitions = {"users": [{"name": "ann", "tags": [], **login}]}
    refusal = pytest.raises(StartError, match=r"file\.json: the user 'ann' has a password, but .* same cluster_secret")

    async def scenario(nodes):
        nodes.options = f"{without_secret} --load_definitions file.json"
        nodes.disk("n1").restore({"file.json": json.dumps(definitions).encode()})
        with refusal if is_refused else nullcontext():
            nodes.build(nodes.world.host("n1"), None)
        return nodes.disk("n1").exists("data")

    assert play(Nodes, scenario) == (not is_refused)


def test_a_password_from_the_management_api_keeps_no_node_from_restarting(without_secret):
    async def scenario(nodes):
        nodes.options = without_secret
        await nodes.start()
        change = encode_change("put_user", "ann", [], hash_of("hush"), "", {})
        await nodes.on("n1", lambda: nodes.member("n1").change(change))
        await asyncio.sleep(1)
        await nodes.black_out()
        return sorted(nodes.member("n1").broker.users.by_name)

    assert play(Nodes, scenario) == ["ann", "guest"]


def test_new_nodes_name_the_member_that_never_starts_once():
    async def scenario(nodes):
        nodes.world.host("n1")
        nodes.launch("n2", "n3")
        await asyncio.sleep(10)
        return sorted(nodes.said())

    reason = "waits for all other members, because its folder is new.  It has no link with n1 at n1:25672"
    assert play(Nodes, scenario) == [f"n2 {reason}", f"n3 {reason}"]


def test_every_node_says_that_two_emptied_folders_are_the_end():
    async def scenario(nodes):
        await nodes.stop()
        for name in ("n2", "n3"):
            nodes.replace_disk(name, {})
        nodes.launch(*nodes.hosts)
        await asyncio.sleep(4)
        return sorted(line[:2] for line in nodes.said() if "waits in vain: n2 and n3 have lost their logs" in line)

    assert on_three_nodes(scenario) == ["n1", "n2", "n3"]


@pytest.mark.parametrize("restarts", [False, True])
def test_a_queue_that_a_paused_node_has_deleted_does_not_come_back_empty(restarts):
    async def scenario(nodes):
        channel = await nodes.channel("n1")
        await channel.declare_queue("q", durable=True, auto_delete=True)
        await channel.consume("q")
        await nodes.stop("n2", "n3")
        await asyncio.sleep(5.5)
        if restarts:
            await nodes.stop("n1")
            nodes.launch("n1")
        await nodes.start("n2", "n3")
        await asyncio.sleep(1)
        stored = list(nodes.servers["n1"]._folder.definitions.everything())
        return [nodes.member(name).replica.proxies for name in nodes.hosts], stored

    assert on_three_nodes(scenario) == ([{}] * 3, [])


# -- the stop -------------------------------------------------------------------------------------------------------------


def test_each_leader_that_stops_closes_its_clients_hands_over_and_leaves_without_a_timeout():
    async def scenario(nodes):
        for _ in range(3):
            leader = nodes.member("n1").leader
            name, began = nodes.hosts[leader - 1], nodes.world.loop.now
            channel = await nodes.channel(name)
            await nodes.stop(name)
            assert nodes.world.loop.now - began < 0.4
            assert (type(channel.error), "'shutdown'" in channel.error.text) == (ConnectionForced, True)
            for member in map(nodes.member, nodes.serving()):
                assert (member.leader in member.online, member.online) == (True, {1, 2, 3} - {leader})
            await nodes.start(name)
        return nodes.said()

    assert [line for line in on_three_nodes(scenario) if "declares" not in line] == []


@pytest.mark.parametrize(
    ("fault", "others", "wait_s"), [("kill", ["n3"], 0), ("kill", ["n2", "n3"], 0), ("pause", ["n2", "n3"], 2)]
)
def test_a_stop_waits_only_for_a_majority_that_seems_to_be_there_and_not_for_long(fault, others, wait_s):
    async def scenario(nodes):
        for name in others:
            getattr(nodes.world, fault)(name)
        await asyncio.sleep(0.01)
        began = nodes.world.loop.now
        await nodes.stop("n1")
        return nodes.world.loop.now - began, nodes.member("n2").leader

    took_s, leader = on_three_nodes(scenario)
    assert (took_s, leader) == (pytest.approx(wait_s, abs=0.3), 1 if "n2" in others else 2)


def test_a_server_that_has_stopped_has_no_links_no_raft_node_and_no_lock():
    async def scenario(nodes):
        member = nodes.member("n2")
        await nodes.world.spawn("n2", nodes.servers["n2"].stop())
        await asyncio.sleep(0.1)
        nodes.disk("n2").lock("data/lock")
        return member.has_joined, member.log.driver.stopped, nodes.member("n1").peers[2].is_linked

    assert on_three_nodes(scenario) == (False, True, False)


# -- timers and resources -------------------------------------------------------------------------------------------------


def test_under_each_leader_messages_expire_on_time_without_other_traffic_and_with_one_entry_each():
    async def scenario(nodes):
        for name in ("slow", "quick", "dead"):
            await nodes.declare(name, **TO_DEAD)
        channel, delays = await nodes.channel(), []
        consumer = await channel.consume("dead", no_ack=True)
        for leader in ("n1", "n2", "n3"):
            await nodes.elect(leader)
            began = nodes.world.loop.now
            await channel.publish(b"", routing_key="slow", expiration="300")
            await channel.publish(b"", routing_key="quick", expiration="100")
            applied = nodes.member("n2").replica.applied
            for _ in range(2):
                await anext(consumer)
                delays.append(nodes.world.loop.now - began)
            await asyncio.sleep(0.1)
            assert nodes.member("n2").replica.applied == applied + 2
        return delays

    assert on_three_nodes(scenario) == pytest.approx([0.1, 0.3] * 3, abs=0.02)


def test_a_full_backlog_blocks_the_next_publish_at_once_and_takes_room_on_the_disk():
    async def scenario(nodes):
        await nodes.declare("q")
        channel, disk = await nodes.channel(), nodes.disk("n2")
        disk.options.capacity = 10**9
        await channel.publish(bytes(10_000), routing_key="q")
        blocked = channel.send(b"", routing_key="q")
        await asyncio.sleep(0.01)
        assert channel.connection.blocked == "low on room for quorum queues"
        await asyncio.sleep(1)
        half = pytest.approx((10_000 + ENTRY_BYTES) / 2, abs=100)
        assert disk.room() - nodes.member("n2").broker.alarms.disk_free == half
        assert disk.size("data/.reserve") - nodes.servers["n2"].reserve_bytes == half
        await nodes.drain("q", "n3")
        await blocked

    on_three_nodes(scenario, "--cluster-backlog-limit 10000")


def test_an_idle_cluster_keeps_its_links_and_its_clients_for_longer_than_a_lease():
    async def scenario(nodes):
        channel, links = await nodes.channel(), dict(nodes.member("n2").network.linked)
        await asyncio.sleep(2.5)
        return channel.error, nodes.member("n2").network.linked == links, nodes.said()

    assert on_three_nodes(scenario, "--cluster-pause-after 1500") == (None, True, [])


def test_a_node_that_was_frozen_in_the_middle_of_a_turn_pauses_before_it_ends_that_turn():
    async def scenario(nodes):
        def freeze_and_end_the_turn():
            clock = nodes.member("n2").broker.clock
            later_us = clock.monotonic_us() + 5_000_000
            clock.monotonic_us = lambda: later_us
            nodes.servers["n2"].end_turn()
            return nodes.member("n2").serving

        return await nodes.on("n2", freeze_and_end_the_turn)

    assert on_three_nodes(scenario) is False


def test_a_journal_of_another_cluster_is_refused_beside_a_snapshot_of_this_one():
    async def scenario(nodes, snapshot_after):
        nodes.options += f" --cluster-snapshot-after {snapshot_after}"
        await nodes.start()
        await nodes.stop("n1")
        return nodes.images()["n1"]

    ours = play(Nodes, lambda nodes: scenario(nodes, 1000), seed=1)
    theirs = play(Nodes, lambda nodes: scenario(nodes, 10**6), seed=2)
    journal = {path: data for path, data in theirs.items() if path.startswith("data/raft/journal")}
    assert "its parts belong to different clusters" in alone(ours | journal)
