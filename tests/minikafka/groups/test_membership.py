"""Assignments, heartbeats, session timeouts and leaving."""

import pytest

from minikafka.groups.group import State
from minikafka.groups.settings import GroupSettings
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.groups import LeaveGroupResponse, SyncGroupResponse
from tests.minikafka.groups.harness import REBALANCE_MS, SESSION_MS, Harness, subscription

Left = LeaveGroupResponse.Member


def completing(harness: Harness) -> tuple[str, str, int]:
    """Build a group of two that waits for its assignments.  Return the leader, the follower and the generation."""
    (leader, first), (follower, _) = harness.joined("a"), harness.joined("b")
    harness.run(6000)
    return leader, follower, first.answer.generation_id


def test_followers_wait_for_the_leaders_assignments():
    harness = Harness()
    leader, follower, generation = completing(harness)
    waiting = harness.sync(follower, generation)
    assert waiting.answer is None
    leaders = harness.sync(leader, generation, {leader: b"L", follower: b"F"})
    assert [ticket.answer for ticket in (leaders, waiting)] == [
        SyncGroupResponse(protocol_type="consumer", protocol_name="range", assignment=share) for share in (b"L", b"F")
    ]
    assert harness.group().state is State.STABLE


def test_assignments_are_given_out_when_they_are_committed():
    harness = Harness(auto_commit=False)
    leader, follower, generation = completing(harness)
    waiting, leaders = harness.sync(follower, generation), harness.sync(leader, generation, {leader: b"L"})
    assert (waiting.answer, leaders.answer, harness.group().state) == (None, None, State.COMPLETING_REBALANCE)
    harness.commit_log()
    assert (leaders.answer.assignment, waiting.answer.assignment) == (b"L", b"")


def test_what_a_leader_says_again_while_its_assignments_are_on_their_way_changes_nothing():
    harness = Harness(auto_commit=False)
    leader, _, generation = completing(harness)
    first = harness.sync(leader, generation, {leader: b"one"})
    again = harness.sync(leader, generation, {leader: b"two"})
    harness.commit_log()
    assert (first.error, again.answer.assignment) == (ErrorCode.REBALANCE_IN_PROGRESS, b"one")
    harness.fail_over()
    assert harness.sync(leader, generation).answer.assignment == b"one"


def test_a_late_sync_gets_its_assignment_at_once():
    harness = Harness()
    leader, follower, generation = completing(harness)
    harness.sync(leader, generation, {follower: b"F"})
    assert harness.sync(follower, generation).answer.assignment == b"F"


