"""The drills' stage with real processes and relays: a small mass load, and then one split."""

from dataclasses import replace
from functools import partial

import pytest

from chaos.real import run
from chaos.redis_ha.real import DRILLS, play


@pytest.mark.slow
def test_a_partitioned_master_is_replaced_and_its_writes_vanish():
    drill = DRILLS["redis-split-brain"]
    quick = partial(play, mass_keys=10_000, periods=("info-period", "300", "publish-period", "200"))
    report = run(replace(drill, play=quick, plan=replace(drill.plan, outage_s=0)), rounds=1)
    assert report.violations == []
    assert 0 < report.lost < report.acknowledged
