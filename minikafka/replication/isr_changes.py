"""Asking the controller to change in-sync sets: one request at a time, with every partition that needs a change.

A partition has at most one proposal.  It is sent until it is answered or outdated.  An accepted set arrives twice: with
the response, and through the metadata log.  The first to arrive counts; the partition epoch shows which state is newer.

    error                       the controller knows        then
    none                        the same as we do           the proposed set is in effect
    INELIGIBLE_REPLICA          that a member may not join  the set stays as it was
    in `OVERTAKEN`              something newer             the metadata log will tell us, too
    NOT_CONTROLLER, others      less than we do             ask again: this controller was replaced while it was paused

Source: KIP-497; Kafka `AlterPartitionManager`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from itertools import islice

from minikafka.network.controller_channel import ControllerChannel, ControllerUnavailable
from minikafka.replication.partition import Partition, Proposal
from minikafka.wire.errors import ErrorCode, error_named
from minikafka.wire.messages.controller import AlterPartitionRequest, AlterPartitionResponse

logger = logging.getLogger("minikafka.isr")

Key = tuple[bytes, int]
OVERTAKEN = frozenset(
    {
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.INVALID_UPDATE_VERSION,
        ErrorCode.INVALID_REQUEST,
        ErrorCode.NEW_LEADER_ELECTED,
    }
)
ANSWER_S = 1.0  # the timeout of a request to the controller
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
        self._wanted: dict[Key, Partition] = {}
        self._has_proposals = asyncio.Event()

    def want(self, partition: Partition) -> None:
        """Queue the new `partition.proposal` for the next request."""
        self._wanted[partition.topic_id, partition.index] = partition
        self._has_proposals.set()

    async def run(self) -> None:
        """Send the queued proposals to the controller, until the task is cancelled."""
        while True:
            await self._has_proposals.wait()
            wanted = {key: self._wanted.pop(key) for key in list(islice(self._wanted, PROPOSALS_MAX))}
            if not self._wanted:
                self._has_proposals.clear()
            asked = {key: (each, each.proposal) for key, each in wanted.items() if each.leading and each.proposal}
            if asked and (again := await self._ask(asked)):
                self._wanted = {**{key: wanted[key] for key in again}, **self._wanted}
                self._has_proposals.set()
                await asyncio.sleep(RETRY_S)

    async def _ask(self, asked: dict[Key, tuple[Partition, Proposal]]) -> list[Key]:
        """Send one AlterPartition and apply its response.  Return the partitions whose proposals must be sent again."""
        topics: dict[bytes, list[AlterPartitionRequest.Topic.Partition]] = {}
        for (topic_id, index), (partition, proposal) in asked.items():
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
        request = AlterPartitionRequest(
            broker_id=self.me,
            broker_epoch=self.broker_epoch(),
            topics=[AlterPartitionRequest.Topic(topic_id=each, partitions=parts) for each, parts in topics.items()],
        )
        try:
            response = await self.channel.call(request, 2 * ANSWER_S, try_s=ANSWER_S)
        except ControllerUnavailable:
            return list(asked)
        if response.error_code:
            logger.info("The controller refuses our ISR changes: %s", error_named(response.error_code).name)
            return list(asked)
        again = []
        for topic in response.topics:
            for decided in topic.partitions:
                key = topic.topic_id, decided.partition_index
                if key in asked and not self._decided(*asked[key], decided):
                    again.append(key)
        return again

    def _decided(
        self, partition: Partition, proposal: Proposal, decided: AlterPartitionResponse.Topic.Partition
    ) -> bool:
        """Apply the response for one partition.  Return False if the proposal must be sent again.

        Until the outcome is known, the larger of the two sets counts, because an earlier attempt may have succeeded.
        """
        error = error_named(decided.error_code)
        if error is ErrorCode.NONE:
            partition.isr_decided(decided.leader_epoch, decided.partition_epoch, decided.isr, self.now_ms())
        elif error is ErrorCode.INELIGIBLE_REPLICA:  # a member is fenced, is stopping, or was restarted
            logger.info("%r: %s refused: %s", partition, proposal.isr, error.name)
            partition.isr_refused(proposal, self.now_ms())
        else:
            return error in OVERTAKEN
        return True
