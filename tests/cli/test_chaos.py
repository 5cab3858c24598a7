"""`mini chaos`: its list, its options, its verdict, and a short chaos test on Debian's server."""

import sys
from typing import get_type_hints

import pytest
from click.testing import CliRunner

from cli import chaos
from cli.main import main
from lab.faults import frame
from lab.faults.frame import Drill
from lab.faults.losses import percent
from lab.faults.redis.scenario import Report
from lab.faults.redis_ha.scenario import Report as SentinelReport

BROKEN, INCONCLUSIVE = "BROKEN: see the violations above", "INCONCLUSIVE: let the chaos test run for longer"


def test_the_list_has_the_chaos_tests_of_all_folders_and_says_what_must_hold():
    lines = CliRunner().invoke(main, ["chaos", "list"]).output.splitlines()
    names = {line.split()[0] for line in lines}
    assert names >= {"redis-kill9", "kafka-exactly-once", "rabbit-kill9", "kv-kill-two", "lb-kill-backend"}
    assert max(map(len, lines)) <= 80
    assert [name for name, drill in chaos.ALL_DRILLS.items() if ": " not in drill.doc] == []


@pytest.mark.parametrize("drill", ["kafka-kill-leader", "kafka-exactly-once"])
def test_a_chaos_test_says_what_to_install_before_it_starts_anything(drill, monkeypatch):
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    monkeypatch.delattr("lab.processes.child.Child.start")
    result = CliRunner().invoke(main, ["chaos", "server", drill])
    assert (result.exit_code, "`make setup` installs it" in result.output) == (1, True)


def test_every_option_of_a_chaos_test_is_an_option_of_the_command():
    taken = {option for drill in chaos.ALL_DRILLS.values() for option in drill.options}
    assert taken == {each.name for each in chaos.run.params} - {"drill", "seed", "file"}


def test_a_violated_guarantee_is_printed_and_gives_exit_code_1(monkeypatch):
    async def play(plan, folder, random, note):
        return Report(violations=["a key is gone"])

    monkeypatch.setitem(chaos.ALL_DRILLS, "redis-kill9", Drill("redis-kill9", "", play, None))
    result = CliRunner().invoke(main, ["chaos", "server", "redis-kill9"])
    assert result.exit_code == 1
    assert result.output.endswith("VIOLATION  a key is gone\nBROKEN: see the violations above\n")


@pytest.mark.parametrize(
    ("figures", "exit_code", "first", "last"),
    [
        ({}, 0, "None lost: 0 of 2,807 acknowledged writes.", "all guarantees held"),
        (
            {"lost": 1721},
            0,
            "61 % lost, as Redis allows: 1,721 of 2,807 acknowledged writes.",
            "all guarantees held (1,721 lost, which the guarantees allow)",
        ),
        ({"lost": 2, "violations": ["no"]}, 1, "Under 1 % lost: 2 of 2,807 acknowledged writes.", BROKEN),
        ({"violations": ["it ended early"]}, 1, "faults                  3 split", BROKEN),
        ({"acknowledged": 0}, 3, "Nothing was examined: there were no acknowledged writes.", INCONCLUSIVE),
        ({"faults": {}}, 3, "Nothing was examined: the chaos test ended before its first fault.", INCONCLUSIVE),
    ],
)
def test_a_report_begins_with_what_was_lost_and_passes_only_with_evidence(figures, exit_code, first, last, monkeypatch):
    async def play(plan, folder, random, note):
        return SentinelReport(**{"acknowledged": 2807, "faults": {"split": 3}, **figures})

    monkeypatch.setitem(chaos.ALL_DRILLS, "redis-split-brain", Drill("redis-split-brain", "", play, None))
    result = CliRunner().invoke(main, ["chaos", "server", "redis-split-brain"])
    lines = result.output.strip().splitlines()
    assert (result.exit_code, lines[0], lines[-1]) == (exit_code, first, last)


def test_a_share_is_never_rounded_to_none_or_to_all():
    assert [percent(part, 1000) for part in (1, 10, 999, 1000)] == ["Under 1 %", "1 %", "99 %", "100 %"]


def test_the_report_of_every_chaos_test_says_what_was_examined():
    reports = {name: get_type_hints(drill.play)["return"] for name, drill in chaos.ALL_DRILLS.items()}
    assert [name for name, report in reports.items() if report.losses is frame.Report.losses] == []


@pytest.mark.parametrize("words", ["redis-kill9 --outage 0", "kafka-kill-leader --outage nan"])
def test_a_limit_is_never_ignored_silently(words):
    result = CliRunner().invoke(main, ["chaos", "server", *words.split()])
    assert (result.exit_code, "--outage m" in result.output) == (2, True)


def test_an_option_that_means_nothing_to_a_chaos_test_is_refused():
    result = CliRunner().invoke(main, ["chaos", "server", "kafka-kill-leader", "--rounds", "2"])
    assert (result.exit_code, "--rounds means nothing to kafka-kill-leader" in result.output) == (2, True)


@pytest.mark.slow
def test_two_rounds_against_the_real_server():
    result = CliRunner().invoke(main, ["chaos", "server", "redis-kill9", "--real", "--rounds", "2"])
    assert result.exit_code == 0, result.output
    assert "  of them lost          0" in result.output
    assert result.output.endswith("all guarantees held\n")
