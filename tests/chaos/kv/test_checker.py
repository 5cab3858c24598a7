"""The checker of the key-value store accepts what Dynamo allows, and nothing else."""

import pytest

from chaos.kv.checker import (
    ACKNOWLEDGED,
    OPEN,
    REFUSED,
    SLOPPY,
    STRICT,
    WEAK,
    History,
    Read,
    Timeline,
    Write,
    lost_values,
    violations_of,
)
from chaos.timeline import Moment
from chaos.violations import story_of


def write(value, knew=(), outcome=ACKNOWLEDGED, quorum=SLOPPY):
    return Write(value, knew, quorum, 1, 2, outcome)


@pytest.mark.parametrize(
    ("writes", "values", "told"),
    [
        ([write(b"a"), write(b"b", [b"a"], OPEN), write(b"c", [b"b"])], [b"c"], None),
        ([write(b"a"), write(None, [b"a"], OPEN)], [], None),
        ([write(b"a"), write(None, [b"a"], OPEN)], [b"a"], None),
        ([write(b"a", quorum=WEAK)], [], None),
        ([write(b"a"), write(b"b")], [b"b"], "lost"),
        ([write(b"a"), write(b"b", [b"a"], OPEN)], [], "lost"),
        ([write(b"a"), write(None, [b"a"])], [b"a"], "revived"),
        ([write(b"a", outcome=REFUSED)], [b"a"], "refused"),
        ([write(b"a")], [b"a", b"a"], "two siblings"),
    ],
)
def test_the_last_read_after_a_wiped_disk(writes, values, told):
    found = list(violations_of(History(writes, [Read(values, STRICT, 9, 9)]), Timeline([0, 8], destroyed=[3])))
    assert [told in text for text in found] == [True] if told else found == []


@pytest.mark.parametrize(("written", "read", "count"), [(STRICT, STRICT, 1), (SLOPPY, STRICT, 0), (STRICT, SLOPPY, 0)])
def test_before_the_trees_are_equal_only_strict_quorums_must_meet(written, read, count):
    assert (
        len(list(violations_of(History([write(b"a", quorum=written)], [Read([], read, 3, 4)]), Timeline([0])))) == count
    )


@pytest.mark.parametrize(
    ("quorum", "began", "count"), [(WEAK, 6, 0), (SLOPPY, 6, 1), (STRICT, 6, 1), (WEAK, 4, 1), (WEAK, 9, 1)]
)
def test_only_a_weak_read_may_miss_a_constant_key_between_a_power_failure_and_the_repair(quorum, began, count):
    history = History([write(b"a", quorum=STRICT)], [Read([], quorum, began, began)])
    assert len(list(violations_of(history, Timeline([3, 8], destroyed=[5], unnoticed=[5])))) == count


def test_a_loss_is_counted_also_if_it_breaks_no_promise_but_an_overwritten_or_unsettled_value_is_none():
    writes = [write(b"weak", quorum=WEAK), write(b"a"), write(b"b", [b"a"]), write(b"open", outcome=OPEN)]
    history = History(writes, [Read([b"b"], STRICT, 9, 9)])
    assert [lost_values(history, Timeline(settled, destroyed=[3])) for settled in ([0, 8], [0])] == [[b"weak"], []]


def test_a_lost_write_is_told_with_the_concurrent_one_and_the_round_after_its_last_read():
    writes = [write(b"a"), Write(b"b", (), SLOPPY, 3, 4, ACKNOWLEDGED)]
    reads = [Read([b"a", b"b"], STRICT, 6, 6), Read([b"b"], STRICT, 9, 9)]
    violations = list(violations_of(History(writes, reads), Timeline([0, 8]), "k"))
    assert story_of(violations, [[Moment(5, "a harmless kill")], [Moment(7, "a partition")]])[1:] == [
        '  2.0 s  the write of "a" to k is acknowledged',
        '  3.0 s  a client that has not read "a" writes "b"',
        "  6.0 s  a read of k still finds that value",
        "  7.0 s  a partition",
        '  9.0 s  a read of k finds "b"',
    ]
