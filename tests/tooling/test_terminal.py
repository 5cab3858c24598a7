"""Tables fit 80 columns, break no word, and keep a user's text from commanding the terminal."""

import pytest
from rich.cells import cell_len

from tooling.terminal import live, table


def test_a_table_is_aligned_and_escapes_control_characters():
    text = table(("name", "count"), [("[red]a\x1b[2J\n", None), ("漢", 12)])
    assert text.splitlines() == ["name             count", "[red]a\\x1b[2J\\n  -", "漢               12"]


@pytest.mark.parametrize("row", [("x " * 150, "y"), ("漢 " * 30, "字 " * 30), ("a b " * 40, "w" * 60)])
def test_wide_cells_continue_on_the_next_line(row):
    lines = table(("1", "2"), [row]).splitlines()
    assert max(map(cell_len, lines)) <= 80
    assert sorted("".join("".join(lines[1:]).split())) == sorted("".join(row).replace(" ", ""))


def test_a_word_is_not_broken_while_another_cell_can_be_wrapped():
    assert "w" * 60 in table(("1", "2"), [("a b " * 10, "w" * 60)])


@pytest.mark.parametrize("name", ["amq.gen-" + "x" * 22, "q" * 255])
def test_a_table_grows_beyond_80_columns_rather_than_break_a_name(name):
    row = (name, "quorum", "x-dead-letter-exchange=" + "e" * 30)
    assert table(("queue", "type", "declared"), [row]).splitlines()[1:] == ["  ".join(row)]


def test_in_a_pipe_a_live_view_prints_each_change_once(capsys):
    with live() as show:
        for text in ("one", "one", "two"):
            show(text)
    assert capsys.readouterr().out == "one\ntwo\n"
