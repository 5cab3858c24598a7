"""The checker of Redis Cluster's chaos test, on made-up histories.  redis-1 fails over between the seconds 4 and 8."""

from collections import Counter

import pytest

from chaos.redis_cluster.checker import Contents, Failover, History
from chaos.redis_cluster.clients import TAGS, Write
from chaos.timeline import Moment
from chaos.violations import Severity, story_of

SLOT = next(iter(TAGS))


def checked(copies, at=None, server="redis-1", kind="list", outcome="acknowledged"):
    """Return the history of one write, of which a read from second 10 to 11 has found so many copies."""
    write = Write(7, SLOT, kind, server, outcome)
    history = History([write], now=lambda: 11.0)
    history.failovers.append(Failover("redis-1", since=4.0, until=8.0, election=Moment(6.0, "redis-4 is elected")))
    if at is not None:
        history.acknowledged_at[write] = at
    marks = Counter(dict.fromkeys(write.marks, copies))
    history.check(Contents("redis-4", SLOT, marks, copies if kind == "counter" else 0), requested_at=10.0)
    return history


@pytest.mark.parametrize("kind", ["list", "transaction", "counter"])
@pytest.mark.parametrize(
    ("server", "at", "lost", "violations"),
    [
        ("redis-1", 3.9, 1, 1),
        ("redis-1", 4.1, 1, 0),
        ("redis-4", 7.0, 1, 1),
        ("redis-1", 8.1, 1, 1),
        ("redis-4", 10.5, 0, 0),
    ],
)
def test_only_the_failed_master_may_lose_a_write_and_only_near_its_failover(kind, server, at, lost, violations):
    history = checked(0, at, server, kind)
    assert (len(history.lost), len(history.violations)) == (lost, violations)


@pytest.mark.parametrize("kind", ["list", "counter"])
def test_a_failover_excuses_no_duplicate(kind):
    assert [each.severity for each in checked(2, 5.0, kind=kind).violations] == [Severity.DUPLICATED]


@pytest.mark.parametrize(("outcome", "copies", "violations"), [("unknown", 0, 0), ("unknown", 1, 0), ("refused", 1, 1)])
def test_a_write_without_a_reply_may_be_there_but_no_refused_one(outcome, copies, violations):
    assert len(checked(copies, outcome=outcome).violations) == violations


def test_a_loss_is_told_with_its_command_and_the_failover_of_its_master():
    rounds = [[Moment(3.5, "kill -9 redis-2")], [Moment(5.0, "kill -9 redis-1")]]
    assert story_of(checked(0, 3.0).violations, rounds) == [
        "A write is lost that was not near a failover.",
        "  3.0 s  redis-1 acknowledges RPUSH {a}list 7",
        "  5.0 s  kill -9 redis-1",
        "  6.0 s  redis-4 is elected",
        " 11.0 s  {a}list on redis-4 lacks 7",
    ]
