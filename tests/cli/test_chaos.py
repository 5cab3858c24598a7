"""`mini chaos`: its list, its options, its verdict, and a short chaos test on Debian's server."""

import json
import re
import sys
from dataclasses import dataclass, field, replace
from typing import get_type_hints

import pytest
from click.testing import CliRunner

from chaos import frame, real, timeline
from chaos.losses import Anomaly, Losses, percent
from chaos.mechanisms import hint_at_tests
from chaos.summary import Summary
from chaos.timeline import Moment
from chaos.violations import Severity, with_story
from cli import chaos
from cli.main import main
from tooling.processes.child import ChildError, our_program

BROKEN, INCONCLUSIVE = "BROKEN: see the violation above", "INCONCLUSIVE: let the chaos test run for longer"


@dataclass
class Report(frame.Report):
    """A server that has lost 131 transient writes, which it may."""

    faults: int = 3
    durable: int = 2807
    lost: int = 0
    violations: list[str] = field(default_factory=list)

    def losses(self):
        return Losses(self.faults, self.durable + 200, "writes", [Anomaly("lost", self.lost + 131)])

    def rows(self):
        return {"released key": 1}

    def summary(self):
        guaranteed = Losses(self.faults, self.durable, "durable writes", [Anomaly("lost", self.lost)])
        return Summary(guaranteed, permitted=[Anomaly("lost", 131, "since they were transient")], outage_s=2.84)


@pytest.fixture
def ends_with(monkeypatch):
    """Return a function that lets a chaos test return a report after one kill, or raise an error before it."""

    def replace_play(name, end):
        async def play(plan, folder, random, note, *, real=False):
            if isinstance(end, Exception):
                raise end
            timeline.fault("kill -9 node-1, the leader")
            end.command = our_program("cli.main")
            return end

        chaos_test = replace(
            chaos.ALL_CHAOS_TESTS[name], doc="kills: nothing is lost", play=play, blind_spot="No power fails."
        )
        monkeypatch.setitem(chaos.ALL_CHAOS_TESTS, name, chaos_test)

    monkeypatch.setattr(timeline.LoopFromZero, "time", lambda _: 4.1)
    return replace_play


def mini_chaos(words):
    return CliRunner().invoke(main, ["chaos", *words.split()], catch_exceptions=False)


def test_the_list_has_the_chaos_tests_of_all_folders_and_says_what_must_hold():
    lines = CliRunner().invoke(main, ["chaos", "list"]).output.splitlines()
    names = {line.split()[0] for line in lines if line}
    assert names >= {"redis-kill9", "kafka-exactly-once", "rabbit-kill9", "kv-kill-two", "lb-kill-backend"}
    assert max(map(len, lines)) <= 80
    assert [name for name, chaos_test in chaos.ALL_CHAOS_TESTS.items() if ": " not in chaos_test.doc] == []


def test_the_list_groups_the_tests_by_server_and_names_what_one_needs():
    _, *groups = mini_chaos("list").output.split("\n\n")
    by_server = {group.split()[0]: group for group in groups}
    assert list(by_server) == [*real.SERVERS, *real.CLUSTERS, "examples"]
    assert "lb-kill-registry" in by_server["lb"]
    assert "confluent-kafka" in by_server["kafka"]


def test_the_help_begins_with_the_servers():
    assert re.search(r"(?s)Server chaos tests.*\n  kafka .*Worker chaos tests", mini_chaos("--help").output)


def test_a_chaos_test_says_what_to_install_before_it_starts_anything(monkeypatch):
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    monkeypatch.delattr("tooling.processes.child.Child.start")
    result = CliRunner().invoke(main, ["chaos", "kafka-exactly-once"])
    assert (result.exit_code, "`make setup` installs it" in result.output) == (3, True)


def test_every_option_of_a_chaos_test_is_an_option_of_the_command():
    taken = {option for chaos_test in chaos.ALL_CHAOS_TESTS.values() for option in chaos_test.options}
    assert taken == {each.name for each in chaos.run.params} - {"chaos_test", "seed", "file", "bug"}


@pytest.mark.parametrize("words", ["redis", "server redis", "redis-kill9", "server redis-kill9"])
def test_the_headline_counts_what_had_to_survive_and_the_permitted_losses_follow(words, ends_with):
    ends_with(words.split()[-1], Report())
    assert mini_chaos(words).output.splitlines()[:10] == [
        "Guarantee: nothing is lost.",
        "Test: kills.",
        "",
        "  4.1 s  kill -9 node-1, the leader",
        "",
        "None lost: 0 of 2,807 durable writes.",
        "  permitted       131 lost, since they were transient",
        "  faults          3",
        "  longest outage  2.8 s",
        "",
    ]


@pytest.mark.parametrize(
    ("name", "last_lines"),
    [
        ("kafka", ["  compaction and more faults: `mini simulate kafka --transactions --seeds 5`"]),
        (
            "rabbit",
            ["No power fails.", "Not tested here, or only in part:", "  quorum queues: `mini chaos rabbit-cluster`"],
        ),
        ("kv-partition", ["    `mini simulate kv --seeds 30`"]),
        ("example-chat", ["", "No power fails."]),
    ],
)
def test_a_pass_names_the_other_commands_for_its_server(name, last_lines, ends_with):
    ends_with(name, Report())
    hint = hint_at_tests(name.partition("-")[0])
    assert mini_chaos(name).output.endswith("\n".join([*last_lines, *hint, "all guarantees held\n"]))


