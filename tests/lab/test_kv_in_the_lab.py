"""The key-value store's drills, its benchmark and its lessons, each at its smallest size."""

from dataclasses import replace

import pytest
from click.testing import CliRunner

from cli.main import main
from lab import kv_chaos
from lab.child import ROOT
from scenarios.kv_checker import ACKNOWLEDGED


@pytest.mark.parametrize("name", kv_chaos.DRILLS)
def test_real_nodes_keep_their_promises(name):
    drill = kv_chaos.DRILLS[name]
    short = replace(drill.plan, seconds=(1.5, 2.0), pause_s=0.03, request_timeout=1.5)
    report = kv_chaos.run(replace(drill, plan=short), 1, print, rounds=1)
    assert report.violations == []
    assert sum(write.outcome == ACKNOWLEDGED for history in report.histories for write in history.writes) > 60
    assert kv_chaos.report_lines(report)[0].split() == ["faults", "1"]


def test_the_benchmark_prints_all_its_rows():
    result = CliRunner().invoke(
        main, ["bench", "kv", "--rounds=1", "--seconds=0.1", "--keys=1"], catch_exceptions=False
    )
    assert [result.stdout.count(words) for words in ("miniredis", "floor", "p99.9", "starts in")] == [2, 4, 1, 1]


@pytest.mark.parametrize(("lesson", "tour"), [("hashing", "hashring"), ("quorums", "kvstore"), ("siblings", "kvstore")])
def test_the_tours_show_what_the_lessons_print(lesson, tour):
    printed = CliRunner().invoke(main, ["learn", lesson], catch_exceptions=False).stdout
    assert f"$ mini learn {lesson}\n{printed}```" in (ROOT / tour / "README.md").read_text()
