"""KIP-966 and the rules of leader and partition epochs, on one partition."""

import pytest

from minikafka.controller.elections import Elected, Election, elect, may_lead_in
from minikafka.controller.image import NO_LEADER, RECOVERING, Broker, MetadataImage, PartitionRegistration
from minikafka.controller.partition_changes import change, end_reassignment
from minikafka.records.metadata import PartitionChangeRecord

TOPIC = bytes(15) + b"T"


def partition(**fields):
    values = {"replicas": (1, 2, 3), "directories": (bytes(16),) * 3, "isr": (1, 2, 3), "leader": 1}
    return PartitionRegistration(**{**values, **fields})


def alive(*brokers):
    return lambda broker: broker in brokers


def changed(before, *brokers, min_isr=2, **arguments):
    record = change(before, TOPIC, 0, may_lead=alive(*brokers), min_isr=min_isr, **arguments)
    return None if record is None else before.merge(record)


@pytest.mark.parametrize(
    "state, living, election, elected",
    [
        ({}, (1, 2, 3), Election.ONLINE, Elected(1)),
        ({"leader": 2}, (1, 2, 3), Election.ONLINE, Elected(2)),
        ({"leader": 2}, (1, 2, 3), Election.PREFERRED, Elected(1)),
        ({"leader": 3, "isr": (2, 3)}, (1, 2, 3), Election.PREFERRED, Elected(3)),
        ({"isr": (1, 3, 2)}, (3, 2), Election.ONLINE, Elected(2)),
        ({"isr": (3,)}, (1, 2), Election.ONLINE, Elected(NO_LEADER)),
        ({"isr": (3,), "elr": (2,)}, (1, 2), Election.ONLINE, Elected(NO_LEADER)),
        ({"isr": (), "elr": (3, 2), "leader": -1}, (1, 2, 3), Election.ONLINE, Elected(2, from_elr=True)),
        ({"isr": (3,), "leader": -1, "last_known_elr": (1,)}, (1,), Election.ONLINE, Elected(NO_LEADER)),
        ({"isr": (), "elr": (3,), "leader": -1, "last_known_elr": (1,)}, (1,), Election.ONLINE, Elected(NO_LEADER)),
        ({"isr": (), "leader": -1, "last_known_elr": (2,)}, (1, 2), Election.ONLINE, Elected(2, may_lack_records=True)),
        ({"isr": (), "leader": -1, "last_known_elr": (2,)}, (1,), Election.ONLINE, Elected(NO_LEADER)),
        ({"isr": (), "leader": -1, "last_known_elr": (2,)}, (3,), Election.UNCLEAN, Elected(3, may_lack_records=True)),
        ({"isr": (1,), "elr": (2,)}, (3,), Election.UNCLEAN, Elected(3, may_lack_records=True)),
        ({}, (), Election.UNCLEAN, Elected(NO_LEADER)),
    ],
)
def test_an_election_prefers_the_isr_then_the_elr_then_the_last_leader_then_any_replica(
    state, living, election, elected
):
    assert elect(partition(**state), alive(*living), election) == elected


@pytest.mark.parametrize(
    ("broker", "coming", "may_lead"),
    [
        ({"fenced": False}, None, True),
        ({"fenced": True}, None, False),
        ({"fenced": True}, 1, True),
        ({"fenced": False, "in_controlled_shutdown": True}, None, False),
        ({"fenced": False, "directories": (b"B" * 16,)}, None, False),
    ],
)
def test_a_candidate_needs_an_active_broker_and_a_working_directory(broker, coming, may_lead):
    image = MetadataImage()
    image.brokers[1] = Broker(id=1, epoch=0, incarnation_id=bytes(16), **broker)
    in_directory_a = partition().with_directory(1, b"A" * 16)
    assert may_lead_in(image, in_directory_a, coming)(1) is may_lead


def test_a_new_isr_raises_the_partition_epoch_only():
    after = changed(partition(leader_epoch=5, partition_epoch=9), 1, 2, 3, isr=(1, 2))
    assert after == partition(isr=(1, 2), leader_epoch=5, partition_epoch=10)


def test_a_new_leader_raises_both_epochs():
    after = changed(partition(leader_epoch=5, partition_epoch=9), 2, 3, isr=(2, 3))
    assert after == partition(isr=(2, 3), leader=2, leader_epoch=6, partition_epoch=10)


def test_no_record_is_written_if_nothing_changes():
    assert changed(partition(), 1, 2, 3) is None


def test_a_record_names_only_what_changes():
    record = change(partition(), TOPIC, 7, may_lead=alive(1, 2, 3), min_isr=2, isr=(1, 2))
    assert record == PartitionChangeRecord(partition_id=7, topic_id=TOPIC, isr=[1, 2])


def test_a_replica_that_leaves_a_small_isr_stays_eligible():
    after = changed(partition(isr=(1, 2)), 1, isr=(1,))
    assert after == partition(isr=(1,), elr=(2,), partition_epoch=1)


def test_a_replica_that_leaves_a_large_isr_is_not_eligible():
    assert changed(partition(), 1, 2, isr=(1, 2)).elr == ()


