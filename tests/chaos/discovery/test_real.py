"""The chaos test of service discovery."""

from dataclasses import replace

import pytest

from chaos.discovery.real import CHAOS_TESTS
from chaos.frame import report_lines
from chaos.real import run


@pytest.mark.processes
def test_the_registry_and_a_backend_die_as_real_processes():
    chaos_test = CHAOS_TESTS["lb-kill-registry"]
    plan = replace(chaos_test.plan, backends=("a", "b"), lag_s=10)
    report = run(replace(chaos_test, plan=plan), note=print, rounds=1)
    assert report.violations == [] and report.answered and report.removed_after_s, report_lines(report)
