"""WAIT, WAITAOF and `min-replicas-to-write`: which replicas a master counts, and when it answers."""

import pytest

from miniredis.replication.roles import NOREPLICAS, UNBLOCKED
from tests.miniredis.engine_fixtures import NOTHING
from tests.miniredis.replication.harness import Harness, commands

WRITTEN = len(commands("SELECT 0", "SET k 1"))


def after_a_write(replicas=1, **settings):
    harness = Harness(**settings)
    online = [harness.online() for _ in range(replicas)]
    harness.ask("SET k 1")
    return harness, *online


@pytest.mark.parametrize(("offset", "answer"), [(WRITTEN - 1, NOTHING), (WRITTEN, 1), (WRITTEN + 1, 1)])
def test_wait_ends_when_the_last_byte_of_the_write_is_acknowledged(offset, answer):
    harness, replica = after_a_write()
    assert harness.ask("WAIT 1 0") == NOTHING
    assert harness.said(replica.session) == commands("SELECT 0", "SET k 1", "REPLCONF GETACK *")
    harness.acknowledge(replica, offset)
    assert harness.heard(harness.client) == answer


@pytest.mark.parametrize(("fsynced", "answer"), [(-1, NOTHING), (WRITTEN - 1, NOTHING), (WRITTEN, [0, 1])])
def test_waitaof_ends_when_the_last_byte_of_the_write_is_durable_on_the_replica(fsynced, answer):
    harness, replica = after_a_write()
    assert harness.ask("WAITAOF 0 1 0") == NOTHING
    harness.acknowledge(replica, WRITTEN, fsynced)
    assert harness.heard(harness.client) == answer


@pytest.mark.parametrize("first", ["master", "replica"])
def test_waitaof_for_both_sides_waits_for_the_slower_one(first):
    harness, replica = after_a_write(appendonly=True)
    harness.files.queued_offset = 50
    assert harness.ask("WAITAOF 1 1 0") == NOTHING
    answers = []
    for side in sorted(["master", "replica"], key=lambda side: side != first):
        if side == "master":
            harness.files.durable_offset = 50
            harness.files.on_durable.pop()()
        else:
            harness.acknowledge(replica, WRITTEN, WRITTEN)
        answers.append(harness.heard(harness.client))
    assert answers == [NOTHING, [1, 1]]


def counted(harness):
    """Return the answers of WAIT and WAITAOF in a transaction, where they do not wait."""
    return [harness.ask(line) for line in ("MULTI", "WAIT 1 0", "WAITAOF 0 1 0", "EXEC")][-1]


def test_a_replica_that_has_acknowledged_nothing_does_not_count_at_offset_zero():
    harness = Harness()
    harness.ask("SET k 1")  # the offset stays 0, because nothing is recorded yet
    harness.online()
    assert counted(harness) == [0, [0, 0]]


def test_messages_behind_the_last_write_need_no_acknowledgement():
    harness, replica = after_a_write(repl_ping_replica_period=1)
    harness.acknowledge(replica, WRITTEN, WRITTEN)
    harness.tick(1000)
    harness.tick(1000)
    assert harness.read(replica).endswith(commands("PING", "PING"))
    assert [harness.ask("WAIT 1 0"), harness.ask("WAITAOF 0 1 0")] == [1, [0, 1]]
    harness.ask("SET k 2")
    assert harness.ask("WAIT 1 0") == NOTHING


def test_a_replica_is_behind_until_it_acknowledges_the_last_write_unless_it_never_acknowledges():
    harness = Harness()
    harness.online(request="SYNC")
    replica = harness.online()
    harness.ask("SET k 1")
    for offset, behind in (WRITTEN - 1, [replica]), (WRITTEN, []):
        harness.acknowledge(replica, offset)
        assert harness.engine.shutdown.lagging() == behind


def test_a_late_acknowledgement_takes_nothing_back():
    harness, replica = after_a_write()
    harness.acknowledge(replica, WRITTEN, WRITTEN)
    harness.acknowledge(replica, 1, 1)
    assert [harness.ask("WAIT 1 0"), harness.ask("WAITAOF 0 1 0")] == [1, [0, 1]]


