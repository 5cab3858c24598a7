"""Offsets: who may commit them, when they become visible, and when they are deleted."""

import pytest

from minikafka.groups.group import State
from minikafka.groups.settings import GroupSettings
from minikafka.records.coordinator import OffsetCommitValue, decode_versioned
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.offsets import OffsetDeleteResponse, OffsetFetchResponse
from tests.minikafka.groups.harness import WALL_MS, Harness

NONE = ErrorCode.NONE
PARTITION = ("t", 0)
WEEK_MS = 7 * 24 * 3_600_000
Deleted = OffsetDeleteResponse.Topic.Partition


def only_error(harness: Harness, ticket) -> ErrorCode:
    (error,) = harness.committed_errors(ticket).values()
    return error


# -- committing ---------------------------------------------------------------------------------------------------------


def test_offsets_are_committed_and_fetched():
    harness = Harness()
    ticket = harness.commit({("t", 1): 5, ("t", 0): 7, ("u", 0): 1}, metadata="here")
    assert harness.committed_errors(ticket) == {("t", 1): NONE, ("t", 0): NONE, ("u", 0): NONE}
    answer = harness.fetch([("t", 0), ("t", 2), ("x", 0)]).answer
    Topic = OffsetFetchResponse.Group.Topic
    assert answer == OffsetFetchResponse.Group(
        group_id="g",
        topics=[
            Topic(
                name="t",
                partitions=[
                    Topic.Partition(partition_index=0, committed_offset=7, metadata="here"),
                    Topic.Partition(partition_index=2, committed_offset=-1, metadata=""),
                ],
            ),
            Topic(name="x", partitions=[Topic.Partition(partition_index=0, committed_offset=-1, metadata="")]),
        ],
    )


def test_without_topics_all_of_the_group_are_fetched():
    harness = Harness()
    harness.commit({("t", 1): 5, ("t", 0): 7})
    assert harness.offsets() == {("t", 1): 5, ("t", 0): 7}
    assert harness.offsets("other") == {}


def test_an_offset_is_seen_and_answered_when_it_is_committed():
    harness = Harness(auto_commit=False)
    ticket = harness.commit({PARTITION: 5})
    assert (ticket.answer, harness.offsets()) == (None, {})
    harness.commit_log()
    assert (only_error(harness, ticket), harness.offsets()) == (NONE, {PARTITION: 5})


def test_a_stable_fetch_waits_for_what_was_committed_before():
    harness = Harness(auto_commit=False)
    harness.commit({PARTITION: 5})
    ticket = harness.fetch([PARTITION], require_stable=True)
    assert ticket.answer is None
    harness.commit_log()
    assert ticket.answer.topics[0].partitions[0].committed_offset == 5
    assert harness.fetch([PARTITION], require_stable=True).answer is not None


def test_the_record_says_when_and_what():
    harness = Harness()
    harness.commit({PARTITION: 5}, metadata=None)
    value = harness.coordinator.offsets.by_group["g"][PARTITION]
    assert (value[:2], decode_versioned(OffsetCommitValue, value)) == (
        b"\0\4",
        OffsetCommitValue(offset=5, leader_epoch=-1, metadata="", commit_timestamp=WALL_MS + 1000),
    )


@pytest.mark.parametrize(
    ("commit", "error"),
    [
        ({}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"generation": 1, "member_id": "nobody"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"generation": 0, "member_id": "leader"}, ErrorCode.ILLEGAL_GENERATION),
        ({"generation": 2, "member_id": "leader"}, ErrorCode.ILLEGAL_GENERATION),
        ({"generation": -1, "member_id": "leader"}, ErrorCode.ILLEGAL_GENERATION),
        ({"generation": 1, "member_id": "leader", "instance": "x"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"generation": 1, "member_id": "leader"}, NONE),
    ],
)
def test_who_may_commit_to_a_group_with_members(commit, error):
    harness = Harness()
    (leader, _), _ = harness.stable(2)
    if commit.get("member_id") == "leader":
        commit = {**commit, "member_id": leader}
    assert only_error(harness, harness.commit({PARTITION: 5}, **commit)) is error
    assert harness.offsets() == ({PARTITION: 5} if error is NONE else {})


