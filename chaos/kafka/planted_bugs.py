"""The bugs that `mini simulate kafka --bug NAME` plants in minikafka.  chaos/planted.py explains the columns.

The bugs in transactions and in the log cleaner are in transactions/planted_bugs.py, and those in the consumer protocol
are in groups/planted_bugs.py.
"""

import asyncio
from dataclasses import replace
from unittest.mock import patch

from chaos.kafka import scenario as kafka
from chaos.kafka import scenes
from chaos.kafka.cut_off_leader import judge_course
from chaos.kafka.folders.simulated import folders_run
from chaos.kafka.groups import planted_bugs as consumer_protocol
from chaos.kafka.groups.clients import MemberSettings
from chaos.kafka.layout import Layout
from chaos.kafka.simulated import drawn_plan, judge_layout, kafka_run, plan_for
from chaos.kafka.simulated_cluster import Shape, SimulatedCluster, watched
from chaos.kafka.simulated_slow_disks import judge_slow_disks
from chaos.kafka.transactions import planted_bugs as transactions
from chaos.planted import Bug, Change
from chaos.raft.planted_bugs import VOTES_AT_ONCE
from minikafka.broker import Broker
from minikafka.cluster.directory_reports import DirectoryReports
from minikafka.cluster.handover import hand_over
from minikafka.cluster.hung_disk import checkpoint_or_give_way
from minikafka.cluster.metadata_follower import MetadataFollower
from minikafka.controller import elections, image, isr, partition_changes, partitions, reassignments
from minikafka.controller.features import FEATURES, MINIKAFKA_VERSION
from minikafka.groups import group_records
from minikafka.groups.group import Group
from minikafka.groups.membership import Membership
from minikafka.groups.offsets import Offsets
from minikafka.groups.service import Coordinating
from minikafka.groups.writes import Writes
from minikafka.log import recovery, segment
from minikafka.log.data_folder import DataFolder
from minikafka.log.data_folders import DataFolders
from minikafka.log.epochs import LeaderEpochs
from minikafka.log.open_logs import OpenLogs
from minikafka.log.partition_log import PartitionLog
from minikafka.log.producer_state import ProducerState
from minikafka.log.removing import Remover
from minikafka.node import Node
from minikafka.replication import rules
from minikafka.replication.fetcher import Fetcher
from minikafka.replication.follower import Follower
from minikafka.replication.partition import Partition
from minikafka.settings import effective
from simulation.world import Scenario, World

CUTS = ("cut_off", "cut_one_way", "cut_pair", "pause", "isolate_controller")
KILLS = ("kill", "restart_storm", "kill_all", "pause")
POWER_CUTS = ("power_loss_of_all", "strike")


def without_transactions(scenario: Scenario[object], keep: str = "") -> Scenario[object]:
    """Return `scenario` for brokers without transactions and the other optional features, except for `keep`.

    These bugs do not need them.  And a new feature would change the sizes of messages, and so the course of their seeds.
    """

    async def judge(world: World) -> object:
        needed = {name: levels for name, levels in FEATURES.items() if levels.minimum or name == keep}
        with patch.dict(FEATURES, needed, clear=True):
            return await scenario(world)

    return judge


def under(*faults: str, flushed: bool | None = None, group: bool = False) -> Scenario[object]:
    """Return the scenario with only these faults.

    flushed  whether each write gets an fsync; if None, the seed draws it
    group    whether a consumer group runs; seeds without one are faster
    """

    async def judge(world: World) -> object:
        flushes = world.random("profile").random() < 0.5 if flushed is None else flushed
        plan = drawn_plan(world.random("plan"), flushes)
        plan = replace(plan, fault_profile=replace(plan.fault_profile, faults=faults, strikes=8, overlap=0.6))
        if not group:
            plan = replace(plan, workload=replace(plan.workload, group_chance=0.0), group=MemberSettings())
        return await kafka_run(world, plan, Shape(world.random("shape"), flushes))

    return without_transactions(judge)


