"""The size of the backlog, with small and with large headers."""

import pytest

from minirabbit.cluster.backlog import SMALL_HEADER_BYTES, Backlog
from minirabbit.queues.entry import ENTRY_BYTES
from minirabbit.wire import methods as m
from minirabbit.wire.properties import make_header
from tests.minirabbit.cluster.memory_cluster import QUORUM

NO_LIMIT = 10**9


def with_header(size_bytes):
    """Return the properties that make a content header of this size."""
    return {"headers": {"h": "x" * (size_bytes - len(make_header(0, headers={"h": ""})))}}


@pytest.fixture
def client(cluster):
    client = cluster.b.client()
    client.declare("q", QUORUM)
    return client


@pytest.fixture
def backlog(cluster):
    return cluster.a.replica.backlog


@pytest.mark.parametrize(("excess", "counted"), [(-1, 0), (0, 0), (1, 1), (5000, 5000)])
def test_waiting_and_delivered_messages_count_with_what_their_headers_exceed(client, backlog, excess, counted):
    client.fill("q", b"1", b"22", b"333", **with_header(SMALL_HEADER_BYTES + excess))
    client.call(m.BasicGet(queue="q"))
    size_bytes = 6 + 3 * (ENTRY_BYTES + counted)
    assert (backlog.measure(NO_LIMIT), backlog.size_bytes, backlog.added_bytes) == (size_bytes, size_bytes, 0)


def test_one_message_is_its_own_average_and_no_message_has_no_size(cluster, client):
    assert Backlog(cluster.a.replica).measure(NO_LIMIT) == 0
    client.fill("q", b"", **with_header(SMALL_HEADER_BYTES + 10))
    assert Backlog(cluster.a.replica).measure(NO_LIMIT) == ENTRY_BYTES + 10


def test_held_dead_letters_count_and_classic_queues_do_not(cluster, backlog):
    client, holding = cluster.a.client(), {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
    client.declare("source", {**QUORUM, **holding, "x-dead-letter-exchange": "missing"})
    client.declare("classic")
    backlog.measure(NO_LIMIT)
    for name in ("source", "classic"):
        client.fill(name, bytes(1000))
    client.call(m.BasicGet(queue="source"), m.BasicReject(1, False))
    assert backlog.measure(NO_LIMIT) == 1000 + ENTRY_BYTES


def test_nothing_is_measured_again_until_an_entry_is_applied(cluster, client, backlog):
    client.fill("q", b"")
    backlog.measure(NO_LIMIT)
    cluster.a.queue("q").purge()
    assert backlog.measure(NO_LIMIT) == ENTRY_BYTES


@pytest.mark.parametrize(("limit", "counted"), [(16 * 1128 - 1, 1000), (16 * 1128, 0)])
def test_the_average_is_found_again_when_large_headers_make_a_sixteenth_of_the_limit(client, backlog, limit, counted):
    backlog.measure(limit)
    client.fill("q", b"", **with_header(SMALL_HEADER_BYTES + 1000))
    assert backlog.measure(limit) == ENTRY_BYTES + counted


@pytest.mark.parametrize(("excess", "copies", "counted"), [(0, 1000, 0), (1, 1, 0), (1, 1000, 1000)])
def test_only_large_headers_bring_the_next_average_nearer_once_for_each_queue(client, backlog, excess, copies, counted):
    backlog.measure(100_000)
    client.fill("q", b"", **with_header(SMALL_HEADER_BYTES + 1000))
    backlog.add([bytes(SMALL_HEADER_BYTES), bytes(SMALL_HEADER_BYTES + excess)], [b"", b""], copies)
    assert backlog.measure(100_000) == ENTRY_BYTES + counted


@pytest.mark.parametrize(("above", "counted"), [(0, 2000), (1, 0), (2000, 0), (2001, 2000)])
def test_an_old_average_is_found_again_only_if_it_decides_whether_the_limit_is_reached(client, backlog, above, counted):
    client.fill("q", b"", **with_header(SMALL_HEADER_BYTES + 1000))
    backlog.measure(NO_LIMIT)
    client.drain("q")
    client.fill("q", b"", b"")
    assert backlog.measure(2 * ENTRY_BYTES + above) == 2 * ENTRY_BYTES + counted
