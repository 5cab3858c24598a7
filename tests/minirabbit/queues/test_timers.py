"""Timers fire when they are due, once, and in order."""

import pytest

from minirabbit.queues.timers import Timers


class CallLog:
    """Records which of its callbacks were called."""

    def __init__(self, timers: Timers) -> None:
        self.timers = timers
        self.done: list[str] = []

    def eat(self) -> None:
        self.done.append("eat")

    def sleep(self) -> None:
        self.done.append("sleep")

    def give_up(self) -> None:
        self.done.append("give up")
        self.timers.cancel(self, CallLog.sleep)

    def repeat(self) -> None:
        self.done.append("repeat")
        self.timers.at(0, self, CallLog.repeat)


def test_callbacks_run_in_the_order_of_time():
    timers = Timers()
    diary = CallLog(timers)
    timers.at(20, diary, CallLog.sleep)
    timers.at(10, diary, CallLog.eat)
    timers.run_due(20)
    assert (diary.done, timers.next_at) == (["eat", "sleep"], None)


def test_what_is_not_due_waits():
    timers = Timers()
    diary = CallLog(timers)
    timers.at(20, diary, CallLog.sleep)
    timers.run_due(19)
    assert (diary.done, timers.next_at) == ([], 20)


def test_rescheduling_a_callback_replaces_its_timer():
    timers = Timers()
    diary = CallLog(timers)
    timers.at(10, diary, CallLog.eat)
    timers.at(30, diary, CallLog.eat)
    timers.run_due(10)
    before = list(diary.done)
    timers.run_due(30)
    assert (before, diary.done) == ([], ["eat"])


def test_what_is_cancelled_by_an_earlier_callback_is_not_done():
    timers = Timers()
    diary = CallLog(timers)
    timers.at(10, diary, CallLog.give_up)
    timers.at(10, diary, CallLog.sleep)
    timers.run_due(10)
    assert diary.done == ["give up"]


def test_a_callback_that_sets_itself_again_does_not_run_for_ever():
    timers = Timers()
    diary = CallLog(timers)
    timers.at(0, diary, CallLog.repeat)
    timers.run_due(5)
    assert diary.done == ["repeat"]


def test_what_was_moved_a_thousand_times_takes_no_room():
    timers = Timers()
    diary = CallLog(timers)
    for moment in range(1000):
        timers.at(moment, diary, CallLog.eat)
    assert len(timers._heap) < 70


async def test_a_timer_of_a_replicated_log_raises_and_the_later_ones_do_not_run():
    """The nodes of all releases must compute the same from one entry."""
    timers = Timers()
    diary = CallLog(timers)
    timers.at(10, "no number", int)
    timers.at(20, diary, CallLog.eat)
    with pytest.raises(ValueError, match="no number"):
        timers.run_due(20)
    assert (diary.done, timers.next_at) == ([], None)
