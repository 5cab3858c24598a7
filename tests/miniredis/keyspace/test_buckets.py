"""The index of keys: what a scan guarantees, and that a pick is random."""

from collections import Counter
from random import Random
from statistics import pstdev

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from miniredis.keyspace.buckets import Buckets
from miniredis.keyspace.deferred_buckets import BACKLOGS, DEFERRED_MIN, DeferredBuckets


def key(number: int) -> bytes:
    return b"key:%d" % number


@pytest.mark.heavy
@settings(max_examples=60, deadline=None)
@given(st.integers(0, 2**32), st.integers(0, 3000), st.integers(0, 3000), st.integers(0, 2000))
def test_a_scan_returns_every_key_that_is_there_from_its_beginning_to_its_end(seed, stay, come, go):
    """The guarantee of SCAN, while the table grows and shrinks between any two calls."""
    random = Random(seed)
    buckets = Buckets(seed)
    staying = {key(number) for number in range(stay)}
    going = [b"going:%d" % number for number in range(go)]
    coming = [b"coming:%d" % number for number in range(come)]
    for one in [*staying, *going]:
        buckets.add(one)
    cursor, seen = buckets.scan(0)
    found = set(seen)
    for _ in range(100_000):
        if not cursor:
            break
        for _ in range(random.randrange(40)):
            if coming and random.random() < 0.5:
                buckets.add(coming.pop())
            elif going:
                buckets.discard(going.pop())
        cursor, seen = buckets.scan(cursor)
        found.update(seen)
    assert cursor == 0
    assert found >= staying


def test_no_bucket_grows_long():
    buckets = Buckets(1)
    for number in range(20_000):
        buckets.add(key(number))
    assert max(map(len, buckets._buckets)) < 60
    for number in range(19_990):
        buckets.discard(key(number))
    assert len(buckets) == 10
    assert len(buckets._buckets) < 30


@pytest.mark.heavy
@pytest.mark.parametrize(("most", "left"), [(5, 5), (50, 50), (600, 600), (760, 760), (5000, 300)])
def test_every_key_is_picked_as_often_as_chance_allows(most, left):
    """With 100 picks for each key, a fair choice has a standard deviation of 10."""
    buckets = Buckets(1)
    for number in range(most):
        buckets.add(key(number))
    for number in range(left, most):
        buckets.discard(key(number))
    random = Random(3)
    picks = Counter(buckets.pick(random) for _ in range(100 * left))
    assert len(picks) == left
    assert pstdev(picks.values()) < 12


def deferred(count, seed=1):
    """Return an index of `count` keys, most of which wait in its backlogs."""
    index = DeferredBuckets(seed)
    for first in range(0, count, 1000):
        index.add_all([key(number) for number in range(first, min(first + 1000, count))])
    return index


def scanned(index, between_calls=lambda: None):
    cursor, found = index.scan(0)
    while cursor:
        between_calls()
        cursor, keys = index.scan(cursor)
        found += keys
    return found


def test_a_scan_of_deferred_buckets_has_the_cursors_and_keys_of_plain_ones():
    """So a scan may go on after a command has replaced a small collection by a large one."""
    late, plain = deferred(5000), Buckets(1)
    plain.add_all([key(number) for number in range(5000)])
    for cursor in range(600):
        (following, keys), (expected, expected_keys) = late.scan(cursor), plain.scan(cursor)
        assert (following, sorted(keys)) == (expected, sorted(expected_keys))


@pytest.mark.heavy
@pytest.mark.parametrize(("seed", "removed_share"), [(1, 0.2), (2, 0.5), (3, 0.8), (4, 1.0)])
def test_deferred_buckets_hold_exactly_the_present_keys_while_they_come_and_go(seed, removed_share):
    random, index = Random(seed), deferred(8000, seed)
    present, absent = [key(number) for number in range(100, 8000)], [key(number) for number in range(8000, 12_000)]

    def move(source, target):
        target.append(source.pop(random.randrange(len(source))))
        return target[-1]

    def change():
        for _ in range(12):
            if random.random() < removed_share and present:
                index.discard(move(present, absent))
            elif len(absent) > 1:
                index.add(move(absent, present)) if random.random() < 0.8 else index.add_all([move(absent, present)])

    staying = [key(number) for number in range(100)]
    for _ in range(40):
        change()
    copy, copied = index.copy(), sorted(staying + present)
    assert {index.pick(random) for _ in range(2000)} <= set(copied)
    assert set(scanned(index, change)) >= set(staying)
    assert (len(index), sorted(scanned(index))) == (len(staying + present), sorted(staying + present))
    assert sorted(scanned(copy)) == copied


def test_one_call_moves_only_a_small_share_of_the_deferred_keys():
    index = deferred(20_000)
    before = index._waiting
    assert before > 20_000 - DEFERRED_MIN - 1000
    index.scan(0)
    assert 0 < before - index._waiting < 2 * 20_000 / BACKLOGS
    before = index._waiting
    for number in range(5000, 5100):
        index.discard(key(number))
        index.pick(Random(number))
    assert before - index._waiting <= 8 * 100


def test_removed_keys_do_not_stay_in_the_backlogs():
    index = deferred(20_000)
    for number in range(20_000 - 10):
        index.discard(key(number))
        assert len(index._removed) < 20_000 / 8
    assert (index._waiting, index._removed, len(scanned(index))) == (0, set(), 10)


def test_a_deferred_key_is_picked_as_often_as_one_in_a_bucket():
    """The first 4,000 keys go into their buckets at once.  Of 8,000 fair picks, 4,000 ± 45 are among them."""
    index, random = deferred(8000), Random(1)
    assert 3800 < sum(int(index.pick(random)[4:]) < 4000 for _ in range(8000)) < 4200