def test_a_fenced_static_member_may_not_commit():
    harness = Harness()
    old = harness.join(instance="one")
    harness.run(6000)
    harness.sync(old.answer.member_id, 1, {})
    harness.join(instance="one")
    assert only_error(harness, harness.commit({PARTITION: 5}, old.answer.member_id, 1, instance="one")) is (
        ErrorCode.FENCED_INSTANCE_ID
    )


def test_members_may_commit_while_the_next_generation_prepares_but_not_while_it_shares():
    harness = Harness()
    (leader, follower), generation = harness.stable(2)
    joining = harness.join(member_id=leader)
    assert only_error(harness, harness.commit({PARTITION: 5}, follower, generation)) is NONE
    harness.join(member_id=follower)
    assert only_error(harness, harness.commit({PARTITION: 6}, follower, generation)) is ErrorCode.ILLEGAL_GENERATION
    new = joining.answer.generation_id
    assert only_error(harness, harness.commit({PARTITION: 6}, follower, new)) is ErrorCode.REBALANCE_IN_PROGRESS


def test_a_commit_is_a_sign_of_life():
    harness = Harness()
    (leader, follower), generation = harness.stable(2)
    for _ in range(3):
        harness.run(9_000)
        harness.commit({PARTITION: 5}, leader, generation)
        harness.commit({PARTITION: 5}, follower, generation)
    assert harness.group().state is State.STABLE


@pytest.mark.parametrize(
    ("version", "generation", "error"),
    [(8, -1, NONE), (8, 3, ErrorCode.ILLEGAL_GENERATION), (9, 3, ErrorCode.GROUP_ID_NOT_FOUND)],
)
def test_commits_to_a_group_that_is_not_there(version, generation, error):
    harness = Harness()
    assert (
        only_error(harness, harness.commit({PARTITION: 5}, "m" if generation >= 0 else "", generation, version=version))
        is error
    )


def test_a_group_of_offsets_alone_is_listed_as_empty():
    harness = Harness()
    harness.commit({PARTITION: 5})
    (listed,) = harness.coordinator.list_groups([], [])
    assert (listed.group_id, listed.protocol_type, listed.group_state, listed.group_type) == (
        "g",
        "",
        "Empty",
        "classic",
    )


def test_unknown_partitions_and_long_texts_are_refused_and_the_others_kept():
    harness = Harness()
    ticket = harness.commit({("t", 0): 5, ("missing", 0): 1, ("t", 77): 1})
    assert harness.committed_errors(ticket) == {
        ("missing", 0): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ("t", 77): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ("t", 0): NONE,
    }
    assert (
        only_error(harness, harness.commit({PARTITION: 6}, metadata="x" * 4097)) is ErrorCode.OFFSET_METADATA_TOO_LARGE
    )
    assert (
        only_error(harness, harness.commit({PARTITION: 6}, metadata="😀" * 2049)) is ErrorCode.OFFSET_METADATA_TOO_LARGE
    )
    assert harness.offsets() == {("t", 0): 5}
    assert only_error(harness, harness.commit({PARTITION: 6}, metadata="ä" * 4096)) is NONE


