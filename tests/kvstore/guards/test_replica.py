"""When a replica writes and reads, and which actors a copy keeps."""

from unittest.mock import patch

import pytest

from kvstore.encoding import decode, encode, overwrite
from kvstore.pruning import ACTORS_MAX
from kvstore.replica import Change
from kvstore.versions import NOTHING, write
from tests.kvstore.guards.stepped import KEY, A, B, stepped


@stepped
async def test_a_node_keeps_its_actor_until_it_drops_the_key(cluster):
    replica = cluster.nodes[A].replica
    for value in (b"first", b"second"):
        cluster.write(value, A, B)
    assert len(decode(replica.read(KEY)).vector) == 1
    replica.drop(KEY, replica.digest(KEY))
    cluster.write(b"third", A, B)
    assert set(cluster.held()[B]) == {b"second", b"third"}


@pytest.mark.parametrize(
    ("held", "context", "values"),
    [(None, {}, [b"new"]), (None, {1: (1, 1)}, [None, b"new"]), (b"old", {}, [b"old", b"new"])],
)
@stepped
async def test_only_a_write_without_a_context_replaces_an_unseen_tombstone(cluster, held, context, values):
    cluster.write(held, A)
    cluster.nodes[A].replica.make_version(KEY, Change(b"new", context), 0)
    assert cluster.held() == {A: values}


@stepped
async def test_a_copy_that_brings_nothing_new_is_not_written(cluster):
    cluster.write(b"v", A, B)
    size = cluster.nodes[B].store.total_bytes
    cluster.nodes[B].replica.merge(KEY, cluster.nodes[A].replica.read(KEY))
    assert cluster.nodes[B].store.total_bytes == size


@stepped
async def test_a_copy_that_was_made_from_ours_is_stored_without_a_read(cluster):
    cluster.write(b"old", A, B)
    copy, made_from = cluster.nodes[A].replica.make_version(KEY, Change(b"new", {}, True), 0)
    with patch.object(cluster.nodes[B].store, "read", side_effect=AssertionError):
        cluster.nodes[B].replica.merge(KEY, copy, made_from)
    assert cluster.held() == {A: [b"new"], B: [b"new"]}


def test_an_overwrite_prunes_a_vector_that_many_siblings_have_kept_large():
    held = NOTHING
    for actor in range(ACTORS_MAX + 5):
        held = write(held, {}, actor, 0, (), b"blind")
    assert len(decode(overwrite(encode(held), {}, 0, 0, (), b"new")).vector) == ACTORS_MAX