@pytest.mark.parametrize(
    ("refusal", "error"),
    [
        (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
def test_assignments_that_cannot_be_stored_are_not_given_out_and_the_group_rebalances(refusal, error):
    harness = Harness()
    leader, follower, generation = completing(harness)
    waiting = harness.sync(follower, generation)
    harness.refuse_with = refusal
    assert harness.sync(leader, generation, {leader: b"L"}).error is waiting.error is error
    assert harness.group().state is State.PREPARING_REBALANCE


def test_assignments_that_are_not_committed_in_time_are_not_given_out():
    harness = Harness(auto_commit=False)
    leader, _, generation = completing(harness)
    ticket = harness.sync(leader, generation, {leader: b"L"})
    harness.run(5000)
    assert (ticket.error, harness.group().state) == (ErrorCode.COORDINATOR_NOT_AVAILABLE, State.PREPARING_REBALANCE)
    harness.commit_log()
    assert harness.group().state is State.PREPARING_REBALANCE


def test_assignments_that_are_committed_during_the_next_rebalance_do_not_end_it():
    harness = Harness(auto_commit=False)
    leader, follower, generation = completing(harness)
    harness.sync(leader, generation, {leader: b"old"})
    harness.leave((follower, None))
    harness.commit_log()
    assert harness.heartbeat(leader, generation) is ErrorCode.REBALANCE_IN_PROGRESS


def test_assignments_of_an_earlier_generation_are_not_given_out():
    harness = Harness(auto_commit=False)
    leader, follower, generation = completing(harness)
    harness.sync(leader, generation, {leader: b"old"})
    harness.leave((follower, None))
    harness.join(member_id=leader)
    waiting = harness.sync(leader, generation + 1, {leader: b"new"})
    harness.commit_log()
    assert waiting.answer.assignment == b"new"


def test_an_interrupted_generation_leaves_its_members_without_assignments():
    harness = Harness()
    (member,), _ = harness.stable(1)
    assert harness.join(member_id=member).error is ErrorCode.NONE
    harness.joined("newcomer")
    assert harness.group().members[member].assignment == b""


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"group_id": ""}, ErrorCode.INVALID_GROUP_ID),
        ({"group_id": "unknown"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"member_id": "nobody"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"generation": 0}, ErrorCode.ILLEGAL_GENERATION),
        ({"generation": 7}, ErrorCode.ILLEGAL_GENERATION),
        ({"instance": "nobody"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"protocol_type": "connect"}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
        ({"protocol_name": "roundrobin"}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
    ],
)
def test_a_sync_that_does_not_match_the_group_is_refused(change, error):
    harness = Harness()
    leader, _, generation = completing(harness)
    ticket = harness.sync(**{"member_id": leader, "generation": generation, **change})
    assert ticket.answer == SyncGroupResponse(error_code=error)


def test_a_sync_during_a_rebalance_gets_rebalance_in_progress():
    harness = Harness()
    (leader, _), generation = harness.stable(2)
    harness.joined("third")
    assert harness.sync(leader, generation).error is ErrorCode.REBALANCE_IN_PROGRESS


def test_a_member_that_never_syncs_is_removed_after_the_rebalance_timeout():
    harness = Harness()
    leader, follower, generation = completing(harness)
    harness.sync(leader, generation, {leader: b"L"})
    for _ in range(60):
        harness.run(999)
        assert harness.heartbeat(leader, generation) is harness.heartbeat(follower, generation) is ErrorCode.NONE
    harness.run(60)
    assert harness.heartbeat(follower, generation) is ErrorCode.UNKNOWN_MEMBER_ID
    assert harness.heartbeat(leader, generation) is ErrorCode.REBALANCE_IN_PROGRESS


# -- heartbeats ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({}, ErrorCode.NONE),
        ({"group_id": ""}, ErrorCode.INVALID_GROUP_ID),
        ({"group_id": "unknown"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"member_id": "nobody"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"generation": 0}, ErrorCode.ILLEGAL_GENERATION),
        ({"generation": 2}, ErrorCode.ILLEGAL_GENERATION),
        ({"instance": "nobody"}, ErrorCode.UNKNOWN_MEMBER_ID),
    ],
)
def test_a_heartbeat_must_name_a_known_group_and_member_and_the_current_generation(change, error):
    harness = Harness()
    (leader, _), generation = harness.stable(2)
    assert harness.heartbeat(**{"member_id": leader, "generation": generation, **change}) is error


def test_heartbeats_count_before_the_assignments_are_there():
    harness = Harness()
    leader, _, generation = completing(harness)
    assert harness.heartbeat(leader, generation) is ErrorCode.NONE


def test_a_silent_member_is_out_after_its_session_timeout_and_the_others_rebalance():
    harness = Harness()
    (leader, silent), generation = harness.stable(2)
    harness.run(9_999)
    assert harness.heartbeat(leader, generation) is ErrorCode.NONE
    harness.run(1)
    assert silent not in harness.group().members
    assert harness.heartbeat(leader, generation) is ErrorCode.REBALANCE_IN_PROGRESS


def test_an_expired_session_is_an_event(caplog):
    caplog.set_level("INFO")
    harness = Harness()
    (member,), _ = harness.stable(1)
    harness.run(10_000)
    (text,) = [each.getMessage() for each in caplog.records if getattr(each, "event", "") == "session expired"]
    assert member in text


def test_members_that_wait_for_an_answer_do_not_expire():
    harness = Harness()
    (leader, slow), generation = harness.stable(2)
    waiting = harness.join(member_id=leader)
    for _ in range(5):
        harness.run(9_000)
        harness.heartbeat(slow, generation)
    assert (waiting.answer, leader in harness.group().members) == (None, True)
    harness.join(member_id=slow)
    assert waiting.answer.generation_id == generation + 1


