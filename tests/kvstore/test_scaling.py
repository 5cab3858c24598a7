"""A start builds its Merkle trees in bulk, and logs its progress.  The catalog keeps its order and its size up to date."""

import logging
from random import Random
from unittest.mock import patch

import pytest

from kvstore.cluster.buckets import CATALOG_BYTES_MAX, Catalog
from kvstore.errors import TooLarge
from kvstore.repair.merkle import Subtree
from kvstore.replica import Change, Replica
from simulation.disk import SimulatedDisk
from tests.kvstore.rig import opened


def started(disk):
    return Replica(opened(disk, file_bytes=20_000), lambda key: 1 + int(key) % 2, 1, 100, on_unreadable=print)


def state_of(replica):
    trees = {
        key_range: (tree.hash, tree.key_count, tree.leaves)
        for key_range, tree in replica.trees.items()
        if tree.key_count
    }
    return trees, replica.tombstones, replica.store.live_bytes


def test_a_start_builds_the_same_trees_as_the_writes_without_a_call_for_each_key(monkeypatch, caplog):
    first = started(disk := SimulatedDisk(Random(1)))
    for number in range(3000):
        first.make_version(b"%d" % (number % 2500), Change(b"value" if number % 7 else None, {}, True), number)
    first.drop(b"1", first.digest(b"1"))
    monkeypatch.setattr("kvstore.replica.PROGRESS_KEYS", 1000)
    monkeypatch.setattr("kvstore.replica.LOAD_KEYS", 3)
    with caplog.at_level(logging.INFO, "kvstore"), patch.object(Subtree, "replace") as replace:
        assert state_of(started(disk)) == state_of(first)
    assert (replace.call_count, caplog.text.count("of 2499 keys")) == (0, 2)


def test_a_catalog_has_the_newest_row_of_each_property_in_order_however_the_rows_have_come():
    rows = [
        (prefix, name, clock, "1" * clock) for prefix in (b"a", b"b") for name in ("x", "xy") for clock in (1, 2, 3)
    ]
    for seed in range(10):
        catalog = Catalog()
        catalog.merge(Random(seed).sample(rows, len(rows)))
        assert catalog.rows() == tuple(rows[2::3])
        assert catalog.rows_for(b"c", {"x": 7}, 3) == [(b"c", "x", 4, "7")]


def test_a_replaced_value_no_longer_counts_for_the_size_of_the_catalog():
    catalog = Catalog()
    longest = "v" * (CATALOG_BYTES_MAX - len('bx""'))
    for value in (longest, "short", longest, longest):
        catalog.merge(catalog.rows_for(b"b", {"x": value}, 3))
    for changes in ({"x": longest + "v"}, {"y": 1}):
        with pytest.raises(TooLarge):
            catalog.rows_for(b"b", changes, 3)
