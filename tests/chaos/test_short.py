"""The short chaos test of each server, on real processes: it passes, and it catches the bugs that it offers."""

import json
import re
import sys

import pytest
from click.testing import CliRunner

from chaos import real
from chaos.frame import report_lines
from chaos.planted import bugs_of
from chaos.violations import Violation
from cli.main import main
from tests.effort import THOROUGH

NAMES = (*real.SERVERS, *real.CLUSTERS)
CHAOS_TESTS = real.all_chaos_tests()
BUGS = [(name, bug) for name in NAMES for bug in CHAOS_TESTS[name].bugs]
SAMPLE = [("kafka", "ack-before-replication")]


@pytest.mark.parametrize("name", NAMES)
def test_a_short_test_takes_the_same_options_and_names_its_simulation(name):
    assert {"rounds", "seconds"} <= set(CHAOS_TESTS[name].options)
    assert f"`mini simulate {name}`" in CHAOS_TESTS[name].blind_spot


@pytest.mark.parametrize("name", real.SERVERS)
def test_a_server_offers_a_few_bugs_of_its_simulation(name):
    assert 2 <= len(CHAOS_TESTS[name].bugs) <= 5
    assert set(CHAOS_TESTS[name].bugs) <= set(bugs_of(name))


@pytest.mark.processes
@pytest.mark.parametrize("name", NAMES)
def test_a_short_test_passes_and_prints_the_shared_report(name, tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    file = tmp_path / "report.json"
    length = [] if THOROUGH or name == "kafka" else ["--rounds", "1"]  # each of Kafka's rounds tests something else
    result = CliRunner().invoke(main, ["chaos", name, *length, "--report", str(file)], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    parts = (
        r"\AGuarantee: ",
        r"^ +[\d.]+ s  kill -9 [\w-]+, ",
        r"^None [\w ]+: 0 of ",
        "^  faults ",
        "^  longest outage ",
    )
    assert re.search(".*".join(parts), result.output, re.MULTILINE | re.DOTALL), result.output
    assert max(map(len, result.output.splitlines())) <= 80
    assert json.loads(file.read_text())["verdict"] == "kept"


@pytest.mark.processes
@pytest.mark.parametrize(("name", "bug"), BUGS if THOROUGH else SAMPLE)
def test_an_offered_bug_is_caught_with_a_story_and_not_by_a_crash(name, bug, tmp_path):
    report = real.run_in(tmp_path, CHAOS_TESTS[name], seed=1, note=print, bug=bug)
    assert any(isinstance(each, Violation) for each in report.violations), report_lines(report)
    assert [log.name for log in tmp_path.glob("*.log") if "Traceback" in log.read_text()] == []