def after(incident: str, layout: Layout | None = None) -> Scenario[object]:
    """Return the scenario in which an operator causes this one incident in the data folders."""
    return without_transactions(lambda world: folders_run(world, world.random("folders"), (incident,), 1, layout))


async def name_used_again(world: World) -> object:
    """Run a seed without faults or groups.  At its end, the operator creates a topic again around a kill."""
    plan = replace(drawn_plan(world.random("plan"), flushed=False), group=MemberSettings(), operator=True)
    plan = replace(plan, fault_profile=replace(plan.fault_profile, strikes=0))
    return await kafka_run(world, plan, Shape(world.random("shape"), flushed=False))


async def min_isr_of_one(world: World) -> object:
    """Run a seed with Kafka's default min.insync.replicas of 1, in which brokers are stopped."""
    plan = replace(
        drawn_plan(world.random("plan"), flushed=False), replicas=2, topic_settings=(), group=MemberSettings()
    )
    plan = replace(plan, fault_profile=replace(plan.fault_profile, faults=("stop",), min_isr=1))
    return await kafka_run(world, plan, Shape(world.random("shape"), flushed=False, min_isr=1))


async def follower_down(world: World) -> object:
    """Run an outage of one of two brokers, with Kafka's defaults.  No invariant is checked, so only clients can tell."""
    layout = Layout(nodes=2, controllers=1, replicas=2, settings="defaults")
    shape = Shape(world.random("shape"), False)
    layout.apply_to(shape)
    cluster = SimulatedCluster(world, shape)
    for node in cluster.nodes():
        cluster.start(node)
    return await kafka.run(cluster, replace(plan_for(world, layout), group=MemberSettings()), world.random("scenario"))


async def calm(world: World) -> object:
    """Run a seed without faults, in which a batch has up to five records."""
    plan = drawn_plan(world.random("plan"), flushed=False)
    workload = replace(plan.workload, batch_records=5)
    plan = replace(
        plan, workload=workload, fault_profile=replace(plan.fault_profile, strikes=0), group=MemberSettings()
    )
    return await kafka_run(world, plan, Shape(world.random("shape"), flushed=False))


async def static_members(world: World) -> object:
    """Run a seed with a few pauses, and a group of static members.  Such a member ends without LeaveGroup."""
    plan = drawn_plan(world.random("plan"), flushed=False)
    fault_profile = replace(plan.fault_profile, faults=("pause",), strikes=2)
    group = MemberSettings(members=3, static=True, between_s=(0.1, 0.5))
    workload = replace(plan.workload, think_s=(0.05, 0.2))
    plan = replace(
        plan,
        partitions=3,
        producers=2,
        consumers=0,
        workload=workload,
        fault_profile=fault_profile,
        group=group,
        calm_s=10.0,
    )
    return await kafka_run(world, plan, Shape(world.random("shape"), flushed=False))


async def large_segments(world: World) -> object:
    """Run a seed in which the indexes of a segment are kept at a truncation, as those of a large segment are."""
    with patch.object(segment, "WALKED_BELOW", 1):
        return await judge_layout(world, Layout(min_isr=2, segments="6 batches"))


async def stopped_in_turn(world: World) -> object:
    """Run a seed whose only events are graceful shutdowns.  Some producers use acks=1, and followers fetch little."""
    plan = drawn_plan(world.random("plan"), flushed=False)
    shape = Shape(world.random("shape"), flushed=False)
    shape.stops = "each in turn"
    shape.settings |= {"leader.imbalance.check.interval.seconds": 300, "replica.fetch.max.bytes": 200}
    plan = replace(
        plan,
        workload=replace(plan.workload, acks=1),
        fault_profile=replace(plan.fault_profile, strikes=0),
        group=MemberSettings(),
    )
    return await kafka_run(world, plan, shape)


async def only_slow_disks(world: World) -> object:
    """Run a seed of `--slow-disks` in which no segment fills up."""
    return await judge_slow_disks(world, segments=("1 GiB",))