@pytest.mark.parametrize("outcome", [ErrorCode.NONE, ErrorCode.NOT_ENOUGH_REPLICAS])
def test_the_response_to_a_waiting_sync_restarts_the_session(outcome):
    harness = Harness()
    leader, follower, generation = completing(harness)
    harness.sync(follower, generation)
    harness.run(9_000)
    harness.refuse_with = outcome
    harness.sync(leader, generation, {})
    harness.run(9_999)
    assert follower in harness.group().members
    harness.run(1)
    assert follower not in harness.group().members


def test_when_all_fall_silent_the_group_is_empty():
    harness = Harness()
    _, generation = harness.stable(2)
    harness.run(100_000)
    assert (harness.group().state, harness.group().generation) == (State.EMPTY, generation + 1)


# -- leaving ------------------------------------------------------------------------------------------------------------


def test_a_leaving_member_brings_a_rebalance_at_once():
    harness = Harness()
    (leader, follower), generation = harness.stable(2)
    assert harness.leave((follower, None)).answer == LeaveGroupResponse(members=[Left(member_id=follower)])
    assert harness.heartbeat(leader, generation) is ErrorCode.REBALANCE_IN_PROGRESS


def test_the_last_to_leave_is_answered_when_the_empty_group_is_committed():
    harness = Harness()
    (member,), _ = harness.stable(1)
    harness.auto_commit = False
    ticket = harness.leave((member, None))
    assert (ticket.answer, harness.group().state) == (None, State.EMPTY)
    harness.commit_log()
    assert ticket.answer == LeaveGroupResponse(members=[Left(member_id=member)])


def test_the_last_to_leave_gets_only_an_error_if_the_empty_group_cannot_be_stored():
    harness = Harness()
    (member,), _ = harness.stable(1)
    harness.auto_commit = False
    ticket = harness.leave((member, None))
    harness.run(harness.settings.commit_timeout_ms)
    assert ticket.answer == LeaveGroupResponse(error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE)


def test_a_member_that_leaves_gets_a_response_to_its_waiting_join():
    harness = Harness()
    member, waiting = harness.joined()
    harness.leave((member, None))
    assert waiting.error is ErrorCode.UNKNOWN_MEMBER_ID


def test_a_member_that_leaves_gets_a_response_to_its_waiting_sync():
    harness = Harness()
    _, follower, generation = completing(harness)
    waiting = harness.sync(follower, generation)
    harness.leave((follower, None))
    assert waiting.error is ErrorCode.UNKNOWN_MEMBER_ID


def test_a_pending_member_can_leave():
    harness = Harness()
    (leader,), _ = harness.stable(1)
    ghost = harness.join("ghost").answer.member_id
    waiting = harness.join(member_id=leader)
    assert waiting.answer is None
    harness.leave((ghost, None))
    assert waiting.error is ErrorCode.NONE


@pytest.mark.parametrize("member", [("nobody", None), ("", None), ("", "nobody"), ("nobody", "nobody")])
def test_an_unknown_member_cannot_leave(member):
    harness = Harness()
    harness.stable(1)
    answer = Left(member_id=member[0], group_instance_id=member[1], error_code=ErrorCode.UNKNOWN_MEMBER_ID)
    assert harness.leave(member).answer == LeaveGroupResponse(members=[answer])
    assert harness.group().state is State.STABLE


def test_leaving_an_unknown_group_is_refused():
    answer = Left(member_id="m", error_code=ErrorCode.UNKNOWN_MEMBER_ID)
    assert Harness().leave(("m", None)).answer == LeaveGroupResponse(members=[answer])
    assert Harness().leave(("m", None), group_id="").error is ErrorCode.INVALID_GROUP_ID


# -- static members -----------------------------------------------------------------------------------------------------


def static(harness: Harness, *instances: str, rebalance_ms: int = REBALANCE_MS) -> tuple[list[str], int]:
    """Build a stable group of static members.  Return their ids, the leader first, and the generation."""
    joins = [harness.join(instance, instance=instance, rebalance_ms=rebalance_ms) for instance in instances]
    harness.run(6000)
    members = [join.answer.member_id for join in joins]
    generation = joins[0].answer.generation_id
    harness.sync(
        members[0],
        generation,
        {member: b"of " + name.encode() for member, name in zip(members, instances, strict=True)},
    )
    for member in members[1:]:
        harness.sync(member, generation)
    return members, generation


