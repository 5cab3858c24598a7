"""The verdicts of `mini bench scaling`, and its meter on real processes."""

from dataclasses import replace

import pytest
from click.testing import CliRunner

from bench.scaling import redis, report
from bench.scaling.meter import Dimension, Meter
from cli.bench import bench


@pytest.mark.parametrize(
    ("small", "large", "growth", "aim"),
    [
        (Meter(10, 2), Meter(100, 20), 10, "ok"),
        (Meter(10, 2), Meter(200, 40), 20, "CPU OVER 15x, MB OVER 15x"),
        (Meter(20), Meter(200, busy_ms=150), 10, "busy OVER 100 ms"),
        (Meter(), Meter(), "?", "too small to measure"),
        (Meter(1), Meter(500), "?", "CPU OVER 15x, too small to measure"),
    ],
)
def test_only_a_measured_growth_within_its_bound_is_ok(small, large, growth, aim):
    line = report.line(Dimension("keys", "n keys", 1, redis.job()), small, large)
    assert (line["CPU growth"], line["aim"]) == (growth, aim)


def test_an_unknown_row_is_refused():
    result = CliRunner().invoke(bench, ["scaling", "redis", "--only", "kees"])
    assert result.exit_code == 2
    assert "kees; there are arguments, " in result.output


@pytest.mark.processes
def test_a_failed_job_is_a_fault_and_the_other_rows_are_measured(monkeypatch):
    rows = [replace(row, n=100) for row in redis.DIMENSIONS if row.key == "restart"]
    monkeypatch.setattr(redis, "DIMENSIONS", [Dimension("wrong", "", 1, redis.job(redis.once("GET"))), *rows])
    result = CliRunner().invoke(bench, ["scaling", "redis"])
    assert result.exit_code == 1
    assert "- FAULT: redis wrong: ReplyError" in result.output
    assert "| restart: " in result.output
    assert "| wrong" not in result.output
