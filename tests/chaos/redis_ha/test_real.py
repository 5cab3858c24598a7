"""The chaos tests' harness with real processes and relays: a small mass load, and then one split."""

from dataclasses import replace
from functools import partial

import pytest

from chaos.real import run
from chaos.redis_ha.real import CHAOS_TESTS, play


@pytest.mark.processes
def test_a_partitioned_master_is_replaced_and_its_writes_vanish():
    chaos_test = CHAOS_TESTS["redis-split-brain"]
    quick = partial(play, mass_keys=10_000, periods=("info-period", "300", "publish-period", "200"))
    report = run(replace(chaos_test, play=quick, plan=replace(chaos_test.plan, outage_s=0)), rounds=1)
    assert report.violations == []
    assert 0 < report.lost < report.acknowledged
