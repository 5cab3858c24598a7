"""Runs of `mini simulate kafka` that its first seeds do not draw."""

import asyncio
from functools import partial

import pytest

from chaos.frame import wait_until
from chaos.kafka.cut_off_leader import judge_course
from chaos.kafka.layout import Layout
from chaos.kafka.simulated import UNTIL_S, judge_kafka
from chaos.kafka.simulated_cluster import Shape, SimulatedCluster, watched
from chaos.kafka.transactions.scenario import DEAD_CONNECTIONS
from chaos.planted import error_of
from simulation.runner import run_seed


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(1, 5))
def test_a_leader_that_lost_a_record_takes_it_as_news(seed):
    assert run_seed(judge_course, seed, until=UNTIL_S).failure is None


def test_a_broker_waits_for_its_controller_as_long_as_the_registration_timeout_says():
    async def late_controller(world):
        shape = Shape(world.random("shape"), flushed=False)
        Layout(nodes=2, controllers=1, replicas=1, settings="defaults").apply_to(shape)
        cluster = SimulatedCluster(world, shape)
        cluster.start(2)
        await asyncio.sleep(50)
        cluster.start(1)
        await wait_until("both brokers to serve", cluster.all_in_sync, 20)

    assert run_seed(late_controller, 1).failure is None


async def fail():
    raise OSError("a planted error")


@pytest.mark.parametrize(
    "end",
    [lambda node: node.request_stop(1), lambda node: node.background.start(fail(), "a task", vital=True)],
    ids=["exit code 1", "vital task"],
)
def test_a_node_that_ends_by_itself_fails_the_seed_although_it_is_started_again(end):
    async def end_a_node(node):
        end(node)

    async def restart(cluster):
        for node in cluster.nodes():
            cluster.start(node)
        await wait_until("the brokers to serve", cluster.all_in_sync, 20)
        cluster.world.spawn("n2", end_a_node(cluster.running_nodes[2]))
        await wait_until("the node to end", lambda: not cluster.running(2), 20)
        cluster.start(2)
        await wait_until("the brokers to serve again", cluster.all_in_sync, 20)

    async def scenario(world):
        cluster = SimulatedCluster(world, Shape(world.random("shape"), flushed=False))
        await watched(cluster, restart(cluster))

    assert "node 2 has ended by itself" in error_of(run_seed(scenario, 1).failure)


@pytest.mark.parametrize("options", [{}, {"moves": True}, {"transactions": True}], ids=str)
def test_only_the_simulation_of_transactions_offers_dead_connections(options):
    offered = run_seed(partial(judge_kafka, **options), 1, until=0.001).met["fault"]
    assert [fault in offered for fault in DEAD_CONNECTIONS] == ["transactions" in options] * 2
