"""The drill of service discovery."""

from dataclasses import replace

import pytest

from chaos.discovery.real import DRILLS
from chaos.frame import report_lines
from chaos.real import run


@pytest.mark.slow
def test_the_registry_and_a_backend_die_as_real_processes():
    drill = DRILLS["lb-kill-registry"]
    plan = replace(drill.plan, backends=("a", "b"), lag_s=10)
    report = run(replace(drill, plan=plan), note=print, rounds=1)
    assert report.violations == [] and report.answered and report.removed_after_s, report_lines(report)
