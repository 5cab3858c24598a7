"""Settings that cannot do what they seem to ask for."""

import asyncio
import logging

import pytest

from minirabbit.definitions.policies import Policies, Policy
from minirabbit.settings.notices import notices
from serving.config import SettingError
from tests.minirabbit.cluster.whole_nodes import on_three_nodes
from tests.minirabbit.settings.rig import load


def formation(*names):
    return "".join(f"cluster_formation.classic_config.nodes.{n} = {name}\n" for n, name in enumerate(names, 1))


@pytest.mark.parametrize(
    ("name", "given", "used"),
    [
        ("cluster_pause_after", 400, 1000),
        ("cluster_pause_after", 1000, 1000),
        ("frame_max", 4095, 4096),
        ("frame_max", 0, 0),
        ("initial_frame_max", 0, 512),
        ("handshake_timeout", -1, 100),
    ],
)
def test_a_value_that_cannot_work_is_raised_and_named(name, given, used):
    settings = load(f"{name} = {given}")
    assert getattr(settings, name) == used
    assert [f"{name} is raised to {used}" in line for line in notices(settings)] == [True] * (given != used)


def test_an_idle_cluster_keeps_its_clients_with_the_shortest_lease():
    async def scenario(nodes):
        channel = await nodes.channel()
        await asyncio.sleep(5)
        return channel.error

    assert on_three_nodes(scenario, "--cluster-pause-after 100") is None


@pytest.mark.parametrize(
    "line", ["frame_max = 8GB", "tcp_listen_options.backlog = 2147483648", "management.tcp.port = 65530"]
)
def test_a_value_that_is_too_large_to_work_is_refused(line):
    with pytest.raises(SettingError, match=line.split()[0]):
        load(line)


def test_the_notice_for_cluster_formation_has_a_line_that_makes_a_member():
    lines = formation("rabbit@one", "rabbit@two", "hare@two")
    (notice,) = notices(load(lines))
    flag, members = notice.split("`")[1].split()
    member = load(f"{lines}{flag[2:]} = {members}\nnode-name = hare@two\ncluster_secret = hush")
    assert member.cluster == {"rabbit@one": ("one", 25672), "rabbit@two": ("two", 25672), "hare@two": ("two", 25673)}
    assert list(notices(member)) == []


@pytest.mark.parametrize("lines", [formation("rabbit@a", "rabbit@b"), "cluster_formation.peer_discovery_backend = k8s"])
def test_the_notice_for_other_clusters_says_what_is_possible(lines):
    (notice,) = notices(load(lines))
    assert "3 or 5 fixed members: start each with --cluster" in notice


def test_the_notice_for_mirrors_names_quorum_queues(caplog):
    with caplog.at_level(logging.INFO, "minirabbit"):
        Policies().put(Policy("/", "mirrors", "", {"ha-mode": "all"}))
    assert "declare a quorum queue" in caplog.text