def test_each_client_waits_for_its_own_write_and_its_own_number_of_replicas():
    harness, one, two = after_a_write(replicas=2)
    clients = [harness.connect() for _ in range(3)]
    harness.ask("WAIT 1 0", client=clients[0])
    harness.ask("WAIT 2 0", client=clients[1])
    harness.ask("SET k 2", client=clients[2])
    harness.ask("WAIT 1 0", client=clients[2])
    answers = []
    for replica, offset in [(one, WRITTEN), (two, WRITTEN), (two, harness.history.offset)]:
        harness.acknowledge(replica, offset)
        answers.append([harness.heard(client) for client in clients])
    assert answers == [[1, NOTHING, NOTHING], [NOTHING, 2, NOTHING], [NOTHING, NOTHING, 1]]


def test_a_wait_that_has_timed_out_is_forgotten_and_does_not_end_the_clients_next_command():
    harness, replica = after_a_write()
    harness.ask("WAIT 1 100")
    harness.advance(101)
    assert harness.heard(harness.client) == 0
    harness.ask("BLPOP list 0")
    harness.acknowledge(replica, WRITTEN)
    assert (harness.heard(harness.client), harness.engine.blocked_clients._conditions) == (NOTHING, {})


def test_the_wait_of_a_client_that_has_left_is_forgotten():
    harness, _ = after_a_write()
    harness.ask("WAIT 1 0")
    harness.client.end()
    harness.tick()
    assert harness.engine.blocked_clients._conditions == {}


def test_a_wait_without_replicas_adds_nothing_to_the_stream():
    harness = Harness()
    assert (harness.ask("WAIT 1 0"), harness.history.offset) == (NOTHING, 0)


def test_a_wait_ends_with_an_error_when_the_master_is_demoted():
    harness, _ = after_a_write()
    waiting = harness.connect()
    harness.ask("WAIT 1 0", client=waiting)
    harness.follow()
    assert (harness.heard(waiting), waiting.closing) == (UNBLOCKED, "the server has become a replica")


def test_what_a_replica_has_acknowledged_on_its_earlier_connection_does_not_count():
    harness, first = after_a_write()
    harness.acknowledge(first, WRITTEN, WRITTEN)
    first.session.end()
    again = harness.arrive()
    harness.acknowledge(again, WRITTEN, WRITTEN)  # it is not online yet
    assert counted(harness) == [0, [0, 0]]


@pytest.mark.parametrize(
    ("wanted", "max_lag", "silent_ms", "reply"),
    [
        (2, 2, 2900, "OK"),
        (2, 2, 3100, NOREPLICAS),
        (1, 2, 3100, "OK"),
        (3, 2, 0, NOREPLICAS),
        (3, 0, 3100, "OK"),
        (0, 2, 3100, "OK"),
    ],
)
def test_a_write_needs_enough_replicas_that_were_heard_lately(wanted, max_lag, silent_ms, reply):
    harness = Harness(min_replicas_to_write=wanted, min_replicas_max_lag=max_lag)
    _, lively = harness.online(), harness.online()
    harness.arrive()  # it has no data yet
    harness.advance(silent_ms)
    harness.liveness.record_keepalive(lively)
    harness.tick()
    assert [harness.ask("SET k 1"), harness.ask("EXISTS other")] == [reply, 0]


def test_writes_stop_and_resume_at_once_when_a_replica_comes_is_heard_again_or_leaves():
    harness = Harness(min_replicas_to_write=1, min_replicas_max_lag=2)
    replies = [harness.ask("SET k 1")]
    for _ in range(2):
        replica = harness.online()
        replies.append(harness.ask("SET k 1"))
        harness.tick(4000)
        replies.append(harness.ask("SET k 1"))
        harness.acknowledge(replica, 0)
        replies.append(harness.ask("SET k 1"))
        replica.session.end()
        replies.append(harness.ask("SET k 1"))
    assert replies == [NOREPLICAS, *["OK", NOREPLICAS] * 4]


def test_min_replicas_holds_only_while_the_server_is_a_master():
    harness = Harness(min_replicas_to_write=1, replica_read_only=False)
    harness.link()
    assert [harness.ask("SET k 1"), harness.ask("REPLICAOF NO ONE"), harness.ask("SET k 1")] == ["OK", "OK", NOREPLICAS]
