from random import Random

import pytest

from miniredis.replication.history import History


@pytest.mark.parametrize(
    ("replication_id", "offset", "continues"),
    [
        ("A", 599, False),
        ("A", 600, True),
        ("A", 700, True),
        ("A", 701, False),
        ("B", 750, True),
        ("B", 800, True),
        ("B", 801, False),
        ("C", 700, False),
    ],
)
def test_a_replica_continues_only_where_its_history_is_a_part_of_ours(replication_id, offset, continues):
    history = History(Random(1))
    history.begin("A", 500)
    history.backlog += b"a" * 200
    history.branch("B")
    history.backlog += b"b" * 100
    history.trim(600)
    assert history.can_continue(replication_id, offset) is continues
    assert history.since(698) == b"aa" + b"b" * 100


def test_a_history_that_is_not_recorded_cannot_be_continued():
    history = History(Random(1))
    assert not history.can_continue(history.id, 0)
