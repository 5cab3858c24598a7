"""A leader asks the controller to change the in-sync replicas (ISR) of its partitions, with one AlterPartition at a time.

A partition has at most one proposal.  It is sent until it is answered or outdated.  An accepted set arrives twice: with
the response, and through the metadata log.  The first to arrive counts; the partition epoch shows which state is newer.

    error                       the controller knows        then
    none                        the same as we do           the proposed set is in effect
    INELIGIBLE_REPLICA          that a member may not join  the set stays as it was
    in `OVERTAKEN`              something newer             the metadata log will tell us, too
    NOT_CONTROLLER, others      less than we do             ask again: this controller was replaced while it was paused

Source: KIP-497; Kafka `AlterPartitionManager`.
"""

import asyncio
import logging
from collections.abc import Callable
from itertools import islice

from minikafka.network.controller_channel import ControllerChannel, ControllerUnavailable
from minikafka.replication.partition import Partition, Proposal
from minikafka.wire.errors import ErrorCode, error_named
from minikafka.wire.messages.controller import AlterPartitionRequest, AlterPartitionResponse

logger = logging.getLogger("minikafka.isr")

Key = tuple[bytes, int]  # a topic id and a partition index
OVERTAKEN = frozenset(
    {
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.INVALID_UPDATE_VERSION,
        ErrorCode.INVALID_REQUEST,
        ErrorCode.NEW_LEADER_ELECTED,
    }
)
"""The errors that show that a proposal is outdated, so that it is not sent again."""
ANSWER_S = 1.0  # how long one controller may be silent before the next is asked
RETRY_S = 0.05
PROPOSALS_MAX = 200  # in one request: the controller sends no heartbeat while it decides on them


class IsrChanges:
    """The proposals for the partitions that broker `me` leads."""

    def __init__(
        self, me: int, channel: ControllerChannel, broker_epoch: Callable[[], int], now_ms: Callable[[], int]
    ) -> None:
        self.me = me
        self.channel = channel
        self.broker_epoch = broker_epoch
        self.now_ms = now_ms
        self._queued: dict[Key, Partition] = {}
        self._has_proposals = asyncio.Event()

    def want(self, partition: Partition) -> None:
        """Queue the new `partition.proposal` for the next request."""
        self._queued[partition.topic_id, partition.index] = partition
        self._has_proposals.set()

    async def run(self) -> None:
        """Send the queued proposals to the controller, until the task is cancelled."""
        while True:
            await self._has_proposals.wait()
            proposals = self._take_proposals()
            if not proposals:
                continue

            undecided = {}
            for key in await self._ask(proposals):
                partition, _ = proposals[key]
                undecided[key] = partition
            if undecided:
                self._queued = undecided | self._queued  # they go back to the front of the queue
                self._has_proposals.set()
                await asyncio.sleep(RETRY_S)

    def _take_proposals(self) -> dict[Key, tuple[Partition, Proposal]]:
        """Take the oldest partitions from the queue, as many as one request holds.  Return each with its proposal."""
        proposals = {}
        for key in list(islice(self._queued, PROPOSALS_MAX)):
            partition = self._queued.pop(key)
            if partition.leading and partition.proposal:  # new metadata may have ended either during the wait
                proposals[key] = (partition, partition.proposal)
        if not self._queued:
            self._has_proposals.clear()
        return proposals

    async def _ask(self, proposals: dict[Key, tuple[Partition, Proposal]]) -> list[Key]:
        """Send one AlterPartition and apply its response.  Return the partitions whose proposals must be sent again."""
        request = self._build_request(proposals)
        try:
            response = await self.channel.call(request, 2 * ANSWER_S, try_s=ANSWER_S)  # time for two controllers
        except ControllerUnavailable:
            return list(proposals)
        if response.error_code:
            logger.info("The controller refuses our ISR changes: %s", error_named(response.error_code).name)
            return list(proposals)

        undecided = []
        for topic in response.topics:
            for result in topic.partitions:
                key = topic.topic_id, result.partition_index
                if key not in proposals:
                    continue
                partition, proposal = proposals[key]
                if not self._apply_result(partition, proposal, result):
                    undecided.append(key)
        return undecided

    def _build_request(self, proposals: dict[Key, tuple[Partition, Proposal]]) -> AlterPartitionRequest:
        """Return the request for `proposals`.  Its epochs let the controller refuse one that is outdated."""
        topics: dict[bytes, list[AlterPartitionRequest.Topic.Partition]] = {}
        for (topic_id, index), (partition, proposal) in proposals.items():
            members = [
                AlterPartitionRequest.Topic.Partition.BrokerState(broker_id=broker, broker_epoch=epoch)
                for broker, epoch in partition.isr_member_epochs()
            ]
            topics.setdefault(topic_id, []).append(
                AlterPartitionRequest.Topic.Partition(
                    partition_index=index,
                    leader_epoch=proposal.leader_epoch,
                    new_isr_with_epochs=members,
                    partition_epoch=proposal.partition_epoch,
                )
            )
        return AlterPartitionRequest(
            broker_id=self.me,
            broker_epoch=self.broker_epoch(),
            topics=[
                AlterPartitionRequest.Topic(topic_id=topic_id, partitions=partitions)
                for topic_id, partitions in topics.items()
            ],
        )

    def _apply_result(
        self, partition: Partition, proposal: Proposal, result: AlterPartitionResponse.Topic.Partition
    ) -> bool:
        """Apply the response for one partition.  Return False if the proposal must be sent again.

        After most errors the partition keeps its proposal, because an earlier attempt may have succeeded.  So its high
        watermark goes on waiting for the members of both the old and the proposed set.
        """
        error = error_named(result.error_code)
        if error is ErrorCode.NONE:
            partition.isr_decided(result.leader_epoch, result.partition_epoch, result.isr, self.now_ms())
        elif error is ErrorCode.INELIGIBLE_REPLICA:  # a member is fenced, is stopping, or was restarted
            logger.info("%r: %s refused: %s", partition, proposal.isr, error.name)
            partition.isr_refused(proposal, self.now_ms())
        else:
            return error in OVERTAKEN
        return True
