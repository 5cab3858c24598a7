"""What `mini simulate redis-ha` draws, and that an outage costs what the tour says."""

from functools import partial
from unittest.mock import patch

import pytest

from chaos.redis_ha import nemesis
from chaos.redis_ha.planted_bugs import under
from chaos.redis_ha.scenario import Plan
from chaos.redis_ha.simulated import UNTIL_S, Shape, draw_shape, judge_shape
from simulation.world import World


def test_the_seeds_draw_outages_in_a_row_abandoned_failovers_and_changes_of_settings():
    worlds = [World(seed) for seed in range(1, 21)]
    plans = [draw_shape(world).plan for world in worlds]
    for world in worlds:
        world.loop.close()
    assert {len(plan.outages) for plan in plans} == {1, 2, 3}
    assert {"abandoned_failover" in plan.storm for plan in plans} == {False, True}
    assert {(plan.waitaof, plan.change_s) for plan in plans} == {(False, 0), (True, 0), (True, 1)}


@pytest.mark.heavy
def test_an_abandoned_failover_strikes_its_leader_and_a_later_epoch_chooses_the_master(caplog):
    caplog.set_level("INFO")
    plan = Plan((), think_s=0.25, storm=("abandoned_failover",), storm_faults=1, storm_s=10)
    with patch.object(nemesis, "FAILOVER_EVENTS", ["+elected-leader"]):
        World(seed=1).run(partial(judge_shape, shape=Shape(plan)), until=UNTIL_S)
    events = [record.event for record in caplog.records if hasattr(record, "event")]
    assert (events.count("elected"), events.count("promoted")) == (2, 2)  # both replica and leader say "promoted"


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("outage", "min_replicas", "goes_on", "wait_misleads"),
    [("split", 0, True, False), ("split", 1, False, False), ("split_with_replica", 1, True, True)],
)
def test_only_a_master_that_is_alone_is_stopped_by_min_replicas(outage, min_replicas, goes_on, wait_misleads):
    (outcome,) = World(seed=1).run(under(outage, min_replicas=min_replicas), until=UNTIL_S).outcomes
    assert outcome.lost
    assert (outcome.went_on_s > 3, bool(outcome.confirmed_and_lost)) == (goes_on, wait_misleads)


@pytest.mark.heavy
@pytest.mark.parametrize("episode", ["the master restarts", "each node restarts in turn", "all nodes restart"])
def test_graceful_shutdowns_lose_nothing_while_the_clocks_are_wrong(episode):
    shape = Shape(Plan((), think_s=0.25), clocks="offset", episode=episode)
    report = World(seed=1).run(partial(judge_shape, shape=shape), until=UNTIL_S)
    assert (report.acknowledged > 5, report.lost) == (True, 0)
