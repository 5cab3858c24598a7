"""The claims of the lessons of chapter 7."""

from itertools import pairwise

import pytest

from mini_infra.learn.lessons.kafka.failover import perform
from tests.learn.played import parts_of, pictures_of


@pytest.mark.heavy
def test_larger_batches_need_fewer_requests_and_bytes_and_are_faster():
    costs, rates = pictures_of("batching")
    assert list(costs.column("requests").values()) == [1000, 100, 10, 1]
    assert costs.column("bytes")["1"] > 2 * costs.column("bytes")["10"]
    assert all(faster > 5 * slower for slower, faster in pairwise(rates.values.values()))


def rows_of_keys(table):
    """Return the partitions in which each key has records."""
    found = {}
    for partition, *cells in table.cells():
        for cell in cells:
            if cell.value:
                found.setdefault(cell.value[0], set()).add(partition.value)
    return found


def test_a_key_has_one_partition_and_keeps_its_order_until_a_partition_is_added():
    before, after = map(rows_of_keys, pictures_of("partitions"))
    assert [len(rows) for rows in before.values()] == [1] * 6
    assert any(len(rows) == 2 for rows in after.values())
    verdicts = [part.split("\n")[-1] for part in map(str, parts_of("partitions")) if "Keys out of order" in part]
    assert [verdict.endswith("none") for verdict in verdicts] == [True, False]


def test_each_partition_has_one_reader_in_a_group_so_a_fifth_consumer_is_idle():
    (strips,) = pictures_of("consumers")
    groups = {
        size: [row.rstrip("-") for name, row in strips.rows.items() if f"of {size}:" in name] for size in (1, 2, 3, 5)
    }
    for rows in groups.values():
        assert "".join(rows) == "0" * 6 + "1" * 6 + "2" * 6 + "3" * 6
        assert sum(len(set(row)) for row in rows) == 4
    assert [max(map(len, rows)) for rows in groups.values()] == [24, 12, 12, 6]
    assert groups[5].count("") == 1


@pytest.mark.heavy
def test_only_acks_all_with_two_replicas_in_sync_loses_nothing_and_it_waits_longest():
    strips, waits = pictures_of("acks")
    first_leader, *producers = strips.rows.values()
    assert all(row.index("L") >= first_leader.index("c") for row in producers if "L" in row)
    none, leader, all_of_one, all_of_two = (row.count("L") for row in producers)
    assert none > leader >= all_of_one > all_of_two == 0
    none, leader, all_of_one, all_of_two = map(round, waits.values.values())
    assert none < leader < all_of_one == all_of_two


@pytest.mark.heavy
def test_the_record_that_only_the_old_leader_had_is_replaced():
    (table,) = pictures_of("kafka")
    cut_off, _, back = ([cell.value for cell in row[2:]] for row in table.cells())
    assert sorted(cut_off) == ["[a][b]", "[a][b]", "[a][b] x"]
    assert back == ["[a][b][c]"] * 3


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(2, 6))
def test_whatever_the_seed_a_failover_ends_with_three_equal_logs_of_what_was_committed(seed):
    lines = list(perform(seed))
    logs = [line.partition("log of broker ")[2] for line in lines if "log of" in line]
    assert {log[0]: log[1:].strip() for log in logs} == dict.fromkeys("123", "[a][b][c]")
    assert any(" x" in line for line in lines)
    assert max(map(len, lines)) <= 80