def test_a_static_member_needs_no_second_round_and_its_id_shows_its_name():
    harness = Harness()
    ticket = harness.join("app", instance="one")
    harness.run(3000)
    assert ticket.answer.member_id.startswith("one-")


def test_a_static_member_comes_back_without_a_rebalance():
    """KIP-345."""
    harness = Harness()
    (leader, old), generation = static(harness, "one", "two")
    back = harness.join("two", instance="two")
    assert (back.answer.generation_id, back.answer.leader, back.answer.skip_assignment) == (generation, leader, False)
    assert harness.group().state is State.STABLE
    new = back.answer.member_id
    assert harness.sync(new, generation, instance="two").answer.assignment == b"of two"
    assert harness.heartbeat(old, generation, instance="two") is ErrorCode.FENCED_INSTANCE_ID
    assert harness.heartbeat(leader, generation) is ErrorCode.NONE


def test_a_returning_static_member_is_answered_when_its_new_id_is_committed():
    harness = Harness()
    static(harness, "one", "two")
    harness.auto_commit = False
    back = harness.join("two", instance="two")
    assert back.answer is None
    harness.commit_log()
    assert back.error is ErrorCode.NONE


def test_a_static_member_keeps_its_old_id_if_the_new_one_cannot_be_stored():
    harness = Harness()
    (_, old), generation = static(harness, "one", "two")
    harness.refuse_with = ErrorCode.NOT_ENOUGH_REPLICAS
    assert harness.join("two", instance="two").error is ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert harness.heartbeat(old, generation, instance="two") is ErrorCode.NONE


def test_a_static_leader_that_comes_back_is_told_to_skip_the_assignment():
    """KIP-814.  Before version 9 the member is told that its old id leads, which has the same effect."""
    harness = Harness()
    _, generation = static(harness, "one", "two")
    newest = harness.join("one", instance="one", version=9)
    assert (newest.answer.skip_assignment, len(newest.answer.members)) == (True, 2)
    assert newest.answer.leader == newest.answer.member_id
    older = harness.join("one", instance="one", version=8)
    assert (older.answer.leader, older.answer.members) == (newest.answer.member_id, [])
    assert older.answer.generation_id == generation


def test_members_with_the_same_instance_id_fence_each_other():
    harness = Harness()
    first = harness.join("a", instance="one")
    second = harness.join("b", instance="one")
    assert first.error is ErrorCode.FENCED_INSTANCE_ID
    harness.run(6000)
    assert second.error is ErrorCode.NONE
    assert list(harness.group().members) == [second.answer.member_id]


def test_a_static_member_that_comes_back_fences_the_waiting_sync_of_its_old_id():
    harness = Harness()
    harness.join("one", instance="one")
    old = harness.join("two", instance="two")
    harness.run(6000)
    waiting = harness.sync(old.answer.member_id, old.answer.generation_id)
    harness.join("two", instance="two")
    assert waiting.error is ErrorCode.FENCED_INSTANCE_ID


def test_a_static_member_back_with_other_protocols_that_change_the_vote_brings_a_rebalance():
    harness = Harness()
    range_, robin = ("range", subscription("t")), ("roundrobin", subscription("t"))
    first = harness.join("one", instance="one", protocols=(range_, robin))
    harness.run(6000)
    harness.sync(first.answer.member_id, 1, {})
    back = harness.join("one", instance="one", protocols=(robin,))
    assert (back.answer.generation_id, back.answer.protocol_name) == (2, "roundrobin")


def test_before_the_assignments_are_there_a_static_member_that_comes_back_brings_a_rebalance():
    harness = Harness()
    first, _ = harness.join("one", instance="one"), harness.join("two", instance="two")
    harness.run(6000)
    assert first.answer.generation_id == 1
    harness.join("two", instance="two")
    assert harness.group().state is State.PREPARING_REBALANCE


