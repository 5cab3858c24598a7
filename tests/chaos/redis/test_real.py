"""Each of Redis's chaos tests for two rounds, with our own server: real processes, real signals, a real disk."""

import pytest

from chaos.real import run
from chaos.redis.real import CHAOS_TESTS, SHORT
from chaos.violations import story_of


@pytest.mark.processes
@pytest.mark.parametrize("name", CHAOS_TESTS)
def test_a_chaos_test_finds_no_violation(name):
    report = run(CHAOS_TESTS[name], rounds=2)
    assert (report.violations, report.lost, sum(report.faults.values())) == ([], 0, 2)
    assert report.acknowledged > 0


@pytest.mark.processes
def test_a_key_that_expires_early_is_told_with_its_time_to_live_and_before_any_kill():
    report = run(SHORT, bug="expires-early")
    story = story_of(report.violations, report.faults_by_round)
    assert report.faults == {}
    assert "time to live" in "\n".join(story), story
