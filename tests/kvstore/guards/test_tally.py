"""The votes of a read, and those in a range that moves from the owner c to the node d."""

import pytest

from kvstore.cluster.buckets import Quorum
from kvstore.cluster.ring import Preference
from kvstore.requests.moving_keys import MovingTally
from kvstore.requests.read_tally import ReadTally
from kvstore.requests.tally import FAILED, MET, UNDECIDED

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


def test_an_empty_fallback_votes_only_when_it_has_stored_a_hint():
    owners = ("a", "b", "c")
    tally = ReadTally(Preference(owners, (), owners, ("d",)), Quorum(n=3, r=2, w=2))
    assert [tally.on_failure("b"), tally.on_failure("c")] == ["d", None]
    for node, copy in ("a", b"milk"), ("d", b""):
        tally.on_reply(node)
        tally.on_copy(node, copy, is_refilling=False)
    assert tally.verdict() is FAILED

    assert tally.await_empty_fallbacks() == ["d"]
    assert tally.verdict() is UNDECIDED
    tally.on_reply("d")
    tally.on_hint_stored("d", b"milk")
    assert tally.verdict() is MET
