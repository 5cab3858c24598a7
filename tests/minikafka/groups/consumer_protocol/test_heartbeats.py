"""What the recorded conversations cannot show: the log, failovers, time, and large groups."""

from copy import deepcopy
from random import Random

import pytest

from minikafka.controller.features import FEATURES, GROUP_VERSION, UPGRADE
from minikafka.controller.image import ResourceType
from minikafka.groups.consumer_protocol import planning
from minikafka.groups.service import known_assignors
from minikafka.groups.settings import GroupSettings
from minikafka.records.batch import build_batch, read_records
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.cluster import UpdateFeaturesRequest
from minikafka.wire.messages.groups import ConsumerGroupHeartbeatRequest, FindCoordinatorRequest
from tests.minikafka.groups.consumer_protocol.members import Member, harness_with, set_topic, settle
from tests.minikafka.groups.harness import REBALANCE_MS, TOPIC, Harness
from tests.minikafka.simulated_nodes import in_world
from tests.waiting import eventually

SESSION_MS = GroupSettings().consumer_session_ms


def state_of(harness: Harness):
    group = harness.coordinator.groups.get("g")
    return group and deepcopy((group.entries, group.owners, group.static_members, group.subscribes_to(TOPIC)))


def last_values(harness: Harness) -> dict[bytes, bytes]:
    """Return what is left of the log after compaction."""
    values = {record.key: record for _, batch in harness.batches for record in read_records(batch, 0)}
    return {key: record for key, record in values.items() if record.value is not None}