def test_the_elr_is_emptied_when_the_isr_reaches_min_insync_replicas():
    after = changed(partition(isr=(1,), elr=(2,)), 1, 2, 3, isr=(1, 3))
    assert after == partition(isr=(1, 3), elr=(), partition_epoch=1)


def test_min_isr_is_capped_by_the_number_of_replicas():
    """The one replica that is left is a full ISR, so those that have left it do not become eligible."""
    after = changed(partition(), 1, 2, 3, min_isr=2, reassigned=partition(removing=(2, 3)))
    assert (after.replicas, after.isr, after.elr) == ((1,), (1,), ())


def test_the_last_leader_is_remembered_when_the_isr_becomes_empty():
    after = changed(partition(isr=(1,), elr=(2,)), isr=())
    assert after == partition(isr=(), elr=(2, 1), leader=-1, last_known_elr=(1,), leader_epoch=1, partition_epoch=1)


def test_a_leader_from_the_elr_is_the_whole_isr_and_needs_no_recovery():
    before = partition(isr=(), elr=(2, 1), leader=-1, last_known_elr=(1,), leader_epoch=1, partition_epoch=1)
    after = changed(before, 2)
    assert after == partition(isr=(2,), elr=(1,), leader=2, leader_epoch=2, partition_epoch=2)


def test_a_broker_that_has_stopped_uncleanly_is_neither_in_sync_nor_eligible():
    after = changed(partition(isr=(1,), elr=(2,)), 1, unclean_stopped=(2,))
    assert after == partition(isr=(1,), partition_epoch=1)


def test_the_last_leader_is_remembered_although_a_replica_that_cannot_lead_is_still_in_sync():
    leaderless = changed(partition(isr=(1, 2)), isr=(2,))
    all_unclean = changed(leaderless, isr=(), unclean_stopped=(1, 2))
    assert changed(all_unclean, 1, 2, 3).leader == 1


def test_the_last_known_leader_leads_only_as_recovering():
    before = partition(isr=(), leader=-1, last_known_elr=(2,))
    after = changed(before, 2, 3)
    assert after == partition(isr=(2,), leader=2, leader_epoch=1, partition_epoch=1, leader_recovery_state=RECOVERING)


def test_an_unclean_leader_forgets_who_was_in_sync_or_eligible():
    before = partition(isr=(2,), elr=(1,), leader=-1, last_known_elr=(1,))
    after = changed(before, 3, election=Election.UNCLEAN)
    assert after == partition(isr=(3,), leader=3, leader_epoch=1, partition_epoch=1, leader_recovery_state=RECOVERING)


def test_an_unclean_election_prefers_an_old_replica_to_one_that_is_being_added():
    moving = partition(isr=(1,), adding=(2,))
    assert elect(moving, alive(2, 3), Election.UNCLEAN) == Elected(3, may_lack_records=True)


def test_a_reassignment_ends_only_when_its_whole_target_is_in_sync():
    moving = partition(isr=(1,), adding=(3,), removing=(2,))
    assert changed(moving, 1, 2, 3, isr=(1, 2)).replicas == (1, 2, 3)
    ended = changed(moving, 1, 2, 3, isr=(1, 2, 3))
    assert (ended.replicas, ended.isr, ended.adding, ended.removing) == ((1, 3), (1, 3), (), ())


def test_the_record_that_ends_a_reassignment_replaces_a_leader_that_it_removes():
    moving = partition(isr=(1, 2), adding=(3,), removing=(1,))
    ended = changed(moving, 1, 2, 3, isr=(1, 2, 3))
    assert (ended.replicas, ended.leader) == ((2, 3), 2)


def test_an_election_that_brings_the_whole_target_into_the_isr_ends_the_reassignment():
    moving = partition(isr=(), elr=(1, 2), leader=-1, removing=(1, 3))
    ended = changed(moving, 2)
    assert (ended.replicas, ended.leader, ended.isr, ended.elr) == ((2,), 2, (2,), ())


@pytest.mark.parametrize("role", [{"leader": 3}, {"isr": (3,)}, {"elr": (3,)}, {"last_known_elr": (3,)}], ids=str)
def test_a_replica_that_a_reassignment_drops_keeps_no_role(role):
    moving = partition(isr=(), leader=-1, adding=(3,))._replace(**role)
    assert end_reassignment(moving, dropped=(3,)) == partition(
        replicas=(1, 2), directories=(bytes(16),) * 2, isr=(), leader=-1
    )


def test_the_removal_of_a_replica_raises_the_leader_epoch_although_the_leader_stays():
    moving = partition(isr=(1, 2), adding=(3,), removing=(2,))
    ended = changed(moving, 1, 2, 3, isr=(1, 2, 3))
    assert (ended.leader, ended.leader_epoch) == (1, moving.leader_epoch + 1)


def test_a_reassignment_that_only_adds_a_replica_lasts_until_that_is_in_sync():
    before = partition(replicas=(1, 2), directories=(bytes(16),) * 2, isr=(1, 2))
    moving = changed(before, 1, 2, 3, reassigned=partition(isr=(1, 2), adding=(3,)))
    assert (moving.adding, changed(moving, 1, 2, 3, isr=(1, 2, 3)).adding) == ((3,), ())
