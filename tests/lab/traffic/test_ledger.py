"""The ledger forgets no acknowledged order before a check has read it or has counted it as lost."""

from collections import Counter
from random import Random

import pytest

from lab.traffic.ledger import Ledger, Reading, order, orders_in
from tests.effort import THOROUGH


def acknowledge(ledger, number):
    ledger.pending.remove(number)
    ledger.acknowledged.add(number)


def ledger_of(count, first=0):
    """Return a ledger with `count` acknowledged orders."""
    ledger = Ledger(first)
    for _ in range(count):
        acknowledge(ledger, ledger.begin())
    return ledger


def check(ledger, kept, lost=(), unreadable=(), duplicated=(), reading=None):
    """Enter a check that finds one copy of each order, except those named."""
    reading = reading or ledger.reading()
    reading.found.update([*(reading.expected - {*lost, *unreadable}), *duplicated])
    reading.lost = set(lost)
    ledger.enter(reading, kept)


def test_orders_are_found_among_other_bytes_but_not_if_they_are_cut_short():
    data = b"\0" + order(0) + b"order ;" + order(10**18 - 1) + order(10**18) + order(7) + order(12)[:-1]
    assert orders_in(data) == [0, 10**18 - 1, 7]


def test_orders_are_numbered_from_the_first_and_are_pending_at_once():
    ledger = Ledger(70)
    assert ([ledger.begin(), ledger.begin()], ledger.pending, ledger.floor) == ([70, 71], {70, 71}, 70)
    assert (ledger.reading(), ledger.lost_count, ledger.duplicated_count) == (Reading(frozenset()), 0, 0)


def test_an_order_of_which_no_copy_was_found_is_missing():
    assert Reading(frozenset({1, 2, 3}), Counter({1: 1, 2: 0, 4: 1})).missing == {2, 3}


@pytest.mark.parametrize(("kept", "floor"), [(0, 75), (1, 74), (5, 70), (6, 70)])
def test_a_check_retires_all_but_the_last_orders(kept, floor):
    ledger = ledger_of(5, first=70)
    check(ledger, kept)
    assert (ledger.floor, ledger.acknowledged) == (floor, set(range(floor, 75)))


@pytest.mark.parametrize("phase", ["pending", "acknowledged during the check", "unreadable"])
def test_an_undecided_order_holds_the_floor_so_that_the_next_check_counts_its_loss(phase):
    ledger = ledger_of(3)
    late = ledger.begin()
    for _ in range(5):
        acknowledge(ledger, ledger.begin())
    if phase == "unreadable":
        acknowledge(ledger, late)
    reading = ledger.reading()
    if phase == "acknowledged during the check":
        acknowledge(ledger, late)
    check(ledger, 1, unreadable=[late], reading=reading)
    assert (ledger.floor, ledger.lost_count) == (late, 0)

    if phase == "pending":
        acknowledge(ledger, late)
    assert ledger.reading().expected == set(range(late, 9))
    check(ledger, 1, lost=[late])
    assert (ledger.floor, ledger.lost_count) == (8, 1)


def test_an_order_counts_once_before_and_after_it_is_retired():
    ledger, counts = ledger_of(6), []
    for kept, lost, duplicated in (
        (6, [0, 4], [1, 2, 2, 5]),
        (6, [0, 4], [5]),
        (2, [0, 4], [5]),
        (0, [4], []),
        (0, [], []),
    ):
        check(ledger, kept, lost, duplicated=duplicated)
        counts.append((ledger.lost_count, ledger.duplicated_count))
    assert (counts, ledger.acknowledged, ledger.lost) == ([(2, 3)] * 5, set(), set())


def test_a_lost_order_stays_lost_and_is_retired_while_it_cannot_be_read():
    ledger = ledger_of(3)
    check(ledger, 3, lost=[0])
    check(ledger, 0, unreadable=[0, 1, 2])
    assert (ledger.floor, ledger.lost_count) == (1, 1)


def test_a_lost_order_that_is_found_again_is_no_longer_lost():
    ledger = ledger_of(3)
    check(ledger, 3, lost=[0, 1])
    check(ledger, 3, lost=[1])
    assert (ledger.lost, ledger.lost_count) == ({1}, 1)


def test_copies_of_an_order_count_only_once_it_is_acknowledged():
    ledger = Ledger(0)
    number = ledger.begin()
    check(ledger, 0, duplicated=[number, number])
    assert ledger.duplicated_count == 0


@pytest.mark.parametrize("seed", range(200 if THOROUGH else 5))
def test_in_any_order_of_events_no_order_is_forgotten_before_it_is_read_or_counted(seed):
    """The server loses orders at any moment.  A check sees it at one moment, and may see only a part of it."""
    random, ledger, stored = Random(seed), Ledger(0), set()
    reading, proved_lost = None, set()
    for _ in range(1500):
        event = random.choice(["begin"] * 3 + ["acknowledge"] * 4 + ["lose", "check", "check"])
        if event == "begin":
            stored.add(ledger.begin())
        elif event == "acknowledge" and ledger.pending:
            acknowledge(ledger, random.choice(sorted(ledger.pending)))
        elif event == "lose" and stored:
            stored.remove(random.choice(sorted(stored)))
        elif event == "check" and reading is None:
            reading, is_whole = ledger.reading(), random.random() < 0.5
            reading.found.update(number for number in stored if is_whole or random.random() < 0.5)
            reading.lost = reading.missing if is_whole else set()
        elif event == "check":
            before = set(ledger.acknowledged)
            ledger.enter(reading, kept=random.randrange(4))
            proved_lost |= reading.lost
            assert before - ledger.acknowledged <= (reading.expected & reading.found.keys()) | proved_lost
            assert all(number >= ledger.floor for number in ledger.pending | ledger.acknowledged)
            assert ledger.lost_count == len(proved_lost)
            stored, reading = {number for number in stored if number >= ledger.floor}, None
    assert ledger.floor > 300 and len(proved_lost) > 30
