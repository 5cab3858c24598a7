"""Runs of `mini simulate rabbit-cluster` that its first seeds do not draw."""

from functools import partial

import pytest

from chaos.rabbit.clients import Workload
from chaos.rabbit_cluster.scenario import Plan
from chaos.rabbit_cluster.simulated import UNTIL_S, Shape, judge_rabbit_cluster, judge_shape
from simulation.runner import run_seed


@pytest.mark.slow
def test_an_emptied_node_is_refilled_over_a_slow_link():
    """In this seed, one entry needs longer to reach an emptied node than that node waits for a silent leader."""
    assert run_seed(judge_rabbit_cluster, 912, until=UNTIL_S).failure is None


@pytest.mark.slow
def test_the_last_read_waits_for_deliveries_that_are_still_on_their_way_back():
    """In this seed, a node needs a second to return the deliveries of the last consumers."""
    assert run_seed(judge_rabbit_cluster, 149191, until=UNTIL_S).failure is None


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["blackout", "empty"])
def test_transactions_on_shared_bodies_survive_a_storm_with_small_limits(fault):
    """Few seeds draw a fanout, transactions, snapshots and small limits together."""
    workload = Workload(think_s=0.3, at_once=3, persistent=1.0, transactions=1.0, largest=40, prefetches=(2, 5))
    plan = Plan(publishers=1, consumers=1, workload=workload)
    shape = Shape(plan, snapshot_after=1000, storm=(fault,), storm_faults=3, storm_s=6.0, small_limits=True)
    assert run_seed(partial(judge_shape, shape=shape), 1, until=UNTIL_S).failure is None
