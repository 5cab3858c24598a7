"""Each mechanism of the README has a command, and that command catches a reader's edit."""

import re
import shlex
from importlib import import_module

import pytest

from chaos import mechanisms
from chaos.mechanisms import ROWS
from chaos.planted import ROOT, Bug, bugs_of
from simulation.runner import run_seed
from tests.chaos.edited import copy_source, run_mini, write_changes
from tests.effort import THOROUGH
from tests.tiers import is_about

ALL_ROWS = [row for rows in ROWS.values() for row in rows]
WITH_A_BUG = [row for row in ALL_ROWS if row.bug]
SAMPLE = [row for row in WITH_A_BUG if row.mechanism in ("topic routing", "cache")]


@pytest.mark.parametrize("server", ROWS)
def test_the_table_has_the_mechanisms_of_the_front_page(server):
    front_page = (ROOT / "README.md").read_text()
    package = re.search(rf"(?m)^\| \[(\w+)\].*`mini up {server}` \|$", front_page)[1]
    (line,) = (line for line in front_page.splitlines() if line.startswith(f"| {package} |"))
    linked = re.findall(r"(?:^|, )\[([^]]+)\]\([\w/]+\.(?:py|lua)\)", line.split(" | ")[1])
    assert [row.mechanism for row in ROWS[server]] == linked


def test_the_manual_shows_the_table():
    manual = (ROOT / "docs/server-chaos.md").read_text()
    shown = re.findall(r"(?m)^\|[^|]*\| ([^|]+) \| (\[test_[^|]+) \| (?:`(.+)` )?\| (?:`(.+)` )?\|$", manual)
    assert [(name, re.findall(r"\(\.\./(.+?)\)", links), command, bug) for name, links, command, bug in shown] == [
        (row.mechanism, row._test_files, row.command if row.bug else "", row.bug) for row in ALL_ROWS
    ]


@pytest.mark.parametrize("row", ALL_ROWS, ids=lambda row: row.mechanism)
def test_a_row_has_a_plain_command_and_its_bug_or_a_test_file(row):
    if row.bug:
        assert row.bug in bugs_of(row.subject)
        assert "--bug" not in row.command
    else:
        assert row.command.removeprefix("pytest ") in row._test_files


@pytest.mark.parametrize("row", WITH_A_BUG, ids=lambda row: row.mechanism)
def test_a_pass_names_a_command_that_runs_the_test_files_of_its_row(row):
    subject = re.search(r" test ONLY=(\S+)`", mechanisms.hint_at_tests(row.subject)[-1])[1]
    for file in row._test_files:
        assert "pytestmark" not in (ROOT / file).read_text(), "`make test` might leave the whole file out"
        assert is_about(subject, file)
    assert not is_about(subject, "tests/chaos/test_mechanisms.py::test_it[redis]")


def test_the_named_command_works_from_another_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    command = mechanisms.hint_at_tests("cache")[-1].strip(" `")
    assert shlex.split(command) == ["make", "-C", str(ROOT.resolve()), "test", "ONLY=lb-mechanisms"]


def test_a_mini_without_tests_names_none(tmp_path, monkeypatch):
    monkeypatch.setattr(mechanisms, "_ROOT", tmp_path)
    assert mechanisms.hint_at_tests("redis") == []


@pytest.mark.processes
@pytest.mark.parametrize("row", WITH_A_BUG if THOROUGH else SAMPLE, ids=lambda row: row.mechanism)
def test_the_plain_command_of_a_row_catches_its_bug_as_an_edit_of_the_source(row, tmp_path):
    copy_source(tmp_path)
    write_changes(tmp_path, bugs_of(row.subject)[row.bug].changes)
    result = run_mini(tmp_path, row.command.split()[1:])
    print(result.stdout)
    assert result.returncode == 1
    assert re.search(r"(?m)^(Violation|Seed \d+, violation): ", result.stdout)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mechanism", "name", "likely_seed"),
    [
        ("append-only file", "everysec-never-syncs", 22),
        ("append-only file", "reply-before-fsync", 28),
        ("token bucket", "refill-not-capped", 12),
    ],
)
def test_the_seeds_of_a_row_also_catch_a_mistake_that_needs_a_special_run(mechanism, name, likely_seed):
    """The seeds draw their runs as the plain command does.  `likely_seed` only spares the search."""
    (row,) = (row for row in ALL_ROWS if row.mechanism == mechanism)
    simulated = import_module(f"chaos.{row.subject}.simulated")
    planted = bugs_of(row.subject)[name]
    bug = Bug(name, planted.mistake, *planted.changes, verdict=planted.verdict, needs=simulated.JUDGE, seed=likely_seed)
    last_seed = int(row.command.split()[-1])
    seeds = sorted(range(1, last_seed + 1), key=lambda seed: seed != likely_seed)
    failures = (run_seed(bug.judge, seed, until=simulated.UNTIL_S, trace_lines=0).failure for seed in seeds)
    assert any(map(bug.caught_in, failures))
