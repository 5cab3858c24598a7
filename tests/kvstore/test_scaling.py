"""A start builds its Merkle trees in bulk, and logs its progress."""

import logging
from random import Random
from unittest.mock import patch

from kvstore.repair.merkle import Tree
from kvstore.replica import Change, Replica
from simulation.disk import SimulatedDisk
from tests.kvstore.test_storage import opened


def started(disk):
    return Replica(opened(disk, file_bytes=20_000), lambda key: 1 + int(key) % 2, 1, 100, on_loss=print)


def state_of(replica):
    trees = {key_range: (tree.root, tree.keys, tree.leaves) for key_range, tree in replica.trees.items() if tree.keys}
    return trees, replica.tombstones, replica.store.live_bytes


def test_a_start_builds_the_same_trees_as_the_writes_without_a_call_for_each_key(monkeypatch, caplog):
    first = started(disk := SimulatedDisk(Random(1)))
    for number in range(3000):
        first.make_version(b"%d" % (number % 2500), Change(b"value" if number % 7 else None, {}, True), number)
    first.drop(b"1", first.digest(b"1"))
    monkeypatch.setattr("kvstore.replica.PROGRESS_KEYS", 1000)
    monkeypatch.setattr("kvstore.replica.LOAD_KEYS", 3)
    with caplog.at_level(logging.INFO, "kvstore"), patch.object(Tree, "replace") as replace:
        assert state_of(started(disk)) == state_of(first)
    assert (replace.call_count, caplog.text.count("of 2499 keys")) == (0, 2)
