"""The lines of the standard input, in the pieces in which the commands get them."""

import io

import pytest

from cli.input import lines_of_input


@pytest.mark.parametrize(
    ("reads", "pieces"),
    [
        ([b"a\nb\n", b"c\n"], [[b"a", b"b"], [b"c"]]),
        ([b"a\nb", b"c"], [[b"a"], [b"bc"]]),
        ([b"a\r", b"\n\n"], [[b"a", b""]]),
        ([b"a", b"b", b"c", b"\n"], [[b"abc"]]),  # a long line is put together only once
        ([], []),
    ],
)
def test_each_read_that_ends_a_line_gives_a_piece(reads, pieces, monkeypatch):
    remaining = iter(reads)
    monkeypatch.setattr("cli.input.reader", lambda: lambda: next(remaining, b""))
    monkeypatch.setattr("sys.stdin", io.StringIO())
    assert list(lines_of_input()) == pieces