@pytest.mark.parametrize(
    ("refusal", "error"),
    [
        (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
def test_what_the_log_refuses_is_not_kept(refusal, error):
    harness = Harness()
    harness.refuse_with = refusal
    assert only_error(harness, harness.commit({PARTITION: 5})) is error
    assert harness.offsets() == {}


def test_a_commit_that_takes_too_long_is_answered_and_kept_if_it_is_committed_after_all():
    harness = Harness(auto_commit=False)
    ticket = harness.commit({PARTITION: 5})
    harness.run(5_000)
    assert only_error(harness, ticket) is ErrorCode.COORDINATOR_NOT_AVAILABLE
    harness.commit_log()
    assert harness.offsets() == {PARTITION: 5}


def test_the_last_of_two_commits_holds():
    harness = Harness(auto_commit=False)
    harness.commit({PARTITION: 5})
    harness.commit({PARTITION: 6})
    harness.commit_log(1)
    assert harness.offsets() == {PARTITION: 5}
    harness.commit_log()
    assert harness.offsets() == {PARTITION: 6}


# -- failing over ---------------------------------------------------------------------------------------------------------


def test_the_next_coordinator_knows_what_was_committed_and_nothing_else():
    harness = Harness(auto_commit=False)
    harness.commit({PARTITION: 5})
    harness.commit_log()
    lost = harness.commit({("t", 1): 1})
    harness.fail_over()
    assert only_error(harness, lost) is ErrorCode.NOT_COORDINATOR
    assert harness.offsets() == {PARTITION: 5}


def test_while_the_log_is_read_nobody_is_answered():
    harness = Harness()
    coordinator = type(harness.coordinator)(0, harness.settings, harness.random)
    harness.coordinator = coordinator
    assert only_error(harness, harness.commit({PARTITION: 5})) is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert harness.fetch().error is harness.join().error is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert harness.heartbeat("anyone", 7) is NONE


# -- forgetting -----------------------------------------------------------------------------------------------------------


def test_offsets_of_a_group_without_members_can_be_deleted():
    harness = Harness()
    harness.commit({("t", 0): 5, ("t", 1): 6})
    answer = harness.delete_offsets(("t", 0), ("t", 3), ("t", 99)).answer
    assert answer.topics[0].partitions == [
        Deleted(partition_index=99, error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        Deleted(partition_index=0),
        Deleted(partition_index=3),
    ]
    assert harness.offsets() == {("t", 1): 6}
    harness.fail_over()
    assert harness.offsets() == {("t", 1): 6}


def test_offsets_of_topics_that_are_read_cannot_be_deleted():
    harness = Harness()
    (leader, _), generation = harness.stable(2)
    harness.commit({("t", 0): 5, ("other", 0): 6}, leader, generation)
    answer = harness.delete_offsets(("t", 0), ("other", 0)).answer
    assert [topic.partitions[0].error_code for topic in answer.topics] == [ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, NONE]
    assert harness.offsets() == {("t", 0): 5}


def test_a_group_whose_members_are_no_consumers_keeps_its_offsets():
    harness = Harness()
    harness.join(version=3, protocol_type="connect", protocols=(("x", b""),))
    harness.run(3000)
    assert harness.delete_offsets(PARTITION).error is ErrorCode.NON_EMPTY_GROUP
    assert harness.delete_offsets(PARTITION, group_id="unknown").error is ErrorCode.GROUP_ID_NOT_FOUND


def test_a_group_without_members_can_be_deleted_with_its_offsets():
    harness = Harness(auto_commit=False)
    harness.commit({PARTITION: 5})
    harness.commit_log()
    ticket = harness.delete_group()
    assert (ticket.answer, harness.offsets()) == (None, {PARTITION: 5})
    harness.commit_log()
    assert (ticket.error, harness.offsets(), harness.coordinator.list_groups([], [])) == (NONE, {}, [])
    harness.fail_over()
    assert (harness.offsets(), harness.coordinator.list_groups([], [])) == ({}, [])


def test_a_member_id_that_was_only_given_out_is_deleted_with_its_group():
    harness = Harness()
    first = harness.join()
    assert first.error is ErrorCode.MEMBER_ID_REQUIRED
    assert harness.delete_group().error is NONE
    assert harness.join(member_id=first.answer.member_id).error is ErrorCode.UNKNOWN_MEMBER_ID


def test_invalid_deletions_are_refused():
    harness = Harness()
    harness.stable(1)
    assert harness.delete_group().error is ErrorCode.NON_EMPTY_GROUP
    assert harness.delete_group("unknown").error is ErrorCode.GROUP_ID_NOT_FOUND


def test_a_group_lives_on_when_somebody_joins_before_its_deletion_is_committed():
    harness = Harness(auto_commit=False)
    harness.commit({PARTITION: 5})
    harness.commit_log()
    harness.delete_group()
    _, joining = harness.joined()
    harness.commit_log()
    harness.run(3000)
    assert (joining.error, harness.offsets()) == (NONE, {})


def test_offsets_of_a_deleted_topic_are_forgotten():
    harness = Harness()
    harness.commit({("t", 0): 5, ("u", 0): 6})
    harness.commit({("t", 1): 5}, group_id="h")
    harness.coordinator.topic_deleted("t")
    harness.run(100)
    assert (harness.offsets(), harness.offsets("h")) == ({("u", 0): 6}, {})


def test_an_offset_committed_after_the_topic_was_made_again_stays():
    """The last of many groups commits in the new topic long before its old offset is looked at."""
    harness = Harness()
    groups = [f"g{number}" for number in range(600)]
    for group_id in groups:
        harness.commit({PARTITION: 5}, group_id=group_id)
    harness.coordinator.topic_deleted("t")
    harness.commit({PARTITION: 7}, group_id=groups[-1])
    harness.run(10_000)
    assert [harness.offsets(group_id) for group_id in groups] == [{}] * 599 + [{PARTITION: 7}]
    assert harness.coordinator.offsets.deletions == []
    harness.fail_over()
    assert harness.offsets(groups[-1]) == {PARTITION: 7}


def test_an_offset_that_was_on_its_way_when_the_topic_was_deleted_goes_with_it():
    harness = Harness(auto_commit=False)
    harness.commit({PARTITION: 5})
    harness.coordinator.topic_deleted("t")
    harness.run(100)
    harness.commit({PARTITION: 7}, group_id="later")
    harness.commit_log()
    harness.run(100)
    harness.commit_log()
    assert (harness.offsets(), harness.offsets("later")) == ({}, {PARTITION: 7})


def test_offsets_expire_a_week_after_the_last_member_has_left():
    """KIP-211: the week does not start at the commit."""
    harness = Harness()
    (member,), generation = harness.stable(1)
    harness.commit({PARTITION: 5}, member, generation)
    for _ in range(20):
        harness.run(8_000)
        harness.heartbeat(member, generation)
    harness.leave((member, None))
    harness.run(WEEK_MS - 1_000)
    assert harness.offsets() == {PARTITION: 5}
    harness.run(600_000)
    assert (harness.offsets(), harness.coordinator.groups) == ({}, {})
    harness.fail_over()
    assert harness.coordinator.groups == {}


def test_offsets_of_a_consumer_that_is_no_member_expire_a_week_after_its_last_commit():
    harness = Harness()
    harness.commit({PARTITION: 5})
    harness.run(WEEK_MS // 2)
    harness.commit({("t", 1): 6})
    harness.run(WEEK_MS // 2 + 600_000)
    assert harness.offsets() == {("t", 1): 6}
    harness.run(WEEK_MS // 2 + 600_000)
    assert harness.coordinator.groups == {}


def test_only_offsets_of_unsubscribed_topics_expire_in_an_active_group():
    harness = Harness(GroupSettings(offsets_retention_ms=60_000, retention_check_ms=10_000))
    (member,), generation = harness.stable(1)
    harness.commit({PARTITION: 5, ("left", 0): 6}, member, generation)
    for _ in range(10):
        harness.run(9_000)
        harness.heartbeat(member, generation)
    assert harness.offsets() == {PARTITION: 5}


def test_a_commit_may_bring_its_own_retention():
    harness = Harness()
    harness.commit({PARTITION: 5}, version=4, retention_ms=700_000)
    value = harness.coordinator.offsets.by_group["g"][PARTITION]
    assert (value[:2], decode_versioned(OffsetCommitValue, value).expire_timestamp) == (b"\0\1", WALL_MS + 701_000)
    harness.run(650_000)
    assert harness.offsets() == {PARTITION: 5}
    harness.run(600_000)
    assert harness.offsets() == {}


def test_an_empty_group_without_offsets_is_forgotten_at_the_next_look():
    harness = Harness()
    harness.join("ghost")
    harness.run(600_100)
    assert harness.coordinator.groups == {}


@pytest.mark.heavy
def test_many_offsets_expire_a_slice_at_a_time():
    harness = Harness()
    for number in range(30):
        harness.commit({("t", partition): 1 for partition in range(10)}, group_id=f"g{number}")
    harness.run(WEEK_MS + 600_000)
    assert (harness.coordinator.groups, harness.coordinator.offsets.by_group) == ({}, {})


def test_a_new_topic_inherits_no_offsets_if_the_coordinator_has_missed_the_deletion():
    harness = Harness()
    harness.commit({("older", 0): 3})  # its record has no topic id, like those of earlier releases
    harness.image.topic_ids |= {"older": b"o" * 16, "t": b"1" * 16, "u": b"u" * 16}
    harness.commit({PARTITION: 50, ("u", 0): 7})
    harness.image.topic_ids["t"] = b"2" * 16
    assert harness.offsets() == {("older", 0): 3, ("u", 0): 7}
    assert harness.fetch([PARTITION]).answer.topics[0].partitions[0].committed_offset == -1
    harness.commit({PARTITION: 1})
    assert harness.offsets()[PARTITION] == 1
