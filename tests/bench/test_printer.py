"""The runner and the printer that all benchmarks share."""

import os
import platform
from pathlib import Path

from click.testing import CliRunner

from bench import raft
from bench.printer import compared, heading, table, without_aims
from bench.ratelimit import rows as ratelimit
from bench.runner import Samples, collect
from cli.bench import bench
from tests.bench.rig import cells


def test_servers_take_turns_in_a_rotating_order_and_the_warm_up_does_not_count():
    calls, notes = [], []

    def measure(server, row):
        calls.append(server + row)
        return {"call": len(calls)}

    found = collect(2, {"one": "1", "two": "2"}, {"A": "a", "B": "b"}, measure, notes.append, warm_up=True)
    assert " ".join(calls) == "a1 b1 a2 b2 b1 a1 b2 a2 a1 b1 a2 b2"
    assert (found["one"]["A"].of("call"), found["two"]["B"].of("call")) == ([6, 9], [7, 12])
    assert notes[1:3] == ["two, warm-up", "one, round 1 of 2"]


def test_a_table_has_medians_and_ratios_and_leaves_out_what_is_empty():
    measured = {"real": Samples(rates=[9000.0, 2000.0, 1.0]), "mini": Samples(rates=[3000.0]), "floor": Samples()}
    lines = {"GET": compared(measured, "rates", "real", "floor"), "SET": {"mini": 0.1234}, "DEL": {"mini": None}}
    assert table("Rates.", lines)[1:] == [
        "Rates.",
        "",
        "|     |  real |  mini | mini / real |",
        "| --- | ----: | ----: | ----------: |",
        "| GET | 2,000 | 3,000 |        1.50 |",
        "| SET |     - | 0.123 |           - |",
    ]
    assert table("Nothing.", {"DEL": {"mini": None}}) == []


def test_a_ratio_is_the_quotient_of_the_two_medians_beside_it():
    """The median of the three rounds' own ratios would be 0.50."""
    measured = {"mini": Samples(rates=[1, 4, 6]), "real": Samples(rates=[2, 8, 3])}
    assert compared(measured, "rates", "real") == {"mini": 4, "real": 3, "mini / real": "1.33"}


def test_a_report_begins_with_the_method_the_machine_and_what_went_wrong():
    *first, absent, fault = heading("Medians.", {"kafka": "no java"}, ["mini: lost"])
    assert first[0].startswith("Medians. Machine: ")
    assert f"{os.cpu_count()} cores, Python {platform.python_version()} (" in " ".join(first)
    assert (absent, fault) == ("- kafka did not take part: no java", "- FAULT: mini: lost")


def test_raft_gets_a_line_for_each_size_of_a_batch(monkeypatch):
    monkeypatch.setattr(raft, "READIES", 3)
    assert list(cells(raft.run(1, print))) == ["1 at once", "10 at once", "100 at once"]


def test_a_limiter_is_judged_by_the_fastest_other_library():
    rates = {"mini": [500.0], "limits": [100.0], "throttled-py": [250.0]}
    results = ratelimit.Results(ratelimit.QUICK, {("one key", name, "gcra"): each for name, each in rates.items()})
    assert cells(ratelimit.lines(results)) == {"gcra": ["500", "100", "250", "2.00", "rate >=2 of fastest ok"]}


def test_over_redis_a_limiter_is_compared_with_the_same_algorithm_and_the_same_kind_of_caller():
    rates = {
        ("redis-server, one at a time", "mini", "sliding_window_log"): [300.0],
        ("redis-server, one at a time", "limits", "sliding_window_log"): [200.0],
        ("redis-server, one at a time", "limits", "fixed_window"): [900.0],
        ("redis-server, blocking", "limits", "sliding_window_log"): [800.0],
    }
    found = cells(without_aims(ratelimit.lines(ratelimit.Results(ratelimit.QUICK, rates))))
    assert found["one at a time: sliding_window_log"] == ["300", "200", "1.50"]


def test_over_redis_one_kind_of_caller_can_be_chosen(monkeypatch):
    monkeypatch.setattr(ratelimit, "started", lambda *_: "redis://127.0.0.1:1")
    monkeypatch.setattr(ratelimit, "measure", lambda **_: {"rate": 1.0})
    results = ratelimit.run(ratelimit.QUICK, print, ["one", "redis-server 64"])
    assert {section for section, _, _ in results.rates} == {"one key", "redis-server, 64 callers"}


def test_a_report_without_aims_is_the_one_that_never_had_any():
    judged = {
        "GET": {"mini": 3.0, "aim": "rate >=5 SHORT", "ratio": "0.71"},
        "SET": {"ratio": "7.30"},
    }
    plain = {"GET": {"mini": 3.0, "ratio": "0.71"}, "SET": {"ratio": "7.30"}}
    assert without_aims([*table("Rates.", judged), "", "The end."]) == [*table("Rates.", plain), "", "The end."]


def test_the_command_prints_the_aims_unless_it_is_told_not_to(monkeypatch):
    report = table("Rates.", {"GET": {"mini": 3.0, "aim": "rate >=5 SHORT"}})
    monkeypatch.setattr(raft, "run", lambda *_: report)
    assert CliRunner().invoke(bench, ["raft"]).output.splitlines() == report
    assert CliRunner().invoke(bench, ["--no-aims", "raft"]).output.splitlines() == without_aims(report) != report


def test_the_published_pages_show_no_aims():
    pages = "".join(page.read_text() for page in (Path(__file__).parents[2] / "docs/benchmarks").glob("*.md"))
    assert "mini / redis-server |" in pages
    assert [word for word in (" aim |", " ok |", "SHORT", "OVER") if word in pages] == []
