"""The regular work of a master, just before and at each of its limits."""

from unittest.mock import Mock

import pytest

from miniredis.errors import OUTPUT_LIMIT
from tests.miniredis.replication.harness import Harness, commands


def in_state(harness, state):
    """Return a new replica in this state.  "old" is online, but has sent SYNC."""
    if state in ("online", "old"):
        return harness.online(request="SYNC" if state == "old" else "PSYNC ? -1")
    harness.files.state.child = "rdb" if state == "waiting" else None
    replica = harness.arrive()
    if state == "sending":
        harness.files.end_snapshot()
        harness.timers.timers.clear()  # it takes no byte, so the master's retries would change nothing
    return replica


def limited(hard, soft, seconds, backlog=1):
    harness = Harness(repl_backlog_size=backlog)
    assert harness.ask("CONFIG SET client-output-buffer-limit", f"replica {hard} {soft} {seconds}") == "OK"
    return harness


def hold(harness, replica, size):
    """Let the master hold `size` more bytes of the stream for `replica`."""
    harness.history.backlog += bytes(size)
    harness.master.flush()


@pytest.mark.parametrize(
    ("state", "must_answer"),
    [("waiting", False), ("saving", False), ("sending", True), ("online", True), ("old", False)],
)
def test_a_replica_that_must_answer_is_dropped_after_the_timeout(state, must_answer):
    harness = Harness(repl_timeout=5)
    replica = in_state(harness, state)
    harness.clock.us = round(replica.last_contact_s * 1e6)
    harness.tick(5000)
    assert harness.master.replicas == [replica]
    harness.tick(1)
    assert replica.session.closing == ("it was silent for 5 s" if must_answer else None)


def test_a_pause_of_the_master_adds_to_the_lag_of_a_replica_but_does_not_drop_it():
    harness = Harness(repl_timeout=5)
    replica = harness.online()
    paused_at_s = harness.replication.running_s()
    harness.replication.running_s = lambda: paused_at_s
    harness.tick(9500)
    assert (harness.master.replicas, harness.liveness.lag_s(replica)) == ([replica], 9)


def test_a_replica_is_not_silent_while_its_snapshot_is_written_or_while_it_takes_chunks():
    harness = Harness(repl_timeout=5)
    replica = harness.arrive()
    harness.tick(9000)
    harness.files.end_snapshot()
    for _ in range(2):  # it takes the length, and then the chunk, each after four seconds
        harness.clock.us += 4_000_000
        harness.replication.tick()
        harness.said(replica.session)
        harness.advance(0)
    assert harness.master.replicas == [replica]


@pytest.mark.parametrize(("state", "lag_s"), [("online", 0), ("sending", 3)])
def test_an_empty_line_is_a_sign_of_life_only_from_a_replica_that_has_its_snapshot(state, lag_s):
    harness = Harness()
    replica = in_state(harness, state)
    harness.advance(3500)
    harness.liveness.record_keepalive(replica)
    assert harness.liveness.lag_s(replica) == lag_s


@pytest.mark.parametrize("state", ["saving", "sending", "online"])
@pytest.mark.parametrize(("hard", "backlog", "allowed"), [(200, 1, 200), (200, 300, 300)])
def test_the_hard_limit_allows_its_own_size_or_that_of_the_backlog(state, hard, backlog, allowed):
    harness = limited(hard, 0, 0, backlog)
    harness.online()
    hold(harness, harness.master.replicas[0], 50)
    replica = in_state(harness, state)
    hold(harness, replica, allowed)
    harness.tick()
    assert replica.session.closing is None
    hold(harness, replica, 1)
    harness.tick()
    assert replica.session.closing == OUTPUT_LIMIT


@pytest.mark.parametrize(
    ("soft", "held", "ms", "reason"),
    [(200, 199, 2500, None), (200, 200, 2000, None), (200, 200, 2500, OUTPUT_LIMIT), (0, 200, 2500, None)],
)
def test_the_soft_limit_may_be_reached_for_its_seconds(soft, held, ms, reason):
    harness = limited(0, soft, 2)
    replica = harness.arrive()
    hold(harness, replica, held)
    harness.tick(ms)
    assert replica.session.closing == reason


def test_the_seconds_of_the_soft_limit_begin_again_when_the_replica_has_caught_up():
    harness = limited(0, 200, 2)
    replica = harness.online()
    for _ in range(3):
        hold(harness, replica, 200)
        harness.tick(1500)
        harness.read(replica)
        harness.tick()
    assert harness.master.replicas == [replica]


def test_a_master_pings_its_replicas_once_in_a_period():
    harness = Harness(repl_ping_replica_period=2)
    replica = harness.online()
    sent = []
    for _ in range(4):
        harness.tick(1000)
        sent.append(harness.said(replica.session))
    assert sent == [b"", commands("PING"), b"", commands("PING")]


def test_a_master_without_replicas_adds_no_ping_to_its_stream():
    harness = Harness()
    harness.online().session.end()
    harness.tick(20_000)
    assert harness.history.offset == 0


def test_a_server_in_a_chain_adds_no_ping_to_its_masters_stream():
    harness = Harness()
    harness.link(offset=100)
    harness.online()
    harness.tick(20_000)
    assert harness.history.offset == 100


@pytest.mark.parametrize(("state", "sign"), [("waiting", b"\n"), ("saving", b"\n"), ("sending", b"")])
def test_a_replica_that_waits_for_its_snapshot_gets_an_empty_line_each_second(state, sign):
    harness = Harness()
    replica = in_state(harness, state)
    harness.said(replica.session)
    sent = []
    for _ in range(4):
        harness.tick(500)
        sent.append(harness.said(replica.session))
    assert sent == [b"", sign, b"", sign]


@pytest.mark.parametrize(
    ("ttl", "ms", "records"), [(5, 5000, True), (5, 5001, False), (1, 1001, False), (0, 9000, True)]
)
def test_a_master_stops_recording_when_its_last_replica_has_been_away_for_the_backlogs_time_to_live(ttl, ms, records):
    harness = Harness(repl_backlog_ttl=ttl)
    replica = harness.arrive()
    harness.tick(8000)
    replica.session.end()
    harness.tick(ms)
    harness.ask("SET k 1")
    assert (harness.history.active, bool(harness.history.backlog)) == (records, records)


def test_a_master_that_records_nothing_keeps_its_id():
    harness = Harness(repl_backlog_ttl=5)
    before = harness.history.id
    harness.tick(9000)
    assert harness.history.id == before


def test_a_replica_keeps_its_backlog_however_long_it_has_no_replicas_and_for_a_while_after_its_promotion():
    harness = Harness(repl_backlog_ttl=5)
    harness.link()
    harness.tick(9000)
    harness.ask("REPLICAOF NO ONE")
    harness.tick(5000)
    assert harness.history.active


def test_a_flush_is_due_only_when_the_stream_has_grown():
    harness = Harness()
    replica = harness.online()
    harness.ask("SET k 1")
    due = [harness.master.must_flush]
    harness.read(replica)
    harness.master.flush()
    assert ([*due, harness.master.must_flush], replica.session.out) == ([True, False], [])


@pytest.mark.parametrize("is_in_manual_failover", [False, True])
def test_a_master_in_a_cluster_pings_except_during_a_manual_failover(is_in_manual_failover):
    harness = Harness(repl_ping_replica_period=2)
    harness.online()
    harness.master.engine.cluster = Mock(is_in_manual_failover=is_in_manual_failover)
    harness.tick(2000)
    assert harness.history.offset == (0 if is_in_manual_failover else len(commands("PING")))
