"""What the user's commands get of a `.env`, and what is left to them."""

import os

import pytest

from lab.dot_env import read_dot_env


def read(folder, text):
    (folder / ".env").write_text(text)
    warnings = []
    return read_dot_env(folder / ".env", {"PORT_DB": "5"}, warnings.append), "\n".join(warnings)


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("A=host:${PORT_DB}", "host:5"),
        ("A='pa$$word'", "pa$$word"),
        ("A=${UNSET:-}", ""),
        ("A= # optional", ""),
        ("export A=x\t# a comment with $$", "x"),
        ("A=#fff", "#fff"),
        ('A="two # \nlines"', "two # \nlines"),
    ],
)
def test_a_value_is_read(tmp_path, line, value):
    assert read(tmp_path, line) == ({"A": value}, "")


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("A=pa$secret", "the $ in A names no variable"),
        ("A=${PORT_WEB}", "A refers to PORT_WEB, which is not set"),
        ("A=pa$$secret", "programs differ"),
        ('A="pa$$secret"', "programs differ"),
        ("A=`secret`", "programs differ"),
        ("A=pa${secret", "cannot read what follows"),
        ("A='secret", "with all quotes closed"),
        ("source .env.secret", "expected NAME=value"),
        (r'A="a\0000secret"', "NUL"),
    ],
)
def test_a_doubtful_line_is_left_out_alone_and_its_value_is_not_shown(tmp_path, line, reason):
    found, warnings = read(tmp_path, f"BEFORE=1\n{line}\nAFTER=2\n")
    assert found == {"BEFORE": "1", "AFTER": "2"}
    said = warnings.partition(".env, line 2 is left out: ")[2]
    assert reason in said and "secret" not in said


def test_a_variable_that_a_local_file_sets_too_is_left_to_the_program(tmp_path):
    (tmp_path / ".env.local").write_text("API=http://local\n")
    (tmp_path / ".env.example").write_text("OTHER=\n")
    found, warnings = read(tmp_path, "API=https://production.example\nOTHER=1\n")
    assert found == {"OTHER": "1"}
    assert ".env.local sets API too" in warnings


def test_the_file_of_another_user_is_left_out(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "getuid", lambda: tmp_path.stat().st_uid + 1)
    found, warnings = read(tmp_path, "LD_PRELOAD=theirs.so\n")
    assert found == {} and "belongs to another user" in warnings
