"""One read, reply by reply.  The key's owners are a, b and c, and its fallbacks are d and e."""

from collections import Counter
from unittest.mock import Mock

import pytest

from kvstore.cluster.buckets import Quorum
from kvstore.cluster.ring import Preference
from kvstore.errors import NoAnswer, StaleRing
from kvstore.network.peers import SLOW_AFTER_S
from kvstore.requests.read import Read

PREFERENCE = Preference(owners=tuple("abc"), successors=(), holders=tuple("abc"), fallbacks=tuple("de"))
TIMEOUT_S = 5


class Harness:
    """A read that has begun.  Its requests go nowhere, so the test gives the replies of the nodes."""

    def __init__(self, r=2, slow=(), **quorum):
        self.peers = Mock(now=lambda: 0.0, request_timeout=TIMEOUT_S, slow=slow, is_idle=True)
        self.coordinator = Mock(peers=self.peers, operations={}, counts=Counter(), preference=lambda *_: PREFERENCE)
        self.coordinator.view.version = 1
        self.replies = []
        self.read = Read(self.coordinator, b"key", Quorum(3, r, 2, **quorum), PREFERENCE, self.replies.append)
        self.read.begin()

    def answer(self, names):
        for name in names:
            self.read.on_answer(name, (b"copy", False))

    def fail(self, names):
        for name in names:
            self.read.on_answer(name, NoAnswer(f"{name} is down"))

    def asked(self):
        return "".join(call.args[0] for call in self.peers.call.call_args_list)


@pytest.mark.parametrize("r", [1, 2, 3])
def test_the_client_gets_its_reply_as_soon_as_r_owners_have_answered(r):
    harness = Harness(r)
    for votes, name in enumerate("abc", 1):
        harness.answer(name)
        assert harness.replies == ([b"copy"] if votes >= r else [])
    assert harness.coordinator.operations == {}


def test_fallbacks_vote_in_place_of_failed_owners():
    harness = Harness()
    harness.fail("bc")
    harness.answer("ade")
    assert (harness.asked(), harness.replies) == ("abcde", [b"copy"])


def test_fallbacks_give_no_primary_votes():
    harness = Harness(pr=2)
    harness.fail("bc")
    harness.answer("ade")
    assert list(map(str, harness.replies)) == ["PR-value unsatisfied: 1/2; c is down"]


def test_a_strict_quorum_asks_no_fallback_and_fails_with_too_few_votes():
    harness = Harness(pr=1, sloppy=False)
    harness.fail("bc")
    harness.answer("a")
    assert (harness.asked(), list(map(str, harness.replies))) == ("abc", ["R-value unsatisfied: 1/2; c is down"])


def test_an_owner_that_is_known_to_be_slow_gets_a_fallback_at_once():
    assert Harness(slow=["b"]).asked() == "abcd"


def test_a_fallback_that_is_known_to_be_slow_gets_the_next_one_at_once():
    harness = Harness(slow=["d"])
    harness.fail("b")
    assert harness.asked() == "abcde"


def test_an_owner_that_stays_silent_gets_a_fallback_but_may_still_vote():
    harness = Harness(r=3)
    harness.answer("ab")
    harness.read.tick(SLOW_AFTER_S / 2)
    assert harness.asked() == "abc"
    harness.read.tick(SLOW_AFTER_S)
    harness.answer("c")
    assert (harness.asked(), harness.replies) == ("abcd", [b"copy"])


def test_a_request_wakes_an_idle_node_so_that_its_timeouts_are_noticed():
    Harness().peers.wake.assert_called_once_with()


def test_at_its_deadline_a_request_fails_and_is_forgotten():
    harness = Harness()
    harness.read.tick(TIMEOUT_S)
    assert list(map(str, harness.replies)) == ["R-value unsatisfied: 0/2; request timed out"]
    assert harness.coordinator.operations == {}


@pytest.mark.parametrize(("version", "asked"), [(1, "abcd"), (2, "abcabc")])
def test_a_refused_request_begins_again_only_under_a_newer_ring(version, asked):
    harness = Harness()
    harness.coordinator.view.ring.version = version
    harness.read.on_answer("a", StaleRing("the ring has changed"))
    assert (harness.asked(), len(harness.coordinator.operations)) == (asked, 1)


def test_a_fallback_gets_as_much_time_as_an_owner_before_the_next_is_asked():
    harness = Harness(r=3)
    harness.answer("ab")
    for periods, asked in (1, "abcd"), (1.5, "abcd"), (2, "abcde"):
        harness.read.tick(periods * SLOW_AFTER_S)
        assert harness.asked() == asked
