"""A master gives partial and full resyncs: which of the two, to whom, when, and in which bytes."""

import pytest

from miniredis.replication.connected_replica import SNAPSHOT_CHUNK_BYTES
from tests.miniredis.replication.harness import A, Harness, commands, events

BACKLOG = 100


def full_resync(harness, offset, snapshot=b"snapshot"):
    return b"+FULLRESYNC %b %d\r\n$%d\r\n%b" % (harness.history.id.encode(), offset, len(snapshot), snapshot)


def with_history():
    """Return a master whose backlog has lost the beginning of the stream, and the whole stream."""
    harness = Harness(repl_backlog_size=BACKLOG)
    first = harness.online()
    for number in range(9):
        harness.ask(f"SET key {number}")
    return harness, harness.read(first)


def counts(harness):
    stats = harness.engine.stats
    return {"full": stats.full_resyncs, "partial": stats.partial_resyncs, "refused": stats.partial_resyncs_refused}


@pytest.mark.parametrize("missed", [0, 1, BACKLOG - 1, BACKLOG])
def test_a_replica_that_has_missed_no_more_than_the_backlog_gets_just_those_bytes(missed, caplog):
    harness, stream = with_history()
    caplog.set_level("INFO")
    replica = harness.arrive("capa psync2", request=f"PSYNC {harness.history.id} {len(stream) - missed + 1}")
    assert (
        harness.said(replica.session) == f"+CONTINUE {harness.history.id}\r\n".encode() + stream[len(stream) - missed :]
    )
    assert counts(harness) == {"full": 1, "partial": 1, "refused": 0}
    assert events(caplog) == [
        ("partial-copy", f"The server on port 6379 sends replica 127.0.0.1:7000 the {missed} bytes that it has missed"),
        ("replica-connected", "The server on port 6379 sends its changes to replica 127.0.0.1:7000 from now on"),
    ]


@pytest.mark.parametrize(
    ("replication_id", "missed", "reason"),
    [
        ("?", 0, "it is new or has restarted"),
        (None, BACKLOG + 1, "it has missed more than the backlog holds"),
        (None, -1, "its data has another history"),
        (A, 0, "its data has another history"),
        (A, BACKLOG + 1, "its data has another history"),
    ],
)
def test_any_other_replica_gets_a_full_resync_and_the_log_says_why(replication_id, missed, reason, caplog):
    harness, stream = with_history()
    caplog.set_level("INFO")
    replica = harness.arrive(request=f"PSYNC {replication_id or harness.history.id} {len(stream) - missed + 1}")
    assert events(caplog) == [
        ("full-copy", f"The server on port 6379 starts a full resync of replica 127.0.0.1:7000, because {reason}")
    ]
    harness.files.end_snapshot()
    assert harness.read(replica) == full_resync(harness, len(stream))
    assert counts(harness) == {"full": 2, "partial": 0, "refused": int(replication_id != "?")}


def test_a_replica_without_psync2_is_not_told_the_id():
    harness, stream = with_history()
    assert harness.read(harness.arrive(request=f"PSYNC {harness.history.id} {len(stream) + 1}")) == b"+CONTINUE\r\n"


