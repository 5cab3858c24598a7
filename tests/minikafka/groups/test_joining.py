"""JoinGroup: who gets in, who waits for whom, what each is told."""

import pytest

from minikafka.groups.group import State
from minikafka.groups.settings import GroupSettings
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.groups import JoinGroupResponse
from tests.minikafka.groups.harness import Harness, subscription

Member = JoinGroupResponse.Member
META = subscription("t")


def test_a_new_consumer_gets_an_id_and_has_to_come_again():
    """KIP-394."""
    harness = Harness()
    ticket = harness.join("app")
    assert ticket.error is ErrorCode.MEMBER_ID_REQUIRED
    assert ticket.answer.member_id.startswith("app-")
    assert harness.group().state is State.EMPTY


def test_before_version_4_a_new_consumer_joins_with_its_first_request():
    harness = Harness()
    ticket = harness.join("app", version=3)
    assert ticket.answer is None
    harness.run(3000)
    assert ticket.answer.generation_id == 1
    assert ticket.answer.member_id.startswith("app-")


def test_the_first_generation_waits_for_the_initial_delay():
    harness = Harness()
    member, ticket = harness.joined()
    harness.run(2999)
    assert ticket.answer is None
    harness.run(1)
    assert ticket.answer == JoinGroupResponse(
        generation_id=1,
        protocol_type="consumer",
        protocol_name="range",
        leader=member,
        member_id=member,
        members=[Member(member_id=member, metadata=META)],
    )


def test_the_initial_delay_is_extended_while_members_come():
    """KIP-134."""
    harness = Harness()
    _, first = harness.joined()
    harness.run(2000)
    _, second = harness.joined()
    harness.run(1000)
    assert first.answer is None
    harness.run(3000)
    assert (first.answer.generation_id, second.answer.generation_id) == (1, 1)


def test_the_initial_delay_ends_with_the_rebalance_timeout():
    harness = Harness()
    _, first = harness.joined(rebalance_ms=7000)
    while first.answer is None:
        harness.run(500)
        harness.join(version=3, rebalance_ms=7000)
    assert first.answered_ms == 1000 + 7000


def test_only_the_leader_is_told_the_members():
    harness = Harness()
    (leader, first), (follower, second) = harness.joined("a"), harness.joined("b")
    harness.run(6000)
    assert [each.member_id for each in first.answer.members] == [leader, follower]
    assert (second.answer.members, second.answer.leader, second.answer.member_id) == ([], leader, follower)


def test_the_protocol_that_all_know_and_most_prefer_is_used():
    harness = Harness()
    range_, robin, mine = ("range", b""), ("roundrobin", b""), ("mine", b"")
    harness.joined(protocols=(mine, range_, robin))
    harness.joined(protocols=(robin, range_))
    _, last = harness.joined(protocols=(robin, range_))
    harness.run(6000)
    assert last.answer.protocol_name == "roundrobin"


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"group_id": ""}, ErrorCode.INVALID_GROUP_ID),
        ({"session_ms": 5999}, ErrorCode.INVALID_SESSION_TIMEOUT),
        ({"session_ms": 1_800_001}, ErrorCode.INVALID_SESSION_TIMEOUT),
        ({"member_id": "nobody"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"protocols": ()}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
        ({"protocol_type": ""}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
    ],
)
def test_invalid_joins_are_refused(change, error):
    ticket = Harness().join(**change)
    assert ticket.answer == JoinGroupResponse(error_code=error, member_id=change.get("member_id", ""))


@pytest.mark.parametrize(
    "change", [{"protocol_type": "connect"}, {"protocols": (("unheard", b""),)}, {"member_id": "", "protocols": ()}]
)
def test_a_member_must_share_type_and_protocol_with_the_group(change):
    harness = Harness()
    harness.stable(1)
    assert harness.join(**change).error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL


def test_a_pending_member_can_join_although_all_others_have_left():
    harness = Harness()
    members, _ = harness.stable(1)
    awaited = harness.join().answer.member_id
    harness.leave((members[0], None))
    assert harness.group().state is State.PREPARING_REBALANCE
    assert harness.join(member_id=awaited).error is ErrorCode.NONE


def test_an_unknown_member_of_a_known_group_has_to_begin_anew():
    harness = Harness()
    harness.stable(1)
    assert harness.join(member_id="nobody").error is ErrorCode.UNKNOWN_MEMBER_ID


def test_a_full_group_takes_nobody():
    harness = Harness(GroupSettings(group_size_max=2))
    members, generation = harness.stable(2)
    assert harness.join().answer == JoinGroupResponse(error_code=ErrorCode.GROUP_MAX_SIZE_REACHED, member_id="")
    assert harness.heartbeat(members[0], generation) is ErrorCode.NONE


