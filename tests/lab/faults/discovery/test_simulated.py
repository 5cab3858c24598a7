"""Service discovery passes its seeds and its drill."""

from dataclasses import replace

import pytest

from lab.faults.discovery.real import DRILLS
from lab.faults.discovery.simulated import UNTIL_S, judge_discovery
from lab.faults.frame import report_lines
from lab.faults.real import run
from simulation.runner import run_seed


@pytest.mark.parametrize("seed", range(1, 9))
def test_the_pool_follows_its_registry(seed):
    assert run_seed(judge_discovery, seed, until=UNTIL_S, twice=seed == 1).failure is None


def test_the_registry_and_a_backend_die_as_real_processes():
    drill = DRILLS["lb-kill-registry"]
    plan = replace(drill.plan, backends=("a", "b"), lag_s=10)
    report = run(replace(drill, plan=plan), note=print, rounds=1)
    assert report.violations == [] and report.answered and report.removed_after_s, report_lines(report)
