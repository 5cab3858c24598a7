"""A consumer that reads its assigned partitions, and commits its positions to the coordinator.

    poll ──> must we join?  commit what was read, revoke the partitions, join, begin at the committed offsets ──> fetch
        └──> every `commit_every_s`: commit

Records that `poll` has returned are committed by the next poll at the earliest.  So if a consumer dies, some records
are read again (at least once).  Committing before returning them would lose some instead (at most once).

Source: Kafka's `ConsumerCoordinator`.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from minikafka.client import admin
from minikafka.client.cluster import Cluster
from minikafka.client.consumer import Consumed, Consumer, ConsumerSettings
from minikafka.client.group_member import AGAIN, GroupMember, MemberSettings
from minikafka.client.offsets import LATEST, TopicPartition
from minikafka.wire.errors import ErrorCode, KafkaError

LOOK_S = 0.1
"""How long a poll fetches before it looks again whether a heartbeat asked us to join."""


class GroupConsumer(Consumer):
    """A consumer in a group.  Use it as `async with GroupConsumer(cluster, group, topics) as consumer`.

    It joins the group only when it is polled.  If `commit_every_s` is None, only `commit` commits offsets.
    """

    def __init__(
        self,
        cluster: Cluster,
        group: str,
        topics: Sequence[str],
        settings: ConsumerSettings | None = None,
        member: MemberSettings | None = None,
        commit_every_s: float | None = 5.0,
    ) -> None:
        super().__init__(cluster, settings)
        self.member = GroupMember(cluster, group, topics, member)
        self.commit_every_s = commit_every_s
        self.committed: dict[TopicPartition, int] = {}
        self._commit_due = 0.0

    async def __aenter__(self) -> GroupConsumer:
        self.background.start(self.member.beat_for_ever(), "heartbeats")
        return self

    async def close(self) -> None:
        """Stop fetching, commit, and leave the group."""
        await super().close()
        await self._commit_before_rebalance()
        with suppress(KafkaError):  # if this fails, the session expires later
            await self.member.leave()

    async def poll(self, timeout_s: float, max_records: int = 500) -> list[Consumed]:
        """Return the next records, like Consumer.poll.  `timeout_s` starts again after a join.  Raises KafkaError."""
        deadline = self._loop.time() + timeout_s
        while True:
            if self.member.failure is not None:
                raise self.member.failure
            if self.member.must_join:
                await self._join()
                deadline = self._loop.time() + timeout_s
            if self.commit_every_s is not None and self._loop.time() >= self._commit_due:
                await self._commit_quietly()
            remaining_s = max(deadline - self._loop.time(), 0.0)
            records = await super().poll(min(remaining_s, LOOK_S), max_records)
            if records or self._loop.time() >= deadline:
                return records

    async def commit(self) -> None:
        """Commit the positions.  Raises KafkaError, with a code in AGAIN if the assignment is no longer ours."""
        moved = {
            partition: offset for partition, offset in self.positions.items() if self.committed.get(partition) != offset
        }
        if not moved:
            return
        member = self.member
        await admin.commit_offsets(
            self.cluster,
            member.group,
            moved,
            generation=member.generation,
            member_id=member.member_id,
            instance_id=member.settings.instance_id,
        )
        self.committed.update(moved)

    async def _commit_quietly(self) -> None:
        """Commit, and ignore retriable errors.  The next commit, or the partition's next owner, makes up for them."""
        assert self.commit_every_s is not None
        self._commit_due = self._loop.time() + self.commit_every_s
        try:
            await self.commit()
        except KafkaError as error:
            if error.code in AGAIN:
                self.member.must_join = True
            elif not error.code.retriable:
                raise

    async def _commit_before_rebalance(self) -> None:
        """Commit, also while a rebalance is being prepared.  If that fails, others read again what we have read."""
        if self.member.generation >= 0 and self.commit_every_s is not None:
            with suppress(KafkaError):
                await self.commit()

    async def _join(self) -> None:
        """Give up all partitions, join the next generation, and go on at the group's committed offsets."""
        member = self.member
        await self._commit_before_rebalance()
        await self.assign({})
        assignment = await member.join()
        known = await admin.committed_offsets(self.cluster, member.group, assignment) if assignment else {}
        committed = {partition: known[partition].offset for partition in assignment if partition in known}

        # A partition without a committed offset begins where the setting `reset` says.
        reset = self.settings.reset
        uncommitted = [partition for partition in assignment if partition not in committed]
        if reset is None and uncommitted:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, f"nothing is committed for {uncommitted}")
        default = LATEST if reset is None else reset
        await self.assign({partition: committed.get(partition, default) for partition in assignment})
        self.committed = committed
        self._commit_due = self._loop.time() + (self.commit_every_s or 0.0)
