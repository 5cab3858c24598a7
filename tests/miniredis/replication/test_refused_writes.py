"""A replica stops before any write of its master that it cannot run, and recovers by a full resync."""

import pytest

from miniredis.persistence.aof_encoding import encode
from miniredis.rdb.dump import dump
from miniredis.replication.replica import REFUSAL_WAIT_S
from tests.miniredis.replication.harness import B, Harness, commands, snapshot_of, with_length

UNKNOWN = {
    "NOSUCH secret": "unknown command 'NOSUCH'",
    "ZMOVEMEMBER a b secret": "'ZMOVEMEMBER': it came with Redis 8",
    "XGROUP NOSUCH secret": "unknown command 'XGROUP NOSUCH'",
    "INCR n secret": "INCR has a number of arguments",
}
"""The writes that the table of commands does not admit, and the words that name them."""
FAILING = {
    "SET n secret NOSUCH": "SET answered ERR syntax error",
    "XADD s NOSUCH secret 1 f v": "XADD answered ERR Invalid stream ID",
    "RESTORE k 0 secret": "RESTORE answered ERR DUMP payload version",
    "SELECT 99": "more databases than this replica has",
}
"""The writes that fail only when they run."""


def info_of(harness):
    return dict(line.split(":", 1) for line in harness.ask("INFO replication").splitlines()[1:])


def stopped_by(*lines):
    """Return a replica that has applied `SET n 1`, and has then got `lines`."""
    harness = Harness()
    harness.link(offset=0)
    harness.stream("SET n 1", *lines, "INCR n")
    return harness


def test_a_write_that_fails_on_the_replicas_own_data_does_not_stop_it():
    harness = stopped_by("LPUSH n a", "RENAME evicted b")
    assert (harness.ask("GET n"), info_of(harness)["master_link_status"]) == ("2", "up")


def resync(harness, snapshot):
    """Let the wait after a refusal pass, and answer the request for a full resync."""
    harness.tick(1000 * REFUSAL_WAIT_S)
    assert harness.shake_hands()[-1] == "PSYNC ? -1"
    harness.replica.receive(f"+FULLRESYNC {B} 900\r\n".encode() + with_length(snapshot))


@pytest.mark.parametrize(("line", "reason"), (UNKNOWN | FAILING).items())
def test_a_replica_keeps_the_state_before_the_write_and_says_why(line, reason, caplog):
    harness = stopped_by(line)
    info = info_of(harness)
    assert (harness.ask("GET n"), bytes(harness.history.backlog)) == ("1", commands("SET n 1"))
    assert (info["master_link_status"], info["slave_priority"]) == ("down", "0")
    assert reason in info["master_link_refusal"]
    assert reason in caplog.text
    assert "secret" not in caplog.text


@pytest.mark.parametrize("line", UNKNOWN)
def test_no_part_of_a_transaction_with_an_unknown_command_runs(line):
    harness = stopped_by("MULTI", "INCR n", line, "EXEC")
    assert (harness.ask("GET n"), bytes(harness.history.backlog)) == ("1", commands("SET n 1"))


def test_a_transaction_that_fails_at_its_first_write_leaves_readable_data():
    harness = stopped_by("MULTI", "SET n 5 NOSUCH", "INCR n", "EXEC")
    assert (harness.ask("GET n"), bytes(harness.history.backlog)) == ("1", commands("SET n 1"))


def test_half_a_transaction_is_hidden_from_clients_and_replicas_until_a_full_resync():
    harness = Harness()
    harness.link()
    below = harness.online()
    harness.stream("MULTI", "SET n 1", "SET m 1 NOSUCH", "EXEC")
    assert harness.ask("GET n").startswith("MASTERDOWN This replica has stopped inside a transaction")
    assert below.session.closing == "its master needs a full resync"

    resync(harness, snapshot_of("MSET n 1 m 1"))
    assert harness.ask("MGET n m") == ["1", "1"]


def test_another_master_does_not_make_half_a_transaction_readable():
    harness = stopped_by("MULTI", "INCR n", "SET m 1 NOSUCH", "EXEC")
    harness.follow("b")
    assert harness.ask("GET n").startswith("MASTERDOWN")
    assert info_of(harness)["slave_priority"] == "0"
    assert harness.shake_hands()[-1] == "PSYNC ? -1"


def test_an_operator_may_promote_the_replica_and_its_log_has_all_its_data():
    harness = stopped_by("MULTI", "INCR n", "SET m 1 NOSUCH", "EXEC")
    assert [len(unit) for unit in harness.written] == [1, 1]
    assert (harness.ask("REPLICAOF NO ONE"), harness.ask("GET n")) == ("OK", "2")


def test_after_a_full_resync_the_replica_follows_and_may_be_promoted_again():
    harness = stopped_by("NOSUCH")
    resync(harness, snapshot_of("SET n 7"))
    harness.stream("INCR n")
    info = info_of(harness)
    assert (harness.ask("GET n"), info["slave_priority"], info.get("master_link_refusal")) == ("8", "100", None)


def test_a_snapshot_that_is_too_new_is_a_refusal_too():
    harness = stopped_by("NOSUCH")
    resync(harness, b"REDIS0099")
    info = info_of(harness)
    assert "RDB version 99 is unknown" in info["master_link_refusal"]
    assert info["slave_priority"] == "0"


def test_a_restore_whose_time_has_overflowed_on_the_master_is_applied_as_an_expired_key():
    harness = Harness()
    harness.link()
    harness.replica.receive(encode([b"RESTORE", b"k", b"-9223370237000000000", dump(b"v"), b"ABSTTL"]))
    assert (harness.ask("DBSIZE"), harness.ask("GET k"), harness.replica.state) == (1, None, "connected")


def test_a_line_break_in_the_reason_adds_no_field_to_info():
    harness = Harness()
    harness.link()
    harness.replica.receive(b"*1\r\n$16\r\na,b\r\nrole:master\r\n")
    info = info_of(harness)
    assert info["role"] == "slave"
    assert "'a;b??role:master'" in info["master_link_refusal"]