def test_a_response_waits_for_the_commit_of_every_earlier_change():
    harness = harness_with(2, auto_commit=False)
    a = Member(harness, "a")
    first, repeated = a.beat(), a.beat()
    assert (first.answer, repeated.answer) == (None, None)
    harness.commit_log()
    assert (first.error, repeated.error, a.indexes) == (ErrorCode.NONE, ErrorCode.NONE, [0, 1])


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(12))
def test_memory_and_the_compacted_log_agree_whatever_the_log_refuses(seed, monkeypatch):
    random, harness = Random(seed), harness_with(5)
    monkeypatch.setattr(planning, "SLICE", random.choice((30, 10_000)))
    members = [Member(harness, name, instance_id=random.choice((None, "i", "j"))) for name in "abcd"]
    for _ in range(120):
        harness.refuse_with = random.choice([ErrorCode.NONE] * 3 + [ErrorCode.NOT_ENOUGH_REPLICAS])
        before, member, chance = state_of(harness), random.choice(members), random.random()
        if chance < 0.15:
            harness.run(random.choice((5, SESSION_MS // 2, SESSION_MS)))
        elif chance < 0.2:
            set_topic(harness, random.choice((TOPIC, "t2")), random.randint(1, 6))
        elif chance < 0.3:
            member.fields |= {"subscribed_topic_regex": random.choice(("", "t.", ".*"))}
        elif member.beat(**{"member_epoch": random.choice((-1, -2))} if chance < 0.4 else {}).error or chance < 0.4:
            member.epoch, member.owned = 0, frozenset()
        if harness.refuse_with:
            assert state_of(harness) == before
        if state_of(harness):
            held = [
                each for current in harness.group().current.values() for each in current.assigned | current.revoking
            ]
            assert sorted(held) == sorted(harness.group().owners)
    before = state_of(harness)
    harness.batches = [(harness.end_offset, build_batch(list(last_values(harness).values()), timestamp_ms=1))]
    harness.fail_over()
    assert state_of(harness) == before


def test_a_new_coordinator_goes_on_in_the_middle_of_a_hand_over():
    harness = harness_with(2)
    a, b = Member(harness, "a"), Member(harness, "b")
    a.beat(), b.beat(), a.beat()
    harness.fail_over()
    b.beat()
    assert (a.epoch, len(a.owned), b.epoch, b.indexes) == (1, 1, 2, [])
    settle(a, b)
    assert (a.epoch, b.epoch, sorted(a.indexes + b.indexes)) == (2, 2, [0, 1])


def test_a_new_coordinator_starts_both_timeouts():
    harness = harness_with(2, GroupSettings(consumer_session_ms=2 * REBALANCE_MS))
    a, b = Member(harness, "a"), Member(harness, "b")
    a.beat(), b.beat(), a.beat()
    harness.fail_over()
    harness.run(REBALANCE_MS)
    assert list(harness.group().members) == ["b"]
    harness.run(REBALANCE_MS)
    assert harness.group().state == "Empty"


def test_a_stored_session_that_is_shorter_than_the_interval_shortens_the_interval():
    harness = harness_with(1)
    harness.image.configs[ResourceType.GROUP, "g"] = {"consumer.session.timeout.ms": "3000"}
    assert Member(harness, "a").beat().answer.heartbeat_interval_ms == 1000


def test_an_expired_session_is_an_event(caplog):
    caplog.set_level("INFO")
    harness = harness_with(2)
    silent, leaving = Member(harness, "silent"), Member(harness, "leaving")
    settle(silent, leaving)
    leaving.beat(member_epoch=-1)
    harness.run(2 * SESSION_MS)
    events = [each.getMessage() for each in caplog.records if getattr(each, "event", "") == "session expired"]
    assert events == ["Member 'silent' of group 'g' is fenced after its session timeout"]


def test_a_removal_that_the_log_refuses_is_tried_again():
    harness = harness_with(1)
    Member(harness, "a").beat()
    harness.refuse_with = ErrorCode.NOT_ENOUGH_REPLICAS
    harness.run(2 * SESSION_MS)
    assert list(harness.group().members) == ["a"]
    harness.refuse_with = ErrorCode.NONE
    harness.run(1000)
    assert harness.group().state == "Empty"


def test_the_partitions_of_a_static_member_wait_for_one_session():
    harness = harness_with(2)
    a, b = Member(harness, "a", instance_id="i"), Member(harness, "b")
    settle(a, b)
    a.beat(member_epoch=-2)
    harness.run(SESSION_MS - 1)
    b.beat()
    assert len(b.owned) == 1
    harness.run(1)
    b.beat()
    assert b.indexes == [0, 1]


def test_the_protocol_changes_only_while_the_group_is_empty_and_leaves_no_records_behind(caplog):
    harness = harness_with(1)
    a = Member(harness, "a")
    a.beat()
    harness.commit({(TOPIC, 0): 7}, "a", a.epoch, version=9)
    assert harness.join("old").error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    a.beat(member_epoch=-1)
    harness.refuse_with = ErrorCode.NOT_ENOUGH_REPLICAS
    assert (harness.join("old").error, harness.group().type) == (ErrorCode.COORDINATOR_NOT_AVAILABLE, "consumer")
    harness.refuse_with = ErrorCode.NONE
    harness.stable(1)
    harness.fail_over()
    assert (harness.group().type, len(last_values(harness))) == ("classic", 2)
    assert Member(harness, "b").beat().error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert caplog.text.count("minikafka does not mix the two") == 2
    harness.run(SESSION_MS)
    assert Member(harness, "b").beat().error is ErrorCode.NONE
    harness.fail_over()
    assert (harness.group().type, harness.offsets()) == ("consumer", {(TOPIC, 0): 7})
    assert not [key for key in last_values(harness) if key.startswith(b"\0\2")]


def test_offsets_expire_unless_their_topic_is_subscribed_and_then_the_group_does():
    harness = harness_with(1, GroupSettings(offsets_retention_ms=1000, retention_check_ms=1000))
    a = Member(harness, "a", subscribed_topic_names=[], subscribed_topic_regex="[t]")
    a.beat()
    harness.exists = lambda topic, index: True
    harness.commit({(TOPIC, 0): 1, ("other", 0): 2}, "a", a.epoch, version=9)
    harness.fail_over()
    harness.run(3000)
    assert harness.offsets() == {(TOPIC, 0): 1}
    harness.run(SESSION_MS)
    assert (harness.coordinator.groups, last_values(harness)) == ({}, {})


def test_a_member_that_joins_during_a_deletion_keeps_its_group():
    harness = harness_with(1)
    a = Member(harness, "a")
    a.beat(), a.beat(member_epoch=-1)
    harness.auto_commit = False
    harness.delete_group(), Member(harness, "b").beat()
    harness.commit_log()
    before = state_of(harness)
    harness.fail_over()
    assert (list(harness.group().members), state_of(harness)) == (["b"], before)


@pytest.mark.heavy
def test_a_large_group_is_planned_in_slices_and_not_once_for_each_member():
    harness = harness_with(2 * planning.SLICE)
    members = [Member(harness, f"m{number}") for number in range(200)]
    for member in members:
        member.beat()
    assert (harness.group().state, {(each.epoch, each.owned) for each in members}) == ("Assigning", {(1, frozenset())})
    harness.run(1000)
    members[-1].beat()
    harness.run(1000)
    settle(*members)
    assert {len(each.owned) for each in members} == {100}
    assert len({each for member in members for each in member.owned}) == 2 * planning.SLICE


def test_a_pattern_that_would_take_forever_matches_nothing_and_a_backtracking_one_is_quick(caplog):
    harness = harness_with(1)
    set_topic(harness, "a" * 60 + "-", 1)
    a = Member(harness, "a", subscribed_topic_names=[], subscribed_topic_regex="(" * 60 + "){2,9}" * 60)
    settle(a)
    assert not a.owned and "too many steps" in caplog.text
    a.fields["subscribed_topic_regex"] = "(a+)+|t"
    settle(a)
    assert harness.group().patterns["(a+)+|t"].topics == [TOPIC]


@pytest.mark.parametrize(
    "pattern",
    ["(" * 2000 + ")" * 2000, "a" * 5000, "a{99999999999}", r"\p{Greek}", "a++", "(?u)a", r"[ -\uffff]"],
)
def test_a_pattern_that_cannot_be_used_is_refused(pattern):
    assert (
        Member(harness_with(1), "a", subscribed_topic_regex=pattern).beat().error
        is ErrorCode.INVALID_REGULAR_EXPRESSION
    )


def test_an_id_that_no_record_can_hold_is_refused():
    assert Member(harness_with(1), "\ufffd" * 20_000).beat().error is ErrorCode.INVALID_REQUEST


def test_assignors_are_known_by_their_names_and_by_kafkas_classes():
    assert known_assignors(["org.apache.kafka.coordinator.group.assignor.RangeAssignor", "my.Own"]) == ("range",)
    assert known_assignors(["my.Own"]) == ("uniform", "range")


def test_the_protocol_waits_for_its_feature(monkeypatch):
    levels = FEATURES[GROUP_VERSION]
    monkeypatch.setitem(FEATURES, GROUP_VERSION, type(levels)(0, 1, initial=0))
    fields = {"rebalance_timeout_ms": 1000, "subscribed_topic_names": [], "topic_partitions": []}
    join = ConsumerGroupHeartbeatRequest(group_id="g", member_id="a", **fields)
    update = UpdateFeaturesRequest.FeatureUpdate(feature=GROUP_VERSION, max_version_level=1, upgrade_type=UPGRADE)

    async def story(nodes):
        client, broker = await nodes.connect(), nodes.node[1].broker
        await client.ask(FindCoordinatorRequest(key="g"), 3)
        refused = await client.ask(join, 1)
        await client.ask(UpdateFeaturesRequest(timeout_ms=5000, feature_updates=[update]), 1)
        await eventually(lambda: GROUP_VERSION in broker.image.features and broker.coordination.led)
        return refused, await client.ask(join, 1)

    refused, accepted = in_world(story, offsets_topic_num_partitions=1)
    assert (
        refused.error_code == ErrorCode.UNSUPPORTED_VERSION and "mini kafka features upgrade" in refused.error_message
    )
    assert (accepted.error_code, accepted.member_epoch) == (ErrorCode.NONE, 1)