@pytest.mark.parametrize(
    "size", [1, SNAPSHOT_CHUNK_BYTES - 1, SNAPSHOT_CHUNK_BYTES, SNAPSHOT_CHUNK_BYTES + 1, 2 * SNAPSHOT_CHUNK_BYTES + 7]
)
def test_a_snapshot_of_any_size_arrives_whole_and_before_the_writes_that_came_meanwhile(size):
    harness, snapshot = Harness(repl_backlog_size=1), (bytes(range(251)) * (size // 251 + 1))[:size]
    replica = harness.arrive()
    harness.ask("SET while saving")
    harness.master.flush()
    harness.files.end_snapshot(snapshot)
    file = replica.snapshot
    harness.ask("SET while sending")
    received = harness.read(replica)
    assert received == full_resync(harness, 0, snapshot) + commands("SELECT 0", "SET while saving", "SET while sending")
    assert (replica.state, file.is_open, len(harness.history.backlog)) == ("online", False, 1)
    assert harness.engine.stats.replication_output_bytes == len(received)


def test_the_next_chunk_waits_until_the_replica_has_taken_the_one_before():
    harness = Harness()
    replica = harness.arrive()
    harness.files.end_snapshot(bytes(2 * SNAPSHOT_CHUNK_BYTES + 7))
    harness.said(replica.session)
    sizes = []
    for _ in range(4):
        harness.advance(20)
        sizes.append(len(harness.said(replica.session)))
    assert sizes == [SNAPSHOT_CHUNK_BYTES, SNAPSHOT_CHUNK_BYTES, 7, 0]


def test_a_replica_that_comes_during_a_snapshot_gets_the_next_one_with_its_own_offset():
    harness = Harness()
    first = harness.arrive()
    harness.ask("SET k 1")
    late = harness.arrive()
    harness.files.end_snapshot(b"first")
    assert harness.read(late) == b""
    harness.tick()
    harness.ask("SET k 2")
    harness.files.end_snapshot(b"second")
    one, two = commands("SELECT 0", "SET k 1"), commands("SELECT 0", "SET k 2")
    assert harness.read(late) == full_resync(harness, len(one), b"second") + two
    assert harness.read(first) == full_resync(harness, 0, b"first") + one + two


def test_a_change_that_is_still_pending_belongs_to_the_snapshot_and_not_to_the_stream_behind_it():
    harness = Harness()
    harness.files.state.child = "rdb"
    replica = harness.arrive()
    harness.files.state.child = None
    harness.engine.propagate(0, (b"DEL", b"expired"))
    harness.tick()
    harness.files.end_snapshot()
    assert harness.read(replica) == full_resync(harness, len(commands("SELECT 0", "DEL expired")))


def test_a_replica_that_waits_for_the_child_holds_nothing_in_the_backlog():
    harness = Harness(repl_backlog_size=10)
    harness.files.state.child = "aof"
    replica = harness.arrive()
    harness.ask("SET k 1")
    assert (harness.read(replica), len(harness.history.backlog), harness.liveness.unsent_bytes(replica)) == (b"", 10, 0)


def test_only_replicas_that_want_the_same_parts_share_a_snapshot():
    harness = Harness()
    harness.files.state.child = "rdb"
    replicas = [
        harness.arrive("rdb-filter-only functions"),
        harness.arrive(),
        harness.arrive("rdb-filter-only functions"),
    ]
    harness.files.state.child = None
    harness.tick()
    assert [replica.state for replica in replicas] == ["saving", "waiting", "saving"]
    harness.files.end_snapshot()
    harness.tick()
    assert harness.files.begun == [{b"functions"}, None]


@pytest.mark.parametrize(
    ("settings", "capabilities", "waited_ms", "begun"),
    [
        ({}, ["eof"], 4999, 0),
        ({}, ["eof"], 5000, 1),
        ({}, ["eof", "eof"], 4999, 0),
        ({}, ["eof", "psync2"], 0, 1),
        ({"repl_diskless_sync": False}, ["eof"], 0, 1),
        ({"repl_diskless_sync_max_replicas": 1}, ["eof"], 0, 1),
        ({"repl_diskless_sync_max_replicas": 2}, ["eof"], 0, 0),
        ({"repl_diskless_sync_max_replicas": 2}, ["eof", "eof"], 0, 1),
    ],
)
def test_a_diskless_copy_waits_for_more_replicas_until_the_delay_is_over_or_enough_have_come(
    settings, capabilities, waited_ms, begun
):
    harness = Harness(repl_diskless_sync_delay=5, **settings)
    for capability in capabilities:
        harness.arrive(f"capa {capability}")
    harness.tick(waited_ms)
    assert len(harness.files.begun) == begun


def test_a_later_replica_does_not_prolong_the_delay_of_a_diskless_copy():
    harness = Harness(repl_diskless_sync_delay=5)
    first = harness.arrive("capa eof")
    harness.tick(4000)
    later = harness.arrive("capa eof")
    harness.tick(1000)
    assert (first.state, later.state) == ("saving", "saving")


def test_a_client_that_wants_only_the_snapshot_is_dropped_after_it():
    harness = Harness()
    replica = harness.arrive("rdb-only 1")
    harness.ask("SET k 1")
    harness.files.end_snapshot()
    assert harness.read(replica) == full_resync(harness, 0)
    assert (replica.session.closing, harness.master.replicas) == ("it wanted only the snapshot", [])


def test_a_master_that_cannot_start_a_child_drops_the_replica():
    harness = Harness()
    harness.files.can_fork = False
    assert harness.arrive().session.closing == "there is no snapshot for it: it could not be written"


def test_a_failed_snapshot_ends_only_the_replicas_that_it_was_for():
    harness = Harness()
    online, saving, waiting = harness.online(), harness.arrive(), harness.arrive()
    harness.files.end_snapshot(None)
    harness.advance(0)
    assert (harness.master.replicas, saving.state) == ([online, waiting], "saving")


def test_a_snapshot_that_cannot_be_read_ends_its_replica():
    def fail(size, position):
        raise OSError("Input/output error")

    harness = Harness()
    replica = harness.arrive()
    harness.files.end_snapshot()
    file, replica.snapshot.pread = replica.snapshot, fail
    harness.read(replica)
    assert (replica.session.closing, file.is_open) == ("its snapshot cannot be read: Input/output error", False)


def test_a_replica_that_leaves_during_its_snapshot_gets_no_more_and_is_told_of_once(caplog):
    harness = Harness()
    replica = harness.arrive()
    harness.files.end_snapshot()
    file = replica.snapshot
    harness.said(replica.session)
    caplog.set_level("INFO")
    replica.session.close("killed")
    replica.send(b"more")
    harness.master.drop(replica, "the first reason")
    harness.master.drop(replica, "the second reason")
    harness.advance(10)
    assert (harness.said(replica.session), file.is_open, replica.session.closing) == (b"", False, "killed")
    assert events(caplog) == [
        ("replica-lost", "The server on port 6379 has lost replica 127.0.0.1:7000: the first reason")
    ]


def test_the_child_is_stopped_when_the_last_replica_that_needs_it_has_left():
    harness = Harness(repl_diskless_sync_delay=5, repl_diskless_sync_max_replicas=2)
    harness.online()
    children = []
    for replica in [harness.arrive("capa eof"), harness.arrive("capa eof")]:
        replica.session.end()
        children.append(harness.files.state.child)
    assert children == ["copy", None]


def test_a_replica_that_is_online_leaves_without_touching_the_child():
    harness = Harness()
    replica = harness.online()
    harness.files.state.child = "copy"
    replica.session.end()
    assert (harness.master.replicas, harness.files.state.child) == ([], "copy")


def test_a_server_in_a_chain_keeps_the_database_that_its_masters_stream_has_selected():
    harness = Harness()
    harness.link()
    harness.stream("SELECT 4")
    harness.arrive()
    assert harness.replication.position().database == 4
