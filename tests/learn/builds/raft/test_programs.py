"""`mini build raft` as a learner runs it: the tasks, the starter, the evidence, and programs that break the protocol."""

import json
import re
import shutil
import subprocess
from dataclasses import replace
from html import unescape
from pathlib import Path

import pytest

from mini_infra.learn.builds import raft
from mini_infra.learn.builds.raft import program
from mini_infra.learn.builds.raft.protocol import parse_answer
from mini_infra.learn.builds.raft.rules import Rule, Violation
from tests.effort import THOROUGH
from tests.learn.builds.checking import PYTHON, build, check
from tests.learn.builds.raft.bugs import CLASSIC, NANO, OTHER

STAGE_1 = """if event.get("term", 0) > self.term:
            self.term = event["term"]
            self.vote = None
        if event["type"] == "election_timeout":
            self.term += 1
            self.vote = self.id
            for peer in self.others:
                self.send(peer, "request_vote", last_log_index=0, last_log_term=0)
        else:
            granted = event["term"] == self.term and self.vote in (None, event["from"])
            if granted:
                self.vote = event["from"]
                self.output["reset_timer"] = True
            self.send(event["from"], "request_vote_reply", vote_granted=granted)"""
ANSWER = "print(json.dumps(raft.step(event)), flush=True)"
MISTAKES = {  # a piece of other_raft.py, its replacement, and words of the report
    "a log on stdout": (ANSWER, f"print('got', event); {ANSWER}", "logs to stderr"),
    "a log in JSON": (ANSWER, f"print(json.dumps(event), flush=True); {ANSWER}", "to stderr"),
    "two answers": (ANSWER, ANSWER + "; print({}, flush=True)", "more lines to stdout"),
    "a crash": (ANSWER, "event['terms']", "KeyError: 'terms'"),
    "a flood": (ANSWER, "while True: print('x' * 9999, end='')", "longer than 1,000,000 bytes"),
    "a random number": ("self.term + 1", "self.term + __import__('os').getpid()", "not deterministic"),
    "state outlives start": ("raft = Raft(", "raft = globals().get('raft') or Raft(", "keep anything at start"),
}
SILENCES = {
    "no flush": (ANSWER, "print({})", "and flush stdout after each answer"),
    "no newline": (ANSWER, "print({}, end='', flush=True)", "does not end with a newline"),
    "an endless loop": (ANSWER, "while True: print('again', file=sys.stderr)", "endless loop"),
}


def report_of(right, wrong, folder, factor=5):
    (folder / "node.py").write_text(OTHER.read_text().replace(right, wrong))
    code, output = check("raft", 1, *PYTHON, folder / "node.py", factor=factor)
    assert code == 1
    return " ".join(output.split())


def test_each_task_fits_the_terminal_and_quotes_the_chapter():
    for stage in range(1, 9):
        text = build("raft", "--stage", stage).output
        assert "learn/6-raft.md: " in text and max(map(len, text.splitlines())) <= 80
    assert "--stdio" in build("raft").output


@pytest.mark.parametrize(
    ("answer", "words"),
    [
        ([], "no JSON object"),
        ({"sends": []}, '"sends" is none of'),
        ({"send": {}}, '"send" must be a list'),
        ({"send": [{"type": "request_vote", "to": 1, "term": 1}]}, '"from" is missing'),
        ({"send": [{"type": "RequestVote", "from": 0, "to": 1, "term": 1}]}, '"RequestVote" is none of'),
        ({"applied": [-1]}, "a whole number from 0"),
        ({"applied": [True]}, "a whole number from 0"),
        ({"save": {"log": [{"term": 1, "command": "x"}]}}, '"command" must be an object'),
    ],
)
def test_a_wrong_field_is_named(answer, words):
    with pytest.raises(Violation, match=words):
        parse_answer(json.dumps(answer))


@pytest.mark.processes
def test_the_one_file_server_passes_all_stages(monkeypatch):
    if not THOROUGH:
        monkeypatch.setattr(raft, "STAGES", [replace(stage, random_runs=2) for stage in raft.STAGES])
    for file in [NANO, OTHER] if THOROUGH else [NANO]:
        result = build("raft", "--timeout-factor", 5, "--", *PYTHON, file)
        assert (result.exit_code, result.output.count("pass  ")) == (0, 8), result.output


@pytest.mark.processes
def test_the_starter_fails_stage_1_and_passes_it_with_a_few_lines(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    build("raft", "--starter")
    file = Path("my_raft.py")
    code, output = check("raft", 1, *PYTHON, file)
    assert code == 1 and "It sends no request_vote to node 1." in output
    file.write_text(file.read_text().replace("# TODO: stage 1 begins here.", STAGE_1))
    assert check("raft", 1, *PYTHON, file)[0] == 0


@pytest.mark.processes
@pytest.mark.parametrize("name", MISTAKES)
def test_a_program_that_breaks_the_protocol_is_told_how(name, tmp_path):
    right, wrong, words = MISTAKES[name]
    assert words in report_of(right, wrong, tmp_path)


@pytest.mark.processes
@pytest.mark.parametrize("name", SILENCES)
def test_a_silent_program_is_told_the_likely_cause(name, tmp_path, monkeypatch):
    monkeypatch.setattr(program, "START_TIMEOUT_S", 60)
    monkeypatch.setattr(program, "ANSWER_TIMEOUT_S", 1)
    right, wrong, words = SILENCES[name]
    assert words in report_of(right, wrong, tmp_path, factor=1)


@pytest.mark.processes
def test_the_page_shows_the_shrunk_run_and_a_command_that_replays_the_node(tmp_path):
    (bug,) = [bug for bug in CLASSIC if bug.rule == Rule.FIGURE_8]
    (tmp_path / "node.py").write_text(bug.planted().replace("is a candidate", "<script>"))
    result = build("raft", "--stage", 4, "--timeout-factor", 5, "--", *PYTHON, tmp_path / "node.py", keep=True)
    page = (result.evidence / "run.html").read_text()
    log = (result.evidence / "log.txt").read_text()
    command = unescape(re.search("<code>(.+)</code>", page)[1])
    replayed = subprocess.run(command, shell=True, capture_output=True, text=True, check=True)
    shutil.rmtree(result.evidence)
    assert Rule.FIGURE_8 in " ".join(result.output.split())
    assert "Shrunk from" in page and "] [3 no-op]" in page
    assert "&lt;script&gt;" in page and "<script>" not in page
    assert replayed.stdout.splitlines()[-1] == re.findall("  stdout  (.+)", log)[-1]