def test_a_failure_tells_one_story_and_the_json_keeps_everything(ends_with, tmp_path):
    lost = with_story(
        "b'k' is missing", Severity.LOST, "A write is lost.", Moment(4, "it is acked"), Moment(9, "it is gone")
    )
    ends_with("redis", Report(lost=1, violations=["timed out", lost, "refused"]))
    assert mini_chaos(f"redis --report {tmp_path}/r.json").output.splitlines()[-7:] == [
        "Violation: A write is lost.",
        "  4.0 s  it is acked",
        "  4.1 s  kill -9 node-1, the leader",
        "  9.0 s  it is gone",
        "2 more violations were found. `--report FILE` lists all.",
        "",
        BROKEN,
    ]
    written = json.loads((tmp_path / "r.json").read_text())
    assert written["violations"] == ["timed out", "b'k' is missing", "refused"]
    assert written["figures"] == {"released key": "1"}
    assert [(each["kind"], each["count"]) for each in written["headlines"]] == [("lost", 132)]


@pytest.mark.parametrize(
    ("figures", "exit_code", "headline", "last"),
    [
        ({}, 0, "None lost: 0 of 2,807 durable writes.", "all guarantees held"),
        ({"lost": 2, "violations": ["no"]}, 1, "Under 1 % lost: 2 of 2,807 durable writes.", BROKEN),
        ({"violations": ["it ended early"]}, 1, "A guarantee was violated.", BROKEN),
        ({"durable": 0}, 3, "Nothing was examined: there were no durable writes.", INCONCLUSIVE),
        ({"faults": 0}, 3, "Nothing was examined: the chaos test ended before its first fault.", INCONCLUSIVE),
    ],
)
def test_a_chaos_test_passes_only_with_evidence(figures, exit_code, headline, last, ends_with):
    ends_with("redis", Report(**figures))
    result = mini_chaos("redis")
    lines = result.output.splitlines()
    assert (result.exit_code, lines[5], lines[-1]) == (exit_code, headline, last)


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (ChildError("kafka-1 ended\nTraceback\nSyntaxError: no"), "kafka-1 ended (SyntaxError: no)"),
        (frame.Violated("no topic"), "no topic"),
        (TimeoutError(), "TimeoutError"),
    ],
)
def test_a_test_that_cannot_be_set_up_says_so_in_a_line(error, reason, ends_with):
    ends_with("kafka", error)
    result = mini_chaos("kafka")
    assert (result.exit_code, result.stderr) == (3, f"Error: kafka could not be set up: {reason}\n")


@pytest.mark.parametrize(
    ("redis", "kafka", "verdicts", "exit_code"),
    [
        (Report(), Report(), ["held", "held"], 0),
        (ChildError("no port"), Report(), ["unknown", "held"], 3),
        (ChildError("no port"), Report(violations=["gone"]), ["unknown", "BROKEN"], 1),
    ],
)
def test_all_has_a_row_for_each_server_and_the_gravest_exit_code(redis, kafka, verdicts, exit_code, ends_with):
    for server in real.SERVERS:
        ends_with(server, {"redis": redis, "kafka": kafka}.get(server, Report()))
    result = mini_chaos("all")
    rows = re.findall(r"(?m)^(\w+) +(held|unknown|BROKEN) ", result.output)
    assert rows == list(zip(real.SERVERS, verdicts + ["held"] * 4, strict=True))
    assert result.exit_code == exit_code
    assert result.output.count("Not tested here") == (1 if exit_code == 0 else 0)


def test_a_longer_test_that_has_examined_only_permitted_losses_passes_as_released(ends_with):
    ends_with("redis-split-brain", Report(durable=0))
    assert mini_chaos("server redis-split-brain").exit_code == 0


def test_a_bug_is_shown_and_launched_and_a_miss_is_admitted(ends_with):
    report = Report()
    ends_with("kafka", report)
    output = mini_chaos("kafka --bug ack-before-replication").output
    assert "  + if False:\n" in output
    assert "has not caught the bug" in output
    assert report.command[3:] == ["chaos.launcher", "kafka", "ack-before-replication", "cli.main"]
    assert our_program("cli.main")[3:] == ["cli.main"]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("redis --bug any --real", "cannot be used with --real"),
        ("kafka --bug majority-commits", "it offers ack-before-replication, "),
        ("server kv-partition --bug ack-before-quorum", "offers no bug"),
    ],
)
def test_a_bug_that_cannot_be_shown_is_refused(words, said):
    result = mini_chaos(words)
    assert (result.exit_code, said in result.output) == (2, True)


def test_a_share_is_never_rounded_to_none_or_to_all():
    assert [percent(part, 1000) for part in (1, 10, 999, 1000)] == ["Under 1 %", "1 %", "99 %", "100 %"]


def test_the_report_of_every_chaos_test_says_what_was_examined():
    reports = {name: get_type_hints(chaos_test.play)["return"] for name, chaos_test in chaos.ALL_CHAOS_TESTS.items()}
    assert [name for name, report in reports.items() if report.losses is frame.Report.losses] == []


@pytest.mark.parametrize("words", ["redis-kill9 --outage 0", "kafka-kill-leader --outage nan"])
def test_a_limit_is_never_ignored_silently(words):
    result = CliRunner().invoke(main, ["chaos", "server", *words.split()])
    assert (result.exit_code, "--outage m" in result.output) == (2, True)


def test_an_option_that_means_nothing_to_a_chaos_test_is_refused():
    result = CliRunner().invoke(main, ["chaos", "server", "kafka-kill-leader", "--real"])
    assert (result.exit_code, "--real means nothing to kafka-kill-leader" in result.output) == (2, True)


@pytest.mark.processes
def test_two_rounds_against_the_real_server():
    result = CliRunner().invoke(main, ["chaos", "server", "redis-kill9", "--real", "--rounds", "2"])
    assert result.exit_code == 0, result.output
    assert "None lost: 0 of " in result.output
    assert result.output.endswith("all guarantees held\n")
