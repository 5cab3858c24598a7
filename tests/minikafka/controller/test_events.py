"""The log tells each change of a cluster in a few lines, however many partitions it concerns."""

import pytest

from chaos.kafka.cut_off_leader import judge_course
from chaos.kafka.simulated import UNTIL_S
from minikafka.topic_names import some_of
from simulation.runner import run_seed


@pytest.mark.parametrize(
    ("partitions", "text"),
    [
        (["t-0"], "t-0"),
        (["__consumer_offsets-3", "t-0"], "t-0 and 1 more partition"),
        ([f"__consumer_offsets-{index}" for index in range(50)], "50 internal partitions"),
        ([f"t-{index}" for index in range(9)], "t-0, t-1, t-2 and 6 more partitions"),
    ],
)
def test_many_partitions_share_a_line_and_internal_ones_are_only_counted(partitions, text):
    assert some_of(partitions) == text


@pytest.mark.heavy
def test_a_leader_that_is_isolated_is_replaced_and_then_drops_its_extra_record(caplog):
    caplog.set_level("INFO")
    assert run_seed(judge_course, 2, until=UNTIL_S).failure is None
    kinds = [record.event for record in caplog.records if hasattr(record, "event")]
    story = iter(kinds)
    assert all(
        kind in story for kind in ("unfenced", "fenced", "leader elected", "out of sync", "truncated", "in sync")
    )
    (truncated,) = [record.getMessage() for record in caplog.records if getattr(record, "event", "") == "truncated"]
    assert "(1 record from offset " in truncated
