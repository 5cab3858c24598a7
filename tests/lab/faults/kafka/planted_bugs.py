"""Kafka's protocol, broken in one place each: what the simulation must notice.

Each bug replaces a function of the honest brokers while a seed runs; the brokers have no switch for it.  Some are real
bugs of this broker that the simulation has found.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from dataclasses import dataclass, replace
from unittest.mock import patch

from lab.faults.kafka.folders.simulated import folders_run
from lab.faults.kafka.groups.clients import Ways
from lab.faults.kafka.nemesis import FLUSHED_FAULTS
from lab.faults.kafka.simulated import drawn_plan, kafka_run, with_min_isr_of_one
from lab.faults.kafka.simulated_cluster import Shape
from minikafka.broker import Broker
from minikafka.controller import brokers, elections, isr
from minikafka.controller.elections import Elected
from minikafka.controller.features import FEATURES, TRANSACTION_VERSION
from minikafka.controller.image import Broker as BrokerRegistration
from minikafka.controller.image import Partition as Registered
from minikafka.coordination import Coordinating
from minikafka.groups import loading
from minikafka.groups.group import Group, State
from minikafka.groups.membership import Membership
from minikafka.groups.offsets import Offsets
from minikafka.groups.writes import Writes
from minikafka.log import recovery
from minikafka.log.data_folder import DataFolder
from minikafka.log.data_folders import DataFolders
from minikafka.log.epochs import LeaderEpochs
from minikafka.log.partition_log import PartitionLog
from minikafka.log.producer_state import ProducerState
from minikafka.metadata_follower import MetadataFollower
from minikafka.replication.fetcher import Fetcher
from minikafka.replication.partition import Follower, Partition
from simulation.world import World
from tests.lab.faults.kafka.cut_off_leader import judge_course


@dataclass
class Bug:
    """Each `owner.name` is replaced by its `wrong`.

    seeds    where it is caught; a change of the scenario moves them
    told     words that the failure must contain, to show that it comes from this bug
    faults   the faults to use; if empty, the seed draws them
    flushed  whether each write gets an fsync; if None, the seed draws it
    group    whether it needs a consumer group; runs without one are faster
    course   what runs instead of random faults, for a bug that needs scripted steps or changes to the data folders
    """

    replaced: list[tuple[object, str, object]]
    seeds: range
    told: str
    faults: tuple[str, ...]
    flushed: bool | None
    group: bool
    course: Course | None


Course = Callable[[World], Awaitable[object]]
BUGS: dict[str, Bug] = {}
SEEDS_EACH = 60
SET_BY_EACH = ("under_min_isr",)
"""Attributes that each instance sets for itself.  The property that replaces one ignores those assignments."""


def bug(owner, name, *, told, faults=(), first=1, flushed=None, group=False, course=None, tries=1):
    """Return a decorator that registers a replacement for `owner.name`.  The function's name becomes the bug's."""

    def plant(wrong):
        title = wrong.fget.__name__ if isinstance(wrong, property) else wrong.__name__
        if isinstance(wrong, property):
            wrong = wrong.setter(lambda self, value: None)
        seeds = range(first, first + (tries if course else SEEDS_EACH))
        entry = BUGS.setdefault(title, Bug([], seeds, told, faults, flushed, group, course))
        entry.replaced.append((owner, name, wrong))
        return wrong

    return plant


async def judge_planted(world, name):
    """Run one seed with one bug."""
    entry = BUGS[name]
    with ExitStack() as stack:
        # These bugs need no transactions.  Their seeds assume that the feature is off, since its bytes shift the random
        # draws.
        stack.enter_context(patch.dict(FEATURES))
        del FEATURES[TRANSACTION_VERSION]
        for owner, attribute, wrong in entry.replaced:
            stack.enter_context(patch.object(owner, attribute, wrong, create=attribute in SET_BY_EACH))
        if entry.course is not None:
            return await entry.course(world)
        flushed = world.random("profile").random() < 0.5 if entry.flushed is None else entry.flushed
        plan = drawn_plan(world.random("plan"), flushed)
        faults = entry.faults or plan.weather.faults
        weather = replace(plan.weather, faults=faults, strikes=8, overlap=0.6)
        if not entry.group:
            plan = replace(plan, pace=replace(plan.pace, group_chance=0.0), group=Ways())
        plan = replace(plan, weather=weather)
        return await kafka_run(world, plan, Shape(world.random("shape"), flushed))


CUTS = ("cut_off", "cut_one_way", "cut_pair", "pause", "isolate_controller")
KILLS = ("kill", "restart_storm", "kill_all", "pause")

updated = Partition.update
appended = Partition.append
commit_checked = Group.check_commit
appended_to = Writes.appended
group_read = loading.group_from
reign_begun = Partition._begin_reign
advanced = Partition.advance_high_watermark
appended_from_leader = PartitionLog.append_as_follower
merged = Registered.merge
truncated = PartitionLog.truncate_to


# When a record counts as committed


@bug(Partition, "advance_high_watermark", told="in sync", faults=KILLS)
def a_leader_answers_before_the_in_sync_set_has_it(self, now_ms):
    if not self.leading:
        return False
    followers, self.followers = self.followers, {}
    try:
        return advanced(self, now_ms)
    finally:
        self.followers = followers


@bug(Partition, "under_min_isr", first=14, told="in sync", faults=("cut_pair", "kill", "slow_disk", "stop"))
@property
def the_watermark_moves_below_min_isr(self):
    return False


@bug(Partition, "advance_high_watermark", first=34, told="in sync", faults=(*CUTS, "kill"))
def a_proposed_member_is_not_waited_for(self, now_ms):
    proposal, self.proposal = self.proposal, None
    try:
        return advanced(self, now_ms)
    finally:
        self.proposal = proposal


@bug(Partition, "shrink_isr", first=5, told="in sync", faults=(*CUTS, *KILLS))
def a_leader_shrinks_its_set_by_itself(self, now_ms):
    lagging = [
        broker
        for broker, follower in self.followers.items()
        if broker in self.isr and now_ms - follower.caught_up_ms > self.lag_time_ms
    ]
    if self.leading and lagging:
        self.isr = tuple(broker for broker in self.isr if broker not in lagging)
        self.settings = replace(self.settings, min_isr=1)
        advanced(self, now_ms)
    return False


@bug(Partition, "end_of_own_log", first=11, told="in sync", faults=FLUSHED_FAULTS, flushed=True)
def a_leader_counts_what_it_has_not_flushed(self):
    return self.log.log_end_offset


@bug(Fetcher, "unflushed", first=2, told="in sync", faults=FLUSHED_FAULTS, flushed=True)
def a_follower_fetches_on_before_its_flush(self):
    return []


@bug(Follower, "fetched", told="in sync", faults=KILLS)
def what_was_sent_counts_as_received(self, offset, log_start, leader_end, broker_epoch, now_ms):
    self.caught_up_ms = self.fetched_ms = now_ms
    self.log_end_offset = self.leader_end_at_fetch = leader_end
    self.log_start_offset, self.broker_epoch = log_start, broker_epoch


async def with_kafkas_default_min_isr(world):
    plan = with_min_isr_of_one(drawn_plan(world.random("plan"), flushed=False))
    plan = replace(plan, group=Ways(), weather=replace(plan.weather, faults=("stop",)))
    return await kafka_run(world, plan, Shape(world.random("shape"), flushed=False, min_isr=1))


@bug(Partition, "append", told="progress", course=with_kafkas_default_min_isr, tries=10)
def a_leader_alone_in_sync_waits_for_a_fetch(self, *arguments):
    with patch.object(self, "advance_high_watermark", lambda now_ms: False):
        return appended(self, *arguments)


# Who may lead


@bug(elections, "elect", told="timed out after", faults=KILLS)
def whoever_lives_may_lead(partition, may_lead, election):
    for replica in partition.replicas[::-1]:
        if may_lead(replica):
            return Elected(replica)
    return Elected(-1)


@bug(brokers, "forget_unclean", first=26, told="in sync", faults=("power_loss",), flushed=False)
def a_broker_that_lost_its_power_stays_in_sync(state, broker_id):
    return []


@bug(Broker, "may_join_isr", first=27, told="in sync", faults=("power_loss",), flushed=False)
@bug(isr, "may_be_in_sync", first=27, told="in sync", faults=("power_loss",), flushed=False)
def a_member_counts_with_its_earlier_life(holder, broker_id, broker_epoch):
    return True


@bug(isr, "check_proposal", first=5, told="in sync", faults=(*CUTS, *KILLS))
def a_proposal_from_an_earlier_reign_is_taken(state, broker_id, partition, proposal, members):
    return None


# Leader epochs


@bug(Registered, "merge", told="one", faults=KILLS)
def a_new_leader_has_the_old_epoch(self, record):
    return merged(self, record)._replace(leader_epoch=self.leader_epoch)


@bug(LeaderEpochs, "assign", first=11, told="not the same", faults=(*KILLS, *CUTS))
def a_reign_is_not_written_down(self, epoch, start_offset):
    pass


@bug(Partition, "update", first=6, told="in sync", faults=(*KILLS, *CUTS))
def a_follower_cuts_its_log_at_its_watermark(self, registration, now_ms):
    epoch = self.leader_epoch
    updated(self, registration, now_ms)
    if self.leader_epoch > epoch >= 0 and not self.leading:
        self.truncate(self.log.high_watermark)


@bug(
    MetadataFollower,
    "catch_up",
    first=2,
    told="timed out after",
    faults=("power_loss", "kill_all", "kill", "power_loss_of_all"),
    flushed=True,
)
async def a_broker_acts_on_what_it_reads_of_an_earlier_life(self, offset):
    while self.image.offset < offset:
        await self.fetch_once(100)


@bug(Partition, "_begin_reign", first=15, told="went back", faults=(*KILLS, *CUTS))
def a_new_leader_tells_the_end_before_it_knows_it(self, now_ms):
    reign_begun(self, now_ms)
    self.reign_start = 0


@bug(Partition, "expand_isr", first=12, told="timed out after", faults=KILLS)
def nobody_is_proposed_twice(self):
    pass


# Producers


@bug(PartitionLog, "append_as_follower", first=6, told="fatal", faults=(*KILLS, *CUTS))
def followers_learn_nothing_of_producers(self, *arguments):
    with patch.object(ProducerState, "take", lambda *_: None):
        return appended_from_leader(self, *arguments)


@bug(ProducerState, "check", first=2, told="duplicated", faults=(*KILLS, *CUTS))
def a_retry_is_taken_for_news(self, batch, offset):
    return None


@bug(ProducerState, "recall", told="fatal", faults=("stop", "rolling_restart"))
def a_stop_forgets_all_but_the_last_batch(self, batches):
    pass


# Groups


@bug(Group, "check_commit", first=13, told="had begun", faults=KILLS, group=True)
def a_commit_of_an_old_generation_is_taken(self, member_id, group_instance_id, generation):
    return commit_checked(self, member_id, group_instance_id, self.generation if generation >= 0 else generation)


@bug(Writes, "appended", first=2, told="the commit is lost", faults=(*KILLS, *CUTS), group=True)
def a_commit_is_answered_before_the_watermark(self, end_offset):
    appended_to(self, end_offset)
    self.committed(end_offset)


@bug(Coordinating, "load", first=9, told="the commit is lost", faults=(*KILLS, *CUTS), group=True)
async def a_coordinator_begins_with_what_it_knows_to_be_committed(self):
    """Load only up to the high watermark, although it lags and commits above it may have been acknowledged."""
    log = self.partition.log
    known = memoryview(log.read(log.log_start_offset, 1 << 30, log.high_watermark).records)
    for _ in (*self.coordinator.load(known), *self.coordinator.finish_loading(self.moment())):
        pass
    self.settle()


@bug(Membership, "_store_shares", told="belongs to", faults=(*KILLS, *CUTS), group=True)
def shares_are_given_out_before_they_are_committed(self, group, shares):
    group.storing = True
    self.write_group(group, shares, lambda error: None)
    group.become(State.STABLE, self.now.wall_ms)
    for member in group.members.values():
        member.assignment = shares.get(member.member_id, b"")
        member.answer_sync(self.share(group, member))


@bug(loading, "group_from", first=3, told="belongs to", faults=(*KILLS, *CUTS), group=True)
def a_coordinator_forgets_which_generation_it_was(group_id, value):
    group = group_read(group_id, value)
    group.generation = 0
    return group


@bug(PartitionLog, "truncate_to", told="is lost", course=judge_course)
def what_is_cut_off_a_log_stays_known_of_its_producers(self, offset):
    with patch.object(recovery, "load_producers", lambda log: None):
        truncated(self, offset)


# Data folders


def at_the_folders(incident):
    """Return a course that runs only this incident on the data folders."""

    async def course(world):
        return await folders_run(world, world.random("folders"), (incident,), count=1)

    return course


retained = DataFolders.retention
opened_or_created = DataFolders.open_or_create


@bug(DataFolders, "set_aside", told="it was not set aside", course=at_the_folders("made_again"), tries=3)
def a_log_that_the_cluster_does_not_know_is_deleted(self, log, why):
    self.delete(log)


@bug(DataFolders, "open_or_create", told="in sync", course=at_the_folders("without_folder"), first=6, tries=20)
def a_missing_log_is_made_anew_whoever_leads(self, topic, index, topic_id, settings, directory=b"", led_elsewhere=True):
    return opened_or_created(self, topic, index, topic_id, settings)


@bug(BrokerRegistration, "has_online", told="in sync", course=at_the_folders("without_folder"), first=6, tries=20)
def a_missing_log_is_made_anew_whoever_leads(self, directory):  # noqa: F811 — the other half of it
    return True


@bug(DataFolder, "closed_logs", told="in sync", course=at_the_folders("damaged"), tries=12)
def a_start_does_not_compare_its_logs_with_the_last_stop(self):
    return {}


@bug(DataFolders, "retention", told="more than it may keep", course=at_the_folders("outgrown"))
async def only_leaders_forget_old_segments(self, partitions):
    await retained(self, [partition for partition in partitions if partition.leading])


@bug(recovery, "_is_compacted", first=3, told="not whole", course=at_the_folders("compacted"), tries=8)
def a_gap_of_compaction_is_taken_for_a_hole(log, bases, now_ms):
    return False


@bug(Offsets, "topic_deleted", first=5, told="the commit is lost", course=at_the_folders("made_again"), tries=12)
def offsets_of_a_deleted_topic_are_looked_for_later_by_its_name(self, topic):
    for group_id in list(self.by_group):
        places = [place for place in self.by_group.get(group_id, ()) if place[0] == topic]
        if places:
            self._forget(group_id, places, lambda error: None)
        yield
