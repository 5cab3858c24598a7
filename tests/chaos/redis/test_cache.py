"""The rules for keys that may be evicted, without a server."""

import pytest

from chaos.redis.cache import Cache, Cell, State


def everything(at):
    """Return True for every acknowledged write: no fault may have lost one."""
    return at is not None


def cell(*states):
    return Cell(b"k", [State(None, 0.0), *(State(value, at) for value, at in states)])


@pytest.mark.parametrize(
    ("states", "value", "complaint"),
    [
        ([(b"1", 1.0), (b"2", 2.0)], b"2", []),
        ([(b"1", 1.0), (b"2", 2.0)], None, []),
        ([(b"1", 1.0), (b"2", 2.0)], b"1", ["b'k' is b'1', and may only be [b'2'] or gone"]),
        ([(b"1", 1.0), (b"2", None)], b"1", []),
        ([(b"1", 1.0), (None, 2.0)], b"1", ["b'k' is b'1': it was gone and has come back"]),
    ],
)
def test_a_key_is_gone_or_holds_what_was_written_last(states, value, complaint):
    assert Cache.judge(cell(*states), value, everything, None) == complaint


def test_what_a_check_has_read_must_be_read_again():
    key = cell((b"1", 1.0), (b"2", None))
    assert Cache.judge(key, None, everything, 3.0) == []
    assert Cache.judge(key, b"2", everything, 4.0) == ["b'k' is b'2': it was gone and has come back"]


def test_a_power_failure_may_bring_back_what_its_window_covers():
    key = cell((b"1", 1.0), (None, 5.0))
    assert Cache.judge(key, b"1", lambda at: at is not None and at < 4.0, None) == []
