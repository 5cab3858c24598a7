"""`mini learn raft` is a trace too: the same seed prints the same lines, and ends with three equal logs.

After an intended change of raft/, `UPDATE_TRACES=1 pytest tests/cli/test_learn.py` records the new lines.  Then read
the diff.
"""

import os
import re
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from cli.learn import learn, show
from cli.main import main
from mini_infra.learn.lessons import LESSONS

TRACE = Path(__file__).parent.parent / "traces" / "learn_raft.txt"


def play(*options):
    result = CliRunner().invoke(learn, ["raft", "--speed", "0", *options], color=True)
    assert result.exit_code == 0, result.output
    return result.output


def test_seed_1_plays_what_is_written_down():
    played = play("--no-color")
    if os.environ.get("UPDATE_TRACES"):
        TRACE.write_text(played)
    assert played.splitlines() == TRACE.read_text().splitlines()


def test_colors_do_not_change_the_text():
    assert click.unstyle(play()) == play("--no-color") != play()


def test_a_lesson_does_not_pace_itself_into_a_file(monkeypatch):
    monkeypatch.delattr("time.sleep")
    assert CliRunner().invoke(learn, ["raft"]).exit_code == 0


def test_steps_wait_for_a_key_between_paragraphs(monkeypatch, capsys):
    keys = iter(" q")
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setattr(click, "getchar", lambda: next(keys))
    show([(9, text) for text in ("one", "", "", "two", "", "three")], speed=1, step=True)
    assert [line for line in capsys.readouterr().out.split("\n") if "any key" not in line] == ["one", "", "two"]


def test_learn_alone_says_where_to_begin_and_lists_all_lessons_by_chapter():
    result = CliRunner().invoke(learn, [])
    listed = result.output.partition("1. Redis:")[2]
    assert (result.exit_code, re.findall(r"^  (\S+)", listed, re.M)) == (0, list(LESSONS))
    assert "..." not in listed and listed.endswith("mini book\n")


@pytest.mark.parametrize(("system", "lesson"), [("redis", "fsync"), ("kv", "gossip"), ("Dynamo", "gossip")])
def test_the_name_of_a_system_lists_its_lessons(system, lesson):
    result = CliRunner().invoke(learn, [system])
    assert result.exit_code == 0 and lesson in result.output and "retries" not in result.output


@pytest.mark.parametrize("command", ["learn hashing", "ratelimit plot boundary-burst"])
def test_a_terminal_without_block_characters_gets_question_marks(command):
    result = CliRunner(charset="latin-1").invoke(main, command.split(), catch_exceptions=False)
    assert (result.exit_code, "?" in result.output) == (0, True)
