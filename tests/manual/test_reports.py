"""`make reports` regenerates the published reports."""

import re
import tomllib

import pytest
from click.testing import CliRunner
from packaging.specifiers import SpecifierSet

from bench.printer import heading, table
from tests.manual import reports
from tests.manual.reports import PAGES, REPORT, ROOT, STAMP

RATES = table("Rates.", {"GET": {"mini": 3}})


def text_of(lines):
    return "".join(f"{line}\n" for line in lines)


def block(command, body="old\n"):
    return f"Before.\n\n<!-- report: {command} -->\n{body}<!-- end of report -->\n\nAfter.\n"


def printing(script, lines, exit_code=0):
    """Return a command that prints these lines."""
    script.write_text(f"print({text_of(lines)!r}, end='')\nraise SystemExit({exit_code})")
    return f"python -S {script}"


@pytest.mark.processes
@pytest.mark.parametrize(
    ("lines", "exit_code", "reason"),
    [
        (RATES, 3, "its exit code is 3"),
        ([], 0, "it has printed no table"),
        (heading("Once.", absent={"nginx": "it is missing"}) + RATES, 0, "nginx did not take part: it is missing"),
        (heading("Once.", faults=["a message is lost"]) + RATES, 0, "FAULT: a message is lost"),
    ],
)
def test_a_failed_report_stays_and_the_next_one_gets_its_machine_and_version(tmp_path, lines, exit_code, reason):
    complete = heading("Once.") + RATES
    bad = printing(tmp_path / "bad.py", lines, exit_code)
    good = printing(tmp_path / "good.py", complete)
    page = tmp_path / "page.md"
    page.write_text(block(bad) + block(good))

    result = CliRunner().invoke(reports.main, [str(page)])

    assert page.read_text() == block(bad) + block(good, text_of([f"`{good}` prints:", "", *complete, "", STAMP]))
    assert "Machine: " in page.read_text()
    assert (result.exit_code, result.output.splitlines()[-1]) == (1, f"  {bad}: {reason}")


@pytest.mark.parametrize(("options", "second_run"), [([], ["b"]), (["--again"], ["a", "b"])])
def test_an_interrupted_run_resumes_unless_all_is_asked_for_again(tmp_path, monkeypatch, options, second_run):
    commands = []

    def output_of(command):
        commands.append(command)
        if len(commands) == 2:
            raise KeyboardInterrupt
        return text_of(RATES)

    monkeypatch.setattr(reports, "output_of", output_of)
    page = tmp_path / "page.md"
    page.write_text(block("a") + block("b"))
    assert CliRunner().invoke(reports.main, [str(page)]).exit_code == 1
    assert CliRunner().invoke(reports.main, [str(page), *options]).exit_code == 0
    assert commands == ["a", "b", *second_run]


def test_a_report_of_this_version_is_due_again_if_its_command_has_changed(tmp_path, monkeypatch):
    monkeypatch.setattr(reports, "output_of", lambda command: f"The output of {command}.")
    page = tmp_path / "page.md"
    page.write_text(block("a --rounds 5", f"`a` prints:\n\nThe output of a.\n\n{STAMP}\n"))
    assert CliRunner().invoke(reports.main, [str(page)]).exit_code == 0
    assert page.read_text() == block(
        "a --rounds 5", f"`a --rounds 5` prints:\n\nThe output of a --rounds 5.\n\n{STAMP}\n"
    )


def test_each_published_report_names_its_version_and_a_python_that_mini_supports():
    published = [report for page in PAGES for report in REPORT.finditer(page.read_text())]
    assert published
    assert [each["command"] for each in published if not re.search(r"\nMeasured with mini \d", each["body"])] == []

    supported = SpecifierSet(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"])
    timed = [each for each in published if each["command"].startswith("mini bench")]  # a seed repeats on each Python
    pythons = {each["command"]: re.search(r"Python\s(3[\d.]+\d)", each["body"])[1] for each in timed}
    assert {command: python for command, python in pythons.items() if python not in supported} == {}
