"""`mini exercise`, as a learner types it."""

import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli import exercise as command
from cli.main import main

FILE = Path("my/high_watermark.py")
RIGHT = "return min([leader_end] + [follower_ends[each] for each in in_sync])"


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def typed(words="", exit_code=0):
    result = CliRunner().invoke(main, ["exercise", *words.split()], catch_exceptions=False)
    assert result.exit_code == exit_code, result.output
    return result.output


def answer(body):
    FILE.unlink(missing_ok=True)
    typed("high-watermark")
    FILE.write_text(FILE.read_text().replace("raise NotImplementedError", body))


def state():
    (row,) = [line for line in typed().splitlines() if "high-watermark" in line]
    return row.partition("?")[2].strip()


def test_the_list_has_one_line_for_each_exercise_and_writes_nothing():
    head, *rows, _, last = typed().splitlines()
    assert len(rows) == len(command.FOLDER_OF) and max(map(len, [head, *rows])) + len("  solved") <= 80
    assert last.startswith(f"You have solved 0 of {len(rows)}.") and not os.listdir()


def test_the_learners_file_is_never_overwritten():
    answer("return 42")
    before = FILE.read_text()
    assert "stays as it is" in typed("high-watermark")
    assert FILE.read_text() == before


def test_an_exercise_is_solved_until_its_file_changes():
    typed("high-watermark")
    FILE.write_text(typed("--solution"))
    assert state() == "begun"
    assert "You have solved high-watermark." in typed("check")
    assert state() == "solved"
    answer("return leader_end")
    assert state() == "begun"


def test_a_failure_tells_what_a_client_saw_and_then_the_call_but_not_the_solution():
    answer("print('I have', leader_end)\n    return leader_end")
    lines = typed("check", exit_code=1).splitlines()
    assert len(lines) <= 20 and max(map(len, lines)) <= 80
    assert lines[1] == "The record 'bread' was acknowledged, but a consumer finds nothing in its place."
    assert lines[-5:] == [
        "The call that caused it:",
        "  high_watermark(leader_end=2, follower_ends={2: 1, 3: 1}, in_sync=[2, 3])",
        "  printed: I have 2",
        "  returned 2",
        "  Broker 2 is in sync, but it does not have offset 1.",
    ]


@pytest.mark.heavy
def test_the_cases_catch_what_no_scene_shows():
    answer("return min((follower_ends[each] for each in in_sync), default=leader_end)")
    first, second, third, *_ = typed("check", exit_code=1).splitlines()
    assert first.startswith("Stage 1, the story: 2 scenes went well") and second.startswith("Stage 2, the cases, fails")
    assert third == "Your answer is wrong in this case: the leader's disk is slower than its followers."


@pytest.mark.heavy
def test_an_exception_inside_a_broker_is_told_with_its_line():
    answer("return min(follower_ends[each] for each in in_sync)")
    printed = typed("check", exit_code=1)
    assert "Your code has raised ValueError" in printed and "    return min(follower_ends[each]" in printed
    assert printed.endswith("in_sync=[])\n") and "Traceback" not in printed


@pytest.mark.heavy
def test_a_print_does_not_fail_a_right_answer_and_does_not_flood_the_terminal():
    answer(f"print('here')\n    {RIGHT}")
    printed = typed("check")
    assert "Your code prints" in printed and printed.count("here") == 1


def test_hints_come_one_by_one_and_only_solution_shows_our_function():
    typed("high-watermark")
    hints = [typed(words) for words in ("--hint", "check --hint", "high-watermark --hint", "--hint")]
    assert [each.count("Hint ") for each in hints] == [1, 2, 3, 3] and "def " not in hints[-1]
    assert "def high_watermark(" in typed("--solution")


def test_a_corrupt_record_of_progress_is_ignored():
    typed("high-watermark")
    Path("my/.progress.json").write_text("[1")
    assert state() == "begun" and "Hint 1 of 3" in typed("--hint")


def test_the_file_that_was_saved_last_is_checked_unless_another_is_named():
    answer("return (")
    typed("diverged-log")
    os.utime("my/diverged_log.py", (1, 1))
    assert "my/high_watermark.py, line" in typed("check", exit_code=1)
    assert "my/diverged_log.py, line" in typed("check diverged-log", exit_code=1)
    FILE.rename("high_watermark.py")
    assert "  high_watermark.py, line" in typed("check high_watermark.py", exit_code=1)


def test_the_commands_work_inside_the_learners_folder(monkeypatch):
    answer("return (")
    typed("--hint")
    monkeypatch.chdir("my")
    assert "  high_watermark.py, line" in typed("check", exit_code=1) and "Hint 2 of 3" in typed("--hint")
    assert "The task is in vote.py." in typed("vote") and not Path("my").exists()


def test_watch_checks_again_after_a_save_and_only_then(monkeypatch):
    answer("return (")
    steps = iter([lambda: None, FILE.unlink, lambda: FILE.write_text("import nmupy"), Path("my/beside.py").touch])

    def wait(seconds):
        if not (step := next(steps, None)):
            raise KeyboardInterrupt
        step()

    monkeypatch.setattr(command, "sleep", wait)
    first, second, third, rest = typed("check --watch").split("Ctrl-C ends this.\n")
    assert ("was never closed" in first, "nmupy" in second, third, rest) == (True, True, second, "")


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("high-watermar", "Did you mean 'high-watermark'?"),
        ("check high-watermar", "Did you mean 'high-watermark'?"),
        ("check", "There is no answer in"),
        ("up high-watermark", "There is no file my/high_watermark.py."),
        ("--hint check", "Write --hint and --solution after 'check'."),
    ],
)
def test_a_wrong_command_line_says_what_to_do(words, complaint):
    assert complaint in typed(words, exit_code=2)


def test_no_server_starts_on_a_file_that_has_no_answer_yet():
    typed("high-watermark")
    assert typed("up", exit_code=1).startswith("Your answer is still missing.")
