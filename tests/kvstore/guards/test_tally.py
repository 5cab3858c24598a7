"""The votes in a range that moves from the owner c to the node d."""

import pytest

from kvstore.cluster.ring import Preference
from kvstore.requests.moving_keys import MovingTally

MOVING = Preference(("a", "b", "c"), (("c", "d"),), ("a", "b", "c", "d"), ("e",))


@pytest.mark.parametrize(
    ("acked", "given_up", "votes"),
    [
        ("a", "", (1, 1)),
        ("c", "", (0, 0)),
        ("d", "", (0, 0)),
        ("cd", "", (1, 1)),
        ("c", "d", (1, 0)),
        ("e", "a", (1, 0)),
    ],
)
def test_an_old_owner_votes_together_with_its_successor(acked, given_up, votes):
    tally = MovingTally(MOVING, 2, 0, is_sloppy=True)
    for name in given_up:
        tally.on_failure(name)
    assert tally.count(set(acked)) == votes


@pytest.mark.parametrize(("name", "fallback"), [("c", "e"), ("d", None)])
def test_only_an_old_owner_gets_a_fallback(name, fallback):
    assert MovingTally(MOVING, 2, 0, is_sloppy=True).on_failure(name) == fallback
