"""Runs of `mini simulate kafka` that its first seeds do not draw."""

import asyncio

import pytest

from lab.faults.frame import wait_until
from lab.faults.kafka.cut_off_leader import judge_course
from lab.faults.kafka.layout import Layout
from lab.faults.kafka.simulated import UNTIL_S
from lab.faults.kafka.simulated_cluster import Shape, SimulatedCluster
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
