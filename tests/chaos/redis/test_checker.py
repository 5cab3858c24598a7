"""The checker, without a server: what may be missing, and what may not."""

import pytest

from chaos.redis.checker import Claim, History, Session, Unit
from chaos.timeline import Moment
from chaos.violations import story_of


def appended(*acknowledged_at):
    """Return a session that appended 1, 2, 3, ... to its string, each acknowledged at the given time or not at all."""
    units = [
        Unit(((b"APPEND", b"p:string", b"%d" % number),), [number], at) for number, at in enumerate(acknowledged_at, 1)
    ]
    return Session(b"p:", 0, units)


def reading(string):
    return [string, None, [], [], [], [], *([-1 if string else -2] + [-2] * 5)]


@pytest.mark.parametrize("string, broken", [(b"1", 1), (b"12", 0), (b"123", 0), (b"13", 1), (b"1234", 1), (None, 1)])
def test_between_acknowledged_and_sent_any_cut_will_do_and_no_other(string, broken):
    judge = History(window_s=0.0, pin=True)
    judge.check_session(appended(1.0, 2.0, None), reading(string), nothing_in_flight=True)
    assert len(judge.violations) == broken


@pytest.mark.parametrize("string, lost, broken", [(b"1", 2, 0), (None, 3, 1), (b"123", 0, 0)])
def test_a_power_failure_may_take_what_the_window_covers_and_no_more(string, lost, broken):
    """With appendfsync everysec, the window is the two seconds before the failure."""
    judge = History(window_s=2.0, pin=False)
    judge.power_failures = [(4.0, 4.1)]
    judge.check_session(appended(1.0, 2.5, 3.0), reading(string), nothing_in_flight=True)
    assert (judge.lost, len(judge.violations)) == (lost, broken)


def test_a_refused_write_must_not_be_there():
    judge = History(window_s=0.0, pin=True)
    session = appended(1.0, None)
    session.units[1].refused = True
    judge.check_session(session, reading(b"12"), nothing_in_flight=True)
    assert len(judge.violations) == 1


def test_missing_invented_and_duplicated_values_are_told_apart():
    judge = History(window_s=0.0, pin=True)
    judge.check_claims("here", [Claim(b"a", 0, 1.0), Claim(b"b", 0, None)], [b"c", b"c"])
    assert judge.violations == [
        "here: 1 acknowledged value is missing, b'a'",
        "here: 1 value that nobody wrote, b'c'",
        "here: 1 value appears twice",
    ]


def test_a_reply_that_was_on_its_way_when_the_power_failed_guarantees_no_more_than_those_before():
    judge = History(window_s=2.0, pin=False)
    judge.power_failures = [(4.0, 4.1)]
    assert [judge.must_stand(at) for at in (None, 2.0, 2.1, 4.05, 4.2)] == [False, True, False, False, True]


def test_what_was_read_once_after_a_crash_must_be_read_again():
    judge = History(window_s=0.0, pin=True)
    session = appended(1.0, None)
    judge.check_session(session, reading(b"12"), nothing_in_flight=True)
    judge.check_session(session, reading(b"1"), nothing_in_flight=True)
    assert len(judge.violations) == 1


def test_a_lost_write_is_told_with_its_command():
    judge = History(window_s=0.0, pin=True, now=lambda: 5.0)
    judge.check_session(appended(1.0, 2.0, 3.0), reading(b"1"), nothing_in_flight=True)
    assert story_of(judge.violations, []) == [
        "An acknowledged write is lost.",
        "  2.0 s  redis acknowledges APPEND p:string 2",
        "  5.0 s  that client's keys are as they were before this write",
    ]


def test_a_wrong_value_is_told_beside_the_right_one():
    judge = History(window_s=0.0, pin=True, now=lambda: 5.0)
    judge.check_session(appended(1.0, 2.0), reading(b"2\r\n"), nothing_in_flight=True)
    assert story_of(judge.violations, [])[1:] == [
        "  2.0 s  redis acknowledges APPEND p:string 2",
        r"  5.0 s  GET p:string returns 2\r\n, and should return 12",
    ]


@pytest.mark.parametrize(("killed_at", "is_blamed"), [(0.5, False), (3.0, True)])
def test_a_kill_is_blamed_only_for_a_write_before_it(killed_at, is_blamed):
    judge = History(window_s=0.0, pin=True, now=lambda: 5.0, recovered_at=killed_at + 0.1)
    judge.check_session(appended(1.0, 2.0), reading(b"1"), nothing_in_flight=False)
    kill = Moment(killed_at, "kill -9 redis")
    assert (str(kill) in story_of(judge.violations, [[kill]])) == is_blamed


def test_a_wrong_reply_is_told_with_the_time_to_live_of_its_key_and_without_a_fault():
    judge = History(window_s=0.0, pin=True, now=lambda: 5.0)
    session = appended(1.0)
    session.units.append(Unit(((b"PEXPIREAT", b"p:string", b"4102444800000"),), [1], 2.0))
    judge.report_wrong_reply(session, Unit(((b"APPEND", b"p:string", b"2"),), [2]), [1])
    assert story_of(judge.violations, [[Moment(0.5, "kill -9 redis")]]) == [
        "A command got a wrong reply.",
        "  2.0 s  redis acknowledges PEXPIREAT p:string 4102444800000, a time to live of decades",
        "  5.0 s  APPEND p:string 2 returns 1, and should return 2",
    ]


def test_a_pop_that_was_replayed_on_another_value_is_told_with_both_values():
    judge = History(window_s=0.0, pin=True, now=lambda: 5.0)
    judge.bag.added += [Claim(b"a", 0, 1.0), Claim(b"b", 0, 1.0)]
    judge.bag.removed.append(Claim(b"a", 0, 2.0))
    judge.check_pool(judge.bag, [b"a"])
    assert story_of(judge.violations, [])[2:] == [
        "  2.0 s  redis acknowledges a pop from shared:bag, which returns a",
        "  5.0 s  shared:bag lacks b, which no pop has returned, and has a again",
    ]


async def test_a_lost_transaction_and_each_lost_increment_count_once():
    class EmptyServer:
        async def call(self, *command):
            return []

        async def pipeline(self, commands):
            return [[[] for _ in commands[1:-1]]]

    judge = History(window_s=0.0, pin=True, pushed=[Claim(b"a", 0, 1.0)], counted=[(1, 1.0), (2, 2.0)])
    await judge._check_shared(EmptyServer())
    assert judge.lost == 3


def test_a_transaction_that_has_survived_in_part_is_told_as_such():
    judge = History(window_s=0.0, pin=True, now=lambda: 5.0)
    transaction = Unit(((b"APPEND", b"p:string", b"1"), (b"APPEND", b"p:string", b"2")), [1, 2])
    judge.check_session(Session(b"p:", 0, [transaction]), reading(b"1"), nothing_in_flight=True)
    assert story_of(judge.violations, []) == [
        "Only half of a transaction has survived.",
        "  5.0 s  the keys show APPEND p:string 1, but not the rest of that transaction",
    ]
