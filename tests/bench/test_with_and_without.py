"""`mini bench SERVER --settings` compares each server with itself.  How good the figures are is not tested."""

from dataclasses import replace

import pytest

from bench.kv import rows as kv
from bench.lb import rows as lb
from bench.ratelimit import rows as ratelimit
from bench.ratelimit import shared_store
from bench.runner import Samples
from bench.with_and_without import cost_lines, kept_line
from tests.bench.rig import cells


def test_the_cost_of_a_setting_is_the_quotient_of_the_two_medians():
    found = {"off": {"mini": Samples(cpu_us=[1.0, 2.0, 10.0])}, "on": {"mini": Samples(cpu_us=[3.0, 8.0, 10.0])}}
    assert cost_lines(found, "cpu_us", "µs") == {
        "off, µs": {"mini": 2.0},
        "on, µs": {"mini": 8.0},
        "with / without, µs": {"mini": 4.0},
    }


def test_the_share_that_a_server_keeps_is_the_quotient_of_the_two_medians():
    measured = {"mini": Samples(without_us=[1.0, 2.0, 10.0], with_us=[3.0, 8.0, 10.0])}
    assert kept_line(measured, 0.3) == {
        "mini µs without": 2.0,
        "mini µs with": 8.0,
        "mini keeps": 0.25,
        "aim": "kept >=0.3 SHORT",
    }


@pytest.mark.processes
def test_the_store_and_miniredis_are_measured_with_both_ways_to_sync():
    found = cells(kv.cost_of_syncing(1, 0.01, print))
    assert list(found)[:3] == ["every second, CPU µs", "always, CPU µs", "with / without, CPU µs"]
    assert [float(cell) > 0 for cell in found["always, a second"]] == [True, True]


@pytest.mark.processes
def test_the_handshakes_of_the_load_do_not_count_as_requests_over_tls(monkeypatch):
    monkeypatch.setattr(lb, "CONNECTIONS", 2)
    monkeypatch.setattr(lb, "wrk", lambda *_: 1000)
    monkeypatch.setattr(lb, "with_cpu", lambda _, work: (done := work(), 1.0 if done else 0.25))
    found = cells(lb.cost_of_tls(1, 1, print))
    assert found == {
        "without TLS, CPU µs": ["1000"] * 3,
        "with TLS, CPU µs": ["750"] * 3,
        "with / without, CPU µs": ["0.750"] * 3,
        "a handshake, CPU µs": ["125000"] * 3,
    }


@pytest.mark.processes
def test_a_limiter_is_measured_in_its_process_and_in_redis(monkeypatch):
    monkeypatch.setattr(shared_store, "ALGORITHMS", ["fixed_window"])
    monkeypatch.setattr(shared_store, "IN_PROCESS", [ratelimit.ours("fixed_window")])
    found = cells(shared_store.run(replace(ratelimit.QUICK, redis_hits=100), print))
    assert list(found) == ["in the process, CPU µs", "in Redis, CPU µs", "with / without, CPU µs"]
