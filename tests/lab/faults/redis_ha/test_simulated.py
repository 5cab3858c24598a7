"""Seeds of `mini simulate redis-ha`: servers and sentinels pass them, and an outage costs what the tour says."""

import pytest

from lab.faults.redis_ha.planted_bugs import under
from lab.faults.redis_ha.simulated import UNTIL_S, judge_redis_ha
from simulation.runner import run_seed
from simulation.world import World


@pytest.mark.parametrize("seed", range(5, 9))
def test_the_cluster_keeps_its_promises(seed):
    assert run_seed(judge_redis_ha, seed, until=UNTIL_S, twice=seed == 5).failure is None


@pytest.mark.parametrize(
    ("outage", "min_replicas", "goes_on", "wait_misleads"),
    [("split", 0, True, False), ("split", 1, False, False), ("split_with_replica", 1, True, True)],
)
def test_only_a_master_that_is_alone_is_stopped_by_min_replicas(outage, min_replicas, goes_on, wait_misleads):
    (outcome,) = World(seed=1).run(under(outage, min_replicas=min_replicas), until=UNTIL_S).outcomes
    assert outcome.lost
    assert (outcome.went_on_s > 3, bool(outcome.confirmed_and_lost)) == (goes_on, wait_misleads)