async def lost_disk(world: World) -> object:
    """Run a seed whose only event is the loss of a disk."""
    plan = drawn_plan(world.random("plan"), flushed=False)
    shape = Shape(world.random("shape"), flushed=False)
    shape.loses_disk = True
    return await kafka_run(
        world, replace(plan, fault_profile=replace(plan.fault_profile, strikes=0), group=MemberSettings()), shape
    )


async def nothing_set(world: World) -> object:
    """Run a seed in which all brokers lose power while an operator deletes records.  No flush setting is given."""
    plan = drawn_plan(world.random("plan"), flushed=True)
    shape = Shape(world.random("shape"), flushed=True)
    shape.set_flush_interval(None)
    fault_profile = replace(
        plan.fault_profile, faults=("power_loss_of_all",), strikes=3, between_s=(1.0, 2.0), overlap=0.0
    )
    return await kafka_run(
        world, replace(plan, fault_profile=fault_profile, operator=True, group=MemberSettings()), shape
    )


async def flushing_changed(world: World) -> object:
    """Run a seed whose brokers begin with an fsync for each write, until an operator changes that."""
    return await judge_layout(world, Layout(min_isr=2, flush_changes="from each write"))


async def _idle_follower_loses_power(world: World) -> None:
    """Let a follower lose a record while nothing is written.  Its leader still remembers it at the end of the log."""
    run, (leader, follower, _) = await scenes.begin_quietly(world)
    await run.served(await run.producer("ann"), 0)
    run.cluster.power_loss(follower)
    run.cluster.cut(follower, leader)  # so that it cannot fetch the record again
    run.cluster.start(follower)
    await watched(run.cluster, asyncio.sleep(scenes.FAILOVER_S))
    run.cluster.heal()
    await scenes.verify(run)


def while_moving(*faults: str, lasts_s: tuple[float, float] = (0.1, 1.0)) -> Scenario[object]:
    """Return the scenario in which partitions move between four brokers under these faults.  No group runs."""

    async def judge(world: World) -> object:
        layout = Layout(replicas=2, moves=True, spare=1)
        shape = Shape(world.random("shape"), flushed=False)
        layout.apply_to(shape)
        plan = replace(
            drawn_plan(world.random("plan"), flushed=False), replicas=2, topic_settings=(), group=MemberSettings()
        )
        fault_profile = replace(
            plan.fault_profile, faults=faults, min_isr=1, strikes=3, lasts_s=lasts_s, between_s=(0.1, 0.4)
        )
        return await kafka_run(
            world, replace(plan, fault_profile=fault_profile, operator=True, moves=True, calm_s=10.0), shape
        )

    return without_transactions(judge, keep=MINIKAFKA_VERSION)


