"""Whole nodes wait longer for a peer that is slow, and no longer for one that is gone."""

import asyncio

import pytest

from chaos.frame import wait_until
from minirabbit.cluster.consensus import SETTINGS
from minirabbit.management.reports import TIMEOUT_SECONDS, gather
from tests.minirabbit.cluster.whole_nodes import on_three_nodes

pytestmark = pytest.mark.heavy


def slow_link(nodes, one, other):
    nodes.world.network.slow(one, other, 1.0)
    nodes.world.network.slow(other, one, 1.0)


def test_an_election_over_a_slow_link_succeeds_and_leaves_the_usual_timeout():
    async def scenario(nodes):
        slow_link(nodes, "n2", "n3")
        nodes.world.power_loss("n1")
        members = [nodes.servers[name].broker.cluster for name in ("n2", "n3")]
        await wait_until("a new leader", lambda: all(member.leader in (2, 3) for member in members), 60)
        return [member.log.driver.node.settings for member in members]

    assert on_three_nodes(scenario, "--cluster-pause-after 30000") == [SETTINGS] * 2


def test_the_management_api_waits_for_a_slow_node_but_not_for_a_frozen_one():
    async def scenario(nodes):
        server = nodes.servers["n1"]
        slow_link(nodes, "n1", "n2")
        await asyncio.sleep(3)
        nodes.world.pause("n3")
        reports = []

        def ask():
            reports.append(asyncio.create_task(gather(server, server.broker.cluster, ["totals"], "", TIMEOUT_SECONDS)))

        await nodes.on("n1", ask)
        await asyncio.sleep(2.5)
        return list(reports[0].result()["totals"])

    assert on_three_nodes(scenario) == ["n2"]