def test_a_missing_static_member_stays_until_its_session_ends():
    harness = Harness()
    (leader, missing), generation = static(harness, "one", "two", rebalance_ms=12_000)
    again = harness.join("one", leader, instance="one", rebalance_ms=12_000)
    harness.run(5_000)
    harness.heartbeat(missing, generation)  # so the rebalance times out before this member's session does
    harness.run(7_000)
    assert [each.member_id for each in again.answer.members] == [leader, missing]
    harness.share([leader], again)
    harness.run(SESSION_MS)
    assert missing not in harness.group().members


def test_a_rebalance_goes_on_if_only_static_members_are_left_and_none_has_joined():
    harness = Harness()
    (leaving, slow, missing), generation = static(harness, "one", "two", "three", rebalance_ms=6_000)
    harness.leave((leaving, "one"))
    harness.run(6_000)
    assert [harness.heartbeat(each, generation) for each in (slow, missing)] == [ErrorCode.REBALANCE_IN_PROGRESS] * 2
    late = harness.join("two", slow, instance="two", rebalance_ms=6_000)
    harness.run(6_000)
    assert (late.answer.generation_id, late.answer.leader) == (generation + 1, slow)
    assert missing in harness.group().members  # so it was the next timeout that ended the rebalance


def test_a_tool_removes_a_static_member_by_its_name():
    harness = Harness()
    (_, gone), _ = static(harness, "one", "two")
    answer = harness.leave(("", "two")).answer
    assert answer == LeaveGroupResponse(members=[Left(member_id="", group_instance_id="two")])
    assert gone not in harness.group().members


def test_a_fenced_member_cannot_leave_for_the_other():
    harness = Harness()
    (_, old), _ = static(harness, "one", "two")
    harness.join("two", instance="two")
    assert harness.leave((old, "two")).answer.members[0].error_code == ErrorCode.FENCED_INSTANCE_ID


# -- life of a coordinator ------------------------------------------------------------------------------------------------


def test_waiting_members_are_told_when_the_coordinator_moves():
    harness = Harness(auto_commit=False)
    leader, follower, generation = completing(harness)
    joining = harness.joined("c", group_id="h")[1]
    waiting = [harness.sync(follower, generation), harness.sync(leader, generation, {}), joining]
    harness.coordinator.resign(harness.now)
    assert [ticket.error for ticket in waiting] == [ErrorCode.NOT_COORDINATOR] * 3
    assert harness.join().error is harness.heartbeat(leader, generation) is ErrorCode.NOT_COORDINATOR


def test_the_next_coordinator_goes_on_with_the_generation():
    harness = Harness()
    (leader, follower), generation = harness.stable(2)
    harness.fail_over()
    assert [harness.heartbeat(member, generation) for member in (leader, follower)] == [ErrorCode.NONE] * 2
    assert harness.sync(follower, generation).answer.assignment == follower.encode()


def test_sessions_begin_anew_with_the_next_coordinator():
    harness = Harness()
    (leader, follower), generation = harness.stable(2)
    harness.run(9_000)
    harness.fail_over()
    harness.run(9_000)
    assert harness.heartbeat(leader, generation) is ErrorCode.NONE
    harness.run(1_000)
    assert follower not in harness.group().members


def test_a_generation_that_was_not_committed_is_not_known_to_the_next_coordinator():
    harness = Harness(auto_commit=False)
    leader, _, generation = completing(harness)
    harness.sync(leader, generation, {})
    harness.high_watermark = 1  # the empty group, written when it was new
    harness.fail_over()
    assert harness.heartbeat(leader, generation) is ErrorCode.UNKNOWN_MEMBER_ID


def test_a_group_that_is_too_large_for_the_next_coordinator_rebalances():
    harness = Harness()
    (leader, *_), generation = harness.stable(3)
    harness.settings = GroupSettings(group_size_max=2)
    harness.fail_over()
    assert harness.heartbeat(leader, generation) is ErrorCode.REBALANCE_IN_PROGRESS


def test_a_member_that_leaves_others_behind_is_answered_without_waiting_for_the_log():
    harness = Harness()
    leader, follower, generation = completing(harness)
    harness.auto_commit = False
    harness.sync(leader, generation, {leader: b"a", follower: b"b"})
    assert harness.leave((follower, None)).error is ErrorCode.NONE
