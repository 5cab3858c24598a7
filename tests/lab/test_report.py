"""`mini chaos server --report`: the verdict and the timeline of a chaos test in one file."""

import json
import os
import re
import signal
import subprocess

import pytest
from click.testing import CliRunner

from chaos import real, recording
from cli.main import main
from tests.lab.rig import MARKUP, run, violates_a_guarantee
from tests.waiting import until
from tooling.processes.child import ChildError, environment, our_program


@pytest.mark.processes
def test_a_real_chaos_test_has_its_faults_and_its_rate_in_the_report(tmp_path):
    file = tmp_path / "report.json"
    result = CliRunner().invoke(
        main, ["chaos", "server", "redis-kill9", "--real", "--rounds", "2", "--report", str(file)]
    )
    report = json.loads(file.read_text())
    faults = [(event["kind"], event["text"]) for event in report["timeline"]["events"] if event["fault"]]
    assert (result.exit_code, report["verdict"], report["figures"]["  of them lost"]) == (0, "kept", "0")
    assert faults[:4] == [("killed", "redis"), ("started", "redis")] * 2
    assert sum(rate["acknowledged"] for rate in report["timeline"]["rates"]) > 0


def test_the_page_of_a_violated_guarantee_needs_no_other_file_and_holds_texts_as_data(monkeypatch, tmp_path):
    assert run(monkeypatch, tmp_path / "report.html", violates_a_guarantee).exit_code == 1
    page = (tmp_path / "report.html").read_text()
    report = json.loads(re.search(r'id="report">(.*?)</script>', page)[1])
    assert (report["verdict"], report["violations"]) == ("broken", [MARKUP])
    assert {(event["node"], event["kind"], event["text"]) for event in report["timeline"]["events"]} == {
        ("broker-1", "fenced", MARKUP),
        ("drill", "killed", "n1, n2"),
        ("drill", "note", MARKUP),
    }
    assert re.findall(r"(?m)^import |<img|<link| src=\"|url\((?!#)", page) == []


@pytest.mark.parametrize("error", [ChildError("it does not start again"), KeyboardInterrupt()])
def test_a_chaos_test_that_breaks_off_still_has_a_report(monkeypatch, tmp_path, error):
    async def play(plan, folder, random, note):
        real.tell("paused", "redis")
        raise error

    assert run(monkeypatch, tmp_path / "report.json", play).exit_code == 1
    report = json.loads((tmp_path / "report.json").read_text())
    assert (report["verdict"], len(report["violations"]), len(report["timeline"]["events"])) == ("unfinished", 1, 2)


def test_a_file_that_cannot_be_written_is_reported_before_the_chaos_test(monkeypatch, tmp_path):
    result = run(monkeypatch, tmp_path / "no" / "report.html", lambda *_: pytest.fail("the chaos test has begun"))
    assert (result.exit_code, "No such file or directory" in result.output) == (1, True)


def test_a_chaos_test_that_breaks_off_says_what_it_has_lost_so_far_and_never_that_it_lost_nothing(
    monkeypatch, tmp_path
):
    file, seen = tmp_path / "report.json", []

    async def play(plan, folder, random, note):
        seen.append(json.loads(file.read_text()))  # what SIGKILL would leave
        recording.answered(write="a")
        recording.lost(["a"])
        raise ChildError("it does not start")

    run(monkeypatch, file, play)
    seen.append(json.loads(file.read_text()))
    assert [(each["verdict"], each["headlines"][0]["count"]) for each in seen] == [
        ("unfinished", None),
        ("unfinished", 1),
    ]
    assert sum(rate["lost"] for rate in seen[1]["timeline"]["rates"]) == 1


@pytest.mark.processes
@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGTERM])
def test_a_chaos_test_whose_terminal_is_closed_leaves_an_unfinished_report_and_no_folder(tmp_path, number):
    (temporary := tmp_path / "tmp").mkdir()
    command = our_program("cli.main", "chaos", "server", "redis-kill9", "--rounds", "500", "--report", "report.json")
    terminal, device = os.openpty()
    with subprocess.Popen(
        command,
        cwd=tmp_path,
        env={**environment(), "TMPDIR": str(temporary)},
        stdout=device,
        stderr=device,
        preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL),  # the tests may run under nohup
    ) as chaos_test:
        os.close(device)
        printed = b""
        while b" s  kill -9" not in printed:
            printed += os.read(terminal, 1000)
        chaos_test.send_signal(number)
        os.close(terminal)
        # The shell sends one signal and the kernel another, which may come at any moment until the process has exited.
        try:
            until(lambda: chaos_test.send_signal(number) or chaos_test.poll() is not None)
        finally:
            chaos_test.kill()  # or a failure would wait for all its rounds
    report = json.loads((tmp_path / "report.json").read_text())
    assert (chaos_test.returncode, list(temporary.iterdir())) == (128 + number, [])
    assert (report["verdict"], number.name in report["violations"][0]) == ("unfinished", True)
    assert "killed" in [event["kind"] for event in report["timeline"]["events"]]
