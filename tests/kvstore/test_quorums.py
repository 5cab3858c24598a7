"""One read, reply by reply.  The key's owners are a, b and c, and its fallbacks are d and e."""

from collections import Counter
from unittest.mock import Mock

import pytest

from kvstore.cluster.buckets import Quorum
from kvstore.cluster.ring import Preference
from kvstore.errors import NoAnswer, StaleRing
from kvstore.network.peers import SLOW_AFTER_S
from kvstore.requests.read import Read
from kvstore.wire.peer import PUT

PREFERENCE = Preference(owners=tuple("abc"), successors=(), holders=tuple("abc"), fallbacks=tuple("de"))
TIMEOUT_S = 5


class Harness:
    """A read that has begun.  Its requests go nowhere, so the test gives the replies of the nodes."""

    def __init__(self, r=2, slow=(), preference=PREFERENCE, **quorum):
        self.peers = Mock(now=lambda: 0.0, request_timeout=TIMEOUT_S, slow=slow, is_idle=True)
        self.coordinator = Mock(peers=self.peers, operations={}, counts=Counter(), preference=lambda *_: PREFERENCE)
        self.coordinator.view.version = 1
        self.replies = []
        self.read = Read(self.coordinator, b"key", Quorum(3, r, 2, **quorum), preference, self.replies.append)
        self.read.begin()

    def answer(self, names, copy=b"copy"):
        for name in names:
            self.read.on_reply(name, (copy, False))

    def fail(self, names):
        for name in names:
            self.read.on_reply(name, NoAnswer(f"{name} is down"))

    def asked(self):
        return "".join(call.args[0] for call in self.peers.call.call_args_list)

    def sent_a_copy(self):
        return "".join(call.args[0] for call in self.peers.call.call_args_list if call.args[1] is PUT)


@pytest.mark.parametrize("r", [1, 2, 3])
def test_the_client_gets_its_reply_as_soon_as_r_owners_have_answered(r):
    harness = Harness(r)
    for votes, name in enumerate("abc", 1):
        harness.answer(name)
        assert harness.replies == ([b"copy"] if votes >= r else [])
    assert harness.coordinator.operations == {}


def test_after_the_reply_a_read_waits_for_the_last_owner_and_repairs_it():
    harness = Harness()
    harness.answer("ab")
    harness.answer("c", copy=b"")
    assert (harness.replies, harness.sent_a_copy()) == ([b"copy"], "c")


def test_a_ring_of_fewer_than_n_nodes_needs_no_more_votes_than_it_has_owners():
    two_nodes = Preference(owners=tuple("ab"), successors=(), holders=tuple("ab"), fallbacks=())
    harness = Harness(r=3, pr=3, preference=two_nodes)
    harness.answer("ab")
    assert harness.replies == [b"copy"]


def test_while_a_key_moves_its_old_and_new_owners_are_asked():
    c_to_d = Preference(owners=tuple("abc"), successors=(("c", "d"),), holders=tuple("abcd"), fallbacks=("e",))
    assert Harness(preference=c_to_d).asked() == "abcd"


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
    harness = Harness(r=3, pr=3)
    harness.answer("ab")
    harness.read.tick(SLOW_AFTER_S / 2)
    assert harness.asked() == "abc"
    harness.read.tick(SLOW_AFTER_S)
    harness.answer("dc")
    assert (harness.asked(), harness.replies) == ("abcd", [b"copy"])


def test_a_slow_owner_is_not_awaited_once_the_client_has_its_reply():
    harness = Harness(r=3, slow=["c"])
    harness.answer("abd")
    assert (harness.replies, harness.coordinator.operations) == ([b"copy"], {})


def test_an_empty_fallback_votes_once_it_has_stored_the_copy_of_an_owner():
    harness = Harness(r=3)
    harness.fail("c")
    harness.answer("ab")
    harness.answer("d", copy=b"")
    assert (harness.replies, harness.sent_a_copy()) == ([], "d")
    harness.read.on_reply("d", None)
    assert harness.replies == [b"copy"]


def test_a_read_ends_only_once_if_a_fallback_confirms_its_copy_at_once():
    harness = Harness(r=3)
    harness.fail("c")
    harness.answer("ab")
    harness.peers.call.side_effect = lambda name, *_: harness.read.on_reply(name, None)
    harness.answer("d", copy=b"")
    assert (harness.replies, harness.coordinator.operations) == ([b"copy"], {})


def test_a_request_wakes_an_idle_node_so_that_its_timeouts_are_noticed():
    Harness().peers.wake.assert_called_once_with()


def test_at_its_deadline_a_request_fails_and_is_forgotten():
    harness = Harness()
    harness.read.tick(TIMEOUT_S)
    assert list(map(str, harness.replies)) == ["R-value unsatisfied: 0/2; request timed out"]
    assert harness.coordinator.operations == {}


def test_a_failure_at_the_deadline_ends_the_request_and_asks_no_fallback():
    harness = Harness()
    harness.peers.now = lambda: TIMEOUT_S
    harness.fail("abc")
    assert (harness.asked(), list(map(str, harness.replies))) == (
        "abc",
        ["R-value unsatisfied: 0/2; request timed out"],
    )


def test_a_request_that_begins_again_keeps_its_deadline():
    harness = Harness()
    harness.peers.now = lambda: TIMEOUT_S - 1
    harness.coordinator.view.version = 2
    harness.read.on_reply("a", StaleRing("the ring has changed"))
    [again] = harness.coordinator.operations
    assert again.deadline == TIMEOUT_S


@pytest.mark.parametrize(("version", "asked"), [(1, "abcd"), (2, "abcabc")])
def test_a_refused_request_begins_again_only_under_a_newer_ring(version, asked):
    harness = Harness()
    harness.coordinator.view.version = version
    harness.read.on_reply("a", StaleRing("the ring has changed"))
    assert (harness.asked(), len(harness.coordinator.operations)) == (asked, 1)


def test_a_fallback_gets_as_much_time_as_an_owner_before_the_next_is_asked():
    harness = Harness(r=3)
    harness.answer("ab")
    for periods, asked in (1, "abcd"), (1.5, "abcd"), (2, "abcde"):
        harness.read.tick(periods * SLOW_AFTER_S)
        assert harness.asked() == asked
