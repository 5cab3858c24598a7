"""A former leader with a long, stale log runs for election in many seeds, and not only in a rare one."""

from itertools import islice

import pytest

from chaos.planted import bugs_of
from chaos.raft.simulated import UNTIL_S
from simulation.runner import run_seed


@pytest.mark.processes
def test_at_least_three_of_the_first_twenty_seeds_catch_a_vote_for_the_longer_log():
    bug = bugs_of("raft")["longer-log-wins"]
    caught = (seed for seed in range(1, 21) if bug.caught_in(run_seed(bug.judge, seed, until=UNTIL_S).failure))
    assert len(list(islice(caught, 3))) == 3
