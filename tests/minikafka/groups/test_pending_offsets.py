"""If several commits name one partition, the one with the latest record wins, wherever the markers are."""

from itertools import permutations, product

import pytest

from minikafka.groups.pending_offsets import PendingOffsets

PARTITION = ("orders", 0)


@pytest.mark.parametrize("markers", list(permutations(range(3))))
def test_the_latest_committed_record_wins_in_any_order_of_the_markers(markers):
    for commits in product((True, False), repeat=3):
        pending, kept = PendingOffsets(), None
        for producer_id in range(3):
            pending.add(producer_id, "g", PARTITION, bytes([producer_id]))
        for producer_id in markers:
            for _, _, value in pending.end(producer_id, commits[producer_id]):
                kept = value[0]
        assert (kept, pending.by_group) == (max((each for each in range(3) if commits[each]), default=None), {})


def test_a_superseded_offset_stays_unstable_and_never_counts():
    pending = PendingOffsets()
    pending.add(1, "g", PARTITION, b"old")
    pending.supersede("g", PARTITION)
    assert (list(pending.partitions("g")), pending.end(1, True)) == ([PARTITION], [])