# fmt: off
BUGS = [
    # The metadata log
    Bug("emptied-node-votes", "A controller with an empty folder votes at once, although it may have forgotten entries.",
        VOTES_AT_ONCE,
        verdict="one leader|one registrar|in sync: broker|the refill of node", needs=lost_disk, seed=4),

    # When a record counts as committed
    Bug("ack-before-replication", "A leader acknowledges a record before the in-sync replicas have it.",
        Change(rules.high_watermark, "if broker in in_sync and follower_end < end:", "if False:"),
        verdict="in sync: broker", needs=under(*KILLS), seed=1),
    Bug("majority-commits", "A leader commits a record as soon as one of its two followers has it.",
        Change(rules.high_watermark, "end = follower_end", "end = max(follower_ends.values())"),
        verdict="is lost", needs=scenes.follower_behind, seed=1),
    Bug("min-isr-ignored", "Records are committed although fewer than min.insync.replicas are in sync.",
        Change(Partition._set_isr, "len(self.isr) < self.min_isr_in_effect", "False"),
        verdict="in sync: broker", needs=under("cut_pair", "kill", "slow_disk", "stop"), seed=16),
    Bug("proposed-member-ignored", "A leader does not wait for a follower that it has proposed for the in-sync set.",
        Change(Partition.waits_for, " or (self.proposal is not None and broker in self.proposal.isr)", ""),
        verdict="in sync: broker", needs=scenes.proposal_takes_long, seed=1),
    Bug("leader-shrinks-isr-alone", "A leader drops a follower from the in-sync set without asking the controller.",
        Change(Partition.shrink_isr, "self._propose(tuple(broker for broker in self.isr if broker not in lagging))",
               "self.isr = tuple(broker for broker in self.isr if broker not in lagging)\n"
               "self.advance_high_watermark(now_ms)\nreturn False"),
        verdict="in sync: broker", needs=under(*CUTS, *KILLS), seed=50),
    Bug("leader-counts-unflushed", "With an fsync for each write, a leader counts records that it has not flushed.",
        Change(Partition.end_of_own_log, "self.log.recovery_point if self.flush_counts else ", ""),
        verdict="in sync: broker", needs=scenes.power_fails_during_stall, seed=3),
    Bug("follower-counts-unflushed", "With an fsync for each write, a follower fetches again before it has flushed.",
        Change(Fetcher.unflushed, "for key in named", "for key in ()"),
        verdict="in sync: broker", needs=under(*POWER_CUTS, flushed=True), seed=2),
    Bug("no-fsync-by-default", "If no flush setting is given, a broker acknowledges records that are not durable.",
        Change(effective.value_in_effect, " and flushes_by_time(own, layers)", ""),
        verdict="in sync: broker", needs=without_transactions(nothing_set), seed=1),
    Bug("deletion-not-durable", "DeleteRecords is answered before the new start of the log is durable.",
        Change(Partition.start_of_own_log, "self.log.durable_start_offset if self.flush_counts else ", ""),
        verdict="deleted: <", needs=without_transactions(nothing_set), seed=10),
    Bug("flush-setting-read-once", "The high watermark still waits for an fsync after flush.messages was raised.",
        Change(Broker._apply_flush_messages, "partition.flush_counts = partition.settings.flushes_each_record", "return"),
        verdict="no progress during", needs=flushing_changed, seed=1),
    Bug("sent-counts-as-received", "A leader assumes that a follower has all records that were sent to it.",
        Change(Follower.fetched, "self.log_end_offset = offset", "self.log_end_offset = leader_end"),
        verdict="in sync: broker", needs=under(*KILLS), seed=1),
    Bug("lone-leader-waits", "A leader that is alone in sync waits for a fetch before it commits.",
        Change(Partition.append, "self.advance_high_watermark(now_ms)", "pass"),
        verdict="progress: <", needs=without_transactions(min_isr_of_one), seed=1),
    Bug("stalled-partition", "Only a fetch raises the high watermark, even if all followers are down.",
        Change(Partition.append, "if len(self.isr) == 1:", "if not self.followers:"),
        Change(Node._check_isrs, "partition.advance_high_watermark(now_ms)", "pass"),
        verdict="no progress during", needs=follower_down, seed=1),

    # Which replicas may lead
    Bug("unclean-election", "Any live replica may be elected, even if it is not in sync.",
        Change(elections.elect, "replica in eligible and may_lead(replica)", "may_lead(replica)"),
        verdict="in sync: broker", needs=under(*KILLS), seed=21),
    Bug("in-sync-after-power-loss", "A broker may still be elected although a power failure has cut its log.",
        Change(partitions.forget_unclean, "broker_id in partition.isr or broker_id in partition.elr", "False"),
        verdict="is lost", needs=scenes.follower_loses_power, seed=4),
    Bug("broker-epoch-ignored", "A broker joins the in-sync set for what it had fetched before its restart.",
        Change(Broker.may_join_isr, "return registered is not None", "return True or registered is not None"),
        Change(isr.may_be_in_sync, "return broker is not None", "return True or broker is not None"),
        verdict="in sync: broker", needs=_idle_follower_loses_power, seed=1),
    Bug("stale-isr-proposal", "The controller accepts an in-sync set that was proposed in an earlier leader epoch.",
        Change(isr.check_proposal, "if proposal.leader_epoch >", "return\nif proposal.leader_epoch >"),
        verdict="in sync: broker", needs=under(*CUTS, *KILLS), seed=50),
    Bug("isr-proposal-not-repeated", "A leader does not propose a follower again after a proposal has failed.",
        Change(Partition.expand_isr, "self._expand(broker, follower)", "pass"),
        verdict="every producer to be served|not every replica is in sync again", needs=under(*KILLS), seed=40),
    Bug("stop-leaves-followers-behind", "A stopping leader hands over before its followers have the records with acks=1.",
        Change(hand_over, "lagging_followers(broker)", "()"),
        verdict="is lost", needs=without_transactions(stopped_in_turn), seed=5),
    Bug("stall-leaves-followers-behind", "A leader whose disk hangs gives way, although its followers' disks hang too.",
        Change(checkpoint_or_give_way, "await _wait_for_followers(broker, alive, checkpoint)", "pass"),
        verdict="acknowledged at offset .* is lost", needs=only_slow_disks, seed=280),

    # Leader epochs
    Bug("leader-epoch-reused", "A new leader gets the leader epoch of the old one.",
        Change(image.PartitionRegistration.merge, " if same_leader else self.leader_epoch + 1", ""),
        verdict="one registrar", needs=under(*KILLS), seed=1),
    Bug("leader-epoch-not-recorded", "A log does not record at which offset each leader epoch begins.",
        Change(LeaderEpochs.assign, "epoch == self.latest or epoch < 0", "True"),
        verdict="not the same", needs=under(*KILLS, *CUTS), seed=22),
    Bug("divergence-ignored", "A leader does not tell a returning replica that their logs have diverged.",
        Change(rules.has_diverged, "epoch < follower_epoch or epoch_end < follower_end", "False"),
        verdict="not the same", needs=scenes.leader_returns, seed=1),
    Bug("truncate-to-high-watermark", "A follower truncates its log to its high watermark, as before KIP-101.",
        Change(Partition.update, "self.followers.clear()",
               "self.followers.clear()\nif new_epoch:\n    self.truncate(self.log.high_watermark)"),
        verdict="in sync: broker", needs=under(*KILLS, *CUTS), seed=29),
    Bug("stale-metadata-applied", "A starting broker acts on each old record of the metadata log while it catches up.",
        Change(MetadataFollower.catch_up, "while self.image.offset < offset:",
               "while self.image.offset < offset:\n    await self.fetch_once(100)\nreturn\nwhile False:"),
        verdict="every producer to be served|not every replica is in sync again", seed=31,
        needs=under("power_loss", "kill_all", "kill", "power_loss_of_all", flushed=True)),
    Bug("end-offset-goes-back", "A new leader reports its high watermark before that has reached its own epoch.",
        Change(Partition._begin_leader_epoch, "_start = self.log.log_end_offset", "_start = 0"),
        verdict="went back", needs=under(*KILLS, *CUTS), seed=29),

    # Moves
    Bug("move-completes-early", "A reassignment is completed although the new replicas are not in sync yet.",
        Change(partition_changes.complete_if_in_sync,
               "if partition.is_reassigning and set(partition.target) <= set(partition.isr):",
               "if partition.is_reassigning:\n    partition = partition._replace(isr=partition.target)"),
        verdict="in sync: broker", needs=while_moving(*KILLS), seed=6),
    Bug("move-drops-wrong-replicas", "A completed move drops the new replicas instead of the old ones.",
        Change(partition_changes.complete_if_in_sync, "dropped=partition.removing", "dropped=partition.adding"),
        verdict="has ended on the brokers", needs=while_moving(*KILLS), seed=6),
    Bug("move-never-completes", "A reassignment waits for the old replicas to leave the in-sync set, which they never do.",
        Change(partition_changes.complete_if_in_sync, "<= set(partition.isr)", "== set(partition.isr)"),
        verdict="every move to end", needs=while_moving(*KILLS), seed=6),
    Bug("directories-not-reordered", "A reassignment reorders the replicas, but not their log directories.",
        Change(reassignments.moving_to, "directories=directories",
               "directories=(*partition.directories, *directories)[: len(replicas)]"),
        verdict="to be served|takes no records|not every replica is in sync", needs=while_moving(*KILLS), seed=4),
    Bug("moved-log-kept", "A broker that was down while its replica moved away keeps the log.",
        Change(DataFolders.set_strays_aside, "moved(log, topic_id, index)", "pass"),
        verdict="logs of removed replicas", needs=while_moving("stop", lasts_s=(2.0, 3.0)), seed=24),

    # Offsets and indexes
    Bug("batch-acknowledged-at-its-end", "A producer is told the last offset of its batch as the first one.",
        Change(PartitionLog.append_as_leader, "Appended(base_offset, ", "Appended(last_offset, "),
        verdict="acknowledged at offset .* is found at", needs=without_transactions(calm), seed=1),
    Bug("time-index-not-truncated", "A truncation leaves the entries of the removed batches in the time index.",
        Change(segment.Segment.truncate_to, "self.time_index.truncate_to(offset)", "pass"),
        verdict="rebuilt: the (time index|newest timestamp)", needs=large_segments, seed=2),

    # Idempotent producers
    Bug("retry-appended-again", "A leader does not check sequence numbers, so a retry is appended a second time.",
        Change(ProducerState.check, "producer = self.producers.get(batch.producer_id)", "return None"),
        verdict="duplicated", needs=under(*KILLS, *CUTS), seed=18),
    Bug("retry-taken-for-new", "A leader finds a batch among the last ones of its producer, and appends it anyway.",
        Change(ProducerState.check, "return earlier  # a retry: do not append it", "return None"),
        verdict="duplicated", needs=scenes.produce_times_out, seed=1),
    Bug("follower-ignores-producers", "A follower does not note the sequence numbers of the batches that it copies.",
        Change(PartitionLog._append_run, "batch.base_offset, batch, records",
               "batch.base_offset, batch._replace(producer_id=-1), records"),
        verdict="meets error 45", needs=under(*KILLS, *CUTS), seed=18),
    Bug("restart-forgets-batches", "After a clean stop, a broker knows only the last batch of each producer.",
        Change(ProducerState.recall, "earlier.items()", "()"),
        verdict="meets error 45", needs=under("stop", "rolling_restart"), seed=18),
    Bug("truncated-batch-remembered", "A batch that was truncated still counts as appended, so its retry is dropped.",
        Change(PartitionLog.truncate_to, "recovery.load_producers(self)", "pass"),
        verdict="is lost", needs=without_transactions(judge_course), seed=1),

    # Consumer groups
    Bug("old-generation-commits", "A member may commit offsets with an old generation.",
        Change(Group.check_commit, "if generation != self.generation:", "if generation < 0:"),
        verdict="had begun", needs=under(*KILLS, group=True), seed=54),
    Bug("commit-before-replication", "An offset commit is acknowledged before the in-sync replicas have it.",
        Change(Writes.appended, "self._uncommitted.extend(taken)",
               "self._uncommitted.extend(taken)\nself.committed(end_offset)"),
        verdict="the commit is lost", needs=under(*KILLS, *CUTS, group=True), seed=33),
    Bug("coordinator-loads-too-little", "A new coordinator loads its log only up to its high watermark, which lags.",
        Change(Coordinating.load, "end = log.log_end_offset", "end = log.high_watermark"),
        verdict="the commit is lost", needs=under(*KILLS, *CUTS, group=True), seed=17),
    Bug("assignment-before-replication", "Members get their partitions before the assignment is committed.",
        Change(Membership._store_assignments, ", stored)", ", lambda error: None)\nstored(ErrorCode.NONE)"),
        verdict="belongs to", needs=under(*KILLS, *CUTS, group=True), seed=33),
    Bug("session-never-expires", "A member that sends no more heartbeats stays in its group, and keeps its partitions.",
        Change(Membership._expire_member, "is_silent or member.is_new:", "False:"),
        verdict="to commit where partitions end", needs=without_transactions(static_members), seed=2),
    Bug("generation-forgotten", "A new coordinator counts a group's generations from 0 again.",
        Change(group_records.group_from, "= value.generation", "= 0"),
        verdict="belongs to", needs=under(*KILLS, *CUTS, group=True), seed=33),
    Bug("offsets-deleted-by-name", "A deleted topic's offsets are removed later by name, which hits a new topic too.",
        Change(Offsets.topic_deleted, "deletion = Deletion(topic)",
               "def later():\n"
               "    for group in list(self.by_group):\n"
               "        if partitions := [each for each in self.by_group.get(group, ()) if each[0] == topic]:\n"
               "            self._write_tombstones(group, partitions, lambda error: None)\n"
               "        yield\n"
               "return later()"),
        verdict="the commit is lost", needs=after("made_again"), seed=6),

    # Data folders
    Bug("unknown-log-deleted", "A log that the cluster does not know is deleted instead of set aside.",
        Change(Remover.set_aside, "self._rename_folder(log, STRAY)", "self.delete(log)"),
        verdict="it was not set aside", needs=after("made_again"), seed=6),
    Bug("missing-log-created-empty", "A broker whose data folder is missing creates empty logs, and stays in sync.",
        Change(DataFolders.open_or_create, "settings, directory, led_elsewhere)", 'settings, b"", True)'),
        Change(image.Broker.has_online, "if directory == LOST_DIRECTORY:", "return True\nif directory == LOST_DIRECTORY:"),
        verdict="in sync: broker", needs=after("without_folder"), seed=19),
    Bug("shortened-log-unnoticed", "A starting broker does not compare its logs with their ends at the last stop.",
        Change(DataFolder.closed_logs, "if closed.end_offset}", "if False}"),
        verdict="in sync: broker", needs=after("damaged"), seed=8),
    Bug("start-offset-inherited", "A new log gets the offsets that the checkpoints hold for a deleted topic of its name.",
        Change(OpenLogs.open, "log_dir.lower_checkpoints(partition, 0)", "pass"),
        verdict="each replica of a new topic", needs=without_transactions(name_used_again), seed=2),
    Bug("start-offset-not-lowered", "A truncation below the log start offset leaves the old one in its checkpoint.",
        Change(DataFolder.lower_checkpoints, "LOG_START, ", ""),
        verdict="hides the record", needs=after("unclean_election"), seed=2),
    Bug("new-disk-not-reported", "A broker does not report the new disk of a replica that had to wait for a leader.",
        Change(DirectoryReports.run, " or self.broker.offline", ""),
        verdict="in sync on its new disk", needs=after("new_disk", Layout(replicas=2)), seed=1),
    Bug("no-retention-on-followers", "Only leaders delete their old segments.",
        Change(Remover.delete_due, "in partitions:", "in (each for each in partitions if each.leading):"),
        verdict="more than it may keep", needs=after("outgrown"), seed=1),
    Bug("follower-never-rolls", "A follower appends all records to one segment, which retention can never delete.",
        Change(PartitionLog._append_run,
               "self.segment_for(end - start, first.base_offset, last.last_offset, max_timestamp, now_ms)",
               "self.active"),
        verdict="more than it may keep", needs=after("outgrown"), seed=1),
    Bug("compaction-gap-taken-for-damage", "Recovery takes the offsets that compaction has removed for a lost segment.",
        Change(recovery._is_compacted, "return True", "return False"),
        verdict="not whole", needs=after("compacted"), seed=3),

    *consumer_protocol.BUGS,
    *transactions.BUGS,
]
# fmt: on