def test_waiting_members_count_towards_the_group_size_limit():
    harness = Harness(GroupSettings(group_size_max=2))
    harness.joined(), harness.joined()
    third = harness.join()
    assert third.error is ErrorCode.GROUP_MAX_SIZE_REACHED


def test_a_member_that_never_comes_back_with_its_id_is_not_waited_for_longer_than_its_session():
    harness = Harness()
    members, generation = harness.stable(1)
    harness.join("ghost", session_ms=10_000)
    _, join = harness.joined("late")
    leader_join = harness.join(member_id=members[0])
    harness.run(9_000)
    assert join.answer is None
    harness.run(1_000)
    assert join.answer.generation_id == leader_join.answer.generation_id == generation + 1


def test_a_new_member_brings_a_rebalance():
    harness = Harness()
    (leader, *_), generation = harness.stable(2)
    harness.joined("third")
    assert harness.group().state is State.PREPARING_REBALANCE
    assert harness.heartbeat(leader, generation) is ErrorCode.REBALANCE_IN_PROGRESS


def test_members_that_do_not_rejoin_in_time_are_out():
    harness = Harness()
    (leader, lost), generation = harness.stable(2, rebalance_ms=8_000)
    _, third = harness.joined("third", rebalance_ms=8_000)
    again = harness.join(member_id=leader, rebalance_ms=8_000)
    harness.run(8_000)
    assert [ticket.answer.generation_id for ticket in (third, again)] == [generation + 1] * 2
    assert harness.heartbeat(lost, generation) is ErrorCode.UNKNOWN_MEMBER_ID


def test_a_leader_that_does_not_rejoin_is_followed_by_one_that_has():
    harness = Harness()
    (_, follower), _ = harness.stable(2, rebalance_ms=8_000)
    harness.joined("third", rebalance_ms=8_000)
    again = harness.join(member_id=follower, rebalance_ms=8_000)
    harness.run(8_000)
    assert again.answer.leader == follower


def test_a_follower_that_joins_again_unchanged_is_told_the_generation():
    harness = Harness()
    (leader, follower), generation = harness.stable(2)
    ticket = harness.join(member_id=follower)
    assert (ticket.answer.generation_id, ticket.answer.leader, ticket.answer.members) == (generation, leader, [])
    assert harness.group().state is State.STABLE


def test_a_leader_that_joins_again_brings_a_rebalance():
    harness = Harness()
    (leader, _), _ = harness.stable(2)
    assert harness.join(member_id=leader).answer is None
    assert harness.group().state is State.PREPARING_REBALANCE


def test_a_follower_that_joins_with_other_metadata_brings_a_rebalance():
    harness = Harness()
    (_, follower), _ = harness.stable(2)
    harness.join(member_id=follower, protocols=(("range", subscription("other")),))
    assert harness.group().state is State.PREPARING_REBALANCE


def test_before_the_assignments_are_there_a_member_that_joins_again_unchanged_is_told_the_same():
    harness = Harness()
    leader, first = harness.joined()
    harness.joined()
    harness.run(6000)
    assert harness.join(member_id=leader).answer == first.answer
    assert harness.group().state is State.COMPLETING_REBALANCE


def test_before_the_assignments_are_there_other_metadata_bring_a_rebalance_and_end_the_waiting():
    harness = Harness()
    (leader, first), (follower, _) = harness.joined("a"), harness.joined("b")
    harness.run(6000)
    waiting = harness.sync(follower, first.answer.generation_id)
    harness.join(member_id=leader, protocols=(("range", subscription("other")),))
    assert waiting.error is ErrorCode.REBALANCE_IN_PROGRESS
    assert harness.group().state is State.PREPARING_REBALANCE


def test_a_member_that_joins_twice_gets_a_response_to_each_request():
    harness = Harness()
    member, first = harness.joined()
    second = harness.join(member_id=member)
    assert first.error is ErrorCode.REBALANCE_IN_PROGRESS
    harness.run(6000)
    assert second.answer.generation_id == 1


def test_a_client_that_waits_for_its_first_answer_is_given_up_after_five_minutes():
    harness = Harness()
    _, ticket = harness.joined(rebalance_ms=1_000_000)
    for _ in range(200):
        harness.run(2000)
        harness.join(version=3, rebalance_ms=1_000_000)  # so that the initial delay goes on
        if ticket.answer is not None:
            break
    assert (ticket.error, ticket.answered_ms) == (ErrorCode.UNKNOWN_MEMBER_ID, 1000 + 300_000)


def test_an_empty_group_does_not_know_its_old_members():
    harness = Harness()
    (member,), _ = harness.stable(1)
    harness.leave((member, None))
    assert harness.join(member_id=member).error is ErrorCode.UNKNOWN_MEMBER_ID
