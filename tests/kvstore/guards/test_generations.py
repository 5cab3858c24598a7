"""A greeting without a generation counts as that of an original."""

import pytest

from kvstore.cluster.identity import folder_rejection_reason
from tests.kvstore.guards.stepped import RING, A, B


@pytest.mark.parametrize(("generation", "is_kept_apart"), [(0, False), (1, True)])
def test_only_a_copy_is_kept_apart_from_a_greeting_without_a_generation(generation, is_kept_apart):
    assert bool(folder_rejection_reason(A, (RING, {}, (), generation), B, (RING, {}, ()))) == is_kept_apart
