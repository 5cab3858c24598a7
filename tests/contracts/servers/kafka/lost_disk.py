"""The cases of minikafka for a lost disk."""

import asyncio

from chaos.lost_disk import replace_disk
from minikafka.client import admin
from minikafka.controller.elections import Election
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.topics import ElectLeadersRequest
from tests.contracts.cases import LostDisk, Scenario
from tests.contracts.scenarios import Traffic, started_with_items
from tests.contracts.servers.kafka.lifecycle import ThreePlain
from tests.contracts.servers.kafka.subject import PORT, TOPIC, TOPIC_PARTITION
from tests.contracts.servers.older_copy import an_older_copy_elects_a_node_that_lags
from tooling.status.kafka import ask_controller, quorum_request

WAITS = r"does not vote: it waits for a leader that 2 of the voters \[\d, \d\] follow"


def all_vote(subject):
    return all(subject.runs(name) and not subject.servers[name].quorum.waits_for() for name in subject.hosts[:3])


class TwoInSync(ThreePlain):
    settings = "min.insync.replicas=2"

    def is_whole(self):
        return super().is_whole() and all_vote(self)


class Dedicated(ThreePlain):
    """Three controllers and one broker.  An item is the name of a topic, so only the metadata log has it."""

    hosts = ("n1", "n2", "n3", "n4")

    def settings_of(self, name):
        settings = super().settings_of(name) | {"controller.quorum.voters": "1@n1:9093,2@n2:9093,3@n3:9093"}
        if name == "n4":
            return settings | {"process.roles": "broker", "listeners": f"PLAINTEXT://:{PORT}"}
        del settings["advertised.listeners"]
        return settings | {"process.roles": "controller", "listeners": "CONTROLLER://:9093"}

    async def write(self, items):
        async with self.client() as client:
            for number in items:
                await admin.create_topic(client, str(number), assignments=[[4]])

    async def read(self):
        quorums = [self.servers[name].quorum for name in filter(self.runs, self.hosts[:3])]
        await self.until(lambda: any(each.is_active() for each in quorums))
        return [self.item(int(name)) for each in quorums if each.is_active() for name in each.image.topic_ids]


async def the_last_leader_loses_its_disk(subject):
    """With min.insync.replicas=1, no other replica is known to be complete.  The empty one must not lead."""
    await subject.start()
    async with subject.client() as client:
        await admin.create_topic(client, TOPIC, assignments=[[1, 2]])
    traffic = Traffic(subject)
    await traffic.until_taken()
    await subject.stop("n2", "n1")
    replace_disk(subject.world, "n1")
    await subject.start("n1", "n2")
    assert not await traffic.is_taken() and subject.said("is a disk missing", "n1")
    async with subject.client() as client:
        await admin.ask_controller(client, ElectLeadersRequest(election_type=Election.UNCLEAN, topic_partitions=None))
    await traffic.check()


class OneBroker(Dedicated):
    """A controller and a broker, on which the topic and the offsets of groups have their only replica."""

    hosts = ("n4", "n1")
    write, read = ThreePlain.write, ThreePlain.read

    def settings_of(self, name):
        return super().settings_of(name) | {
            "controller.quorum.voters": "1@n1:9093",
            "offsets.topic.replication.factor": 1,
        }

    async def create(self, client):
        await admin.create_topic(client, TOPIC, assignments=[[4]])


async def the_only_replica_loses_its_disk(subject):
    """The partitions wait for the disk, until an unclean election gives their records up."""
    traffic = await started_with_items(subject)
    subject.retry_timeout_s = 3.0
    async with subject.client() as client:
        await admin.commit_offsets(client, "readers", {TOPIC_PARTITION: 3})
    await subject.stop("n4")
    replace_disk(subject.world, "n4")
    await subject.start("n4")
    assert not await traffic.is_taken() and subject.said("mini kafka elect --unclean", "n4")
    async with subject.client() as client:
        elected = await admin.elect_leaders(client, unclean=True)
        assert elected == dict.fromkeys([TOPIC_PARTITION, ("__consumer_offsets", 0)], ErrorCode.NONE)
        await admin.commit_offsets(client, "readers", {TOPIC_PARTITION: 0})
    subject.owed.clear()
    await traffic.check()


async def a_majority_loses_its_disks(subject):
    """The controllers wait, and tell `status` why.  A copy of the last metadata log ends that, as docs/backups.md says."""
    traffic = await started_with_items(subject)
    await subject.stop("n1", "n2")
    for name in ("n1", "n2"):
        replace_disk(subject.world, name)
    await subject.start("n1", "n2")
    await asyncio.sleep(5)
    assert [(await ask_controller(("n1", 9093), quorum_request(), 1)).error_message] == subject.said(WAITS, "n1")
    await subject.stop("n1", "n3")
    replace_disk(subject.world, "n1")
    copy = {path: content for path, content in subject.images()["n3"].items() if "metadata-quorum/" in path}
    subject.world.host("n1").disk.restore(copy)
    await subject.start("n1", "n3")
    await subject.until(lambda: all_vote(subject))
    await traffic.check()


LOST_DISK = {
    "three nodes": LostDisk(TwoInSync, TwoInSync.is_whole, WAITS),
    "dedicated controllers": LostDisk(Dedicated, all_vote, WAITS),
    "the last leader": Scenario(ThreePlain, the_last_leader_loses_its_disk),
    "the only replica": Scenario(OneBroker, the_only_replica_loses_its_disk),
    "a majority": Scenario(Dedicated, a_majority_loses_its_disks),
    "an older copy": Scenario(Dedicated, an_older_copy_elects_a_node_that_lags),
}
