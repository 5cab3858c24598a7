"""The chaos test kafka-exactly-once: its verdict, and a short run on real processes."""

from collections import Counter

import pytest

from chaos.frame import report_lines
from chaos.kafka.transactions.real import CHAOS_TESTS, Report
from chaos.real import run


def test_a_lost_and_a_doubled_output_are_violations():
    report = Report(inputs=2, outputs=Counter({b"RECORD 0": 2}))
    report.judge()
    assert report_lines(report)[-2:] == [
        "VIOLATION  1 output is missing, such as b'RECORD 1'",
        "VIOLATION  1 output is too many, such as b'RECORD 0'",
    ]


@pytest.mark.processes
def test_every_input_is_in_the_output_once_after_worker_and_coordinator_were_killed():
    report = run(CHAOS_TESTS["kafka-exactly-once"], seconds=1)
    assert (report.violations, set(report.kills)) == ([], {"worker", "transaction coordinator"})
