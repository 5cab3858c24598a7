"""Nodes of an older version send no generation, and count as originals."""

import pytest

from kvstore.cluster.identity import folder_objection
from tests.kvstore.guards.stepped import RING, A, B


@pytest.mark.parametrize(("generation", "is_kept_apart"), [(0, False), (1, True)])
def test_only_a_copy_is_kept_apart_from_a_node_of_an_older_version(generation, is_kept_apart):
    assert bool(folder_objection(A, (RING, {}, (), generation), B, (RING, {}, ()))) == is_kept_apart
