"""Which violation a chaos test tells, and with which faults."""

import pytest

from chaos.frame import Violated
from chaos.redis.scenario import Report
from chaos.timeline import Moment
from chaos.violations import NO_FAULT, Severity, story_of, with_story

ROUNDS = [[], [Moment(2, "kill a"), Moment(4, "start a")], [Moment(7, "kill b"), Moment(9, "start b")]]


def lost(acknowledged_at, found_at, title="Lost."):
    return with_story("text", Severity.LOST, title, Moment(acknowledged_at, "ack"), Moment(found_at, "gone"))


@pytest.mark.parametrize(
    ("acknowledged_at", "found_at", "told"),
    [
        (0, 1, ["ack", "gone"]),
        (1, 3, ["ack", "kill a", "gone"]),
        (3, 20, ["kill a", "ack", "start a", "gone"]),
        (5, 20, ["ack", "kill b", "start b", "gone"]),
        (5, 6, ["kill a", "start a", "ack", "gone"]),
    ],
)
def test_a_story_has_the_faults_of_one_round(acknowledged_at, found_at, told):
    _, *lines = story_of([lost(acknowledged_at, found_at)], ROUNDS)
    assert [line.split(" s  ")[-1] for line in lines] == told


def test_a_longer_story_also_has_the_fault_before_its_end():
    back = with_story("text", Severity.DUPLICATED, "Back.", Moment(1, "confirm"), Moment(5, "ack"), Moment(10, "again"))
    _, *lines = story_of([back], ROUNDS)
    assert [line.split(" s  ")[-1] for line in lines][-4:] == ["ack", "kill b", "start b", "again"]


@pytest.mark.parametrize(
    ("set_up_by", "told"),
    [(NO_FAULT, ["ack", "gone"]), ([Moment(3, "ack"), Moment(5, "elected")], ["kill a", "ack", "start a", "gone"])],
)
def test_a_checker_that_knows_the_cause_chooses_the_faults(set_up_by, told):
    violation = with_story("text", Severity.WRONG, "Wrong.", Moment(3, "ack"), Moment(20, "gone"), set_up_by=set_up_by)
    _, *lines = story_of([violation], ROUNDS)
    assert [line.split(" s  ")[-1] for line in lines] == told


def test_an_outage_that_was_never_measured_is_not_reported_as_zero():
    assert "longest outage" not in Report().summary().rows()


def test_lost_data_that_a_fault_explains_is_told_before_all_else():
    twice = with_story("text", Severity.DUPLICATED, "Twice.")
    title, *_ = story_of(["timed out", twice, lost(0, 1), lost(1, 3, "Lost by a kill.")], ROUNDS)
    assert title == "Lost by a kill."


def test_a_raised_violation_keeps_its_text_and_its_story():
    caught = str(Violated(lost(0, 1)))
    assert (caught, story_of([caught], [])) == ("text", ["Lost.", "  0.0 s  ack", "  1.0 s  gone"])
