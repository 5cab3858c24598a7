"""A consumer that reads its assigned partitions, and commits its positions to the coordinator.

    poll ──> must we join?  commit what was read, revoke the partitions, join, begin at the committed offsets ──> fetch
        └──> every `commit_every_s`: commit

Records that `poll` has returned are committed by the next poll at the earliest.  So if a consumer dies, some records
are read again (at least once).  Committing before returning them would lose some instead (at most once).
Leaving the `async with` block commits too.  If an exception ends it, the records of the last poll are not committed.

Source: Kafka's `ConsumerCoordinator`.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from types import TracebackType

from minikafka.client import admin
from minikafka.client.cluster import Cluster
from minikafka.client.consumer import Consumed, Consumer, ConsumerSettings, topic_partition_of
from minikafka.client.group_member import AGAIN, GroupMember, MemberSettings
from minikafka.client.offsets import EARLIEST, LATEST, TopicPartition
from minikafka.client.outcomes import InDoubt
from minikafka.wire.errors import ErrorCode, KafkaError

LOOK_S = 0.1
"""How long a poll fetches before it looks again whether a heartbeat asked us to join."""
_LAST_COMMIT_S = 5.0
"""How long a consumer that is cancelled, or that fails, may take to commit and to leave its group."""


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
        self.on_failed_commit: Callable[[KafkaError], None] = lambda _: None
        """Is called if an automatic commit fails.  The consumer goes on, but its records may be read again."""
        self.is_joining = False
        """Whether a poll waits for a rebalance, or for the offsets at which it goes on."""
        self._commit_due = 0.0
        self._committing: asyncio.Task[None] | None = None  # the periodic commit
        self._keeps_failing = False  # whether a periodic commit has failed since the last success
        self._doubts_at_last_commit = cluster.changes_in_doubt
        self._unfinished: list[Consumed] = []  # the records of the last poll, which the caller may still be processing
        self._first_counts: dict[str, int] = {}  # how many partitions each topic had at our first join

    async def __aenter__(self) -> GroupConsumer:
        self.background.start(self.member.beat_for_ever(), "heartbeats")
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:
            first_offsets = {topic_partition_of(record): record.offset for record in reversed(self._unfinished)}
            for partition, offset in first_offsets.items():
                self.seek(partition, offset)

        # A normal end waits for the coordinator as long as any request does.  A failure or Ctrl-C waits only briefly.
        closing = asyncio.create_task(self.close())
        try:
            if error is None:
                await asyncio.wait([closing])
        finally:
            await asyncio.wait([closing], timeout=_LAST_COMMIT_S)
            closing.cancel()
            with suppress(asyncio.CancelledError):
                await closing

    async def close(self) -> None:
        """Stop fetching, commit, and leave the group."""
        await super().close()
        try:
            await self._commit_before_rebalance()
        except asyncio.CancelledError:
            self._report_failed_commit(
                KafkaError(ErrorCode.REQUEST_TIMED_OUT, "no coordinator has confirmed the commit")
            )
            raise
        with suppress(KafkaError):  # if this fails, the session expires later
            await self.member.leave()

    async def poll(self, timeout_s: float, max_records: int = 500) -> list[Consumed]:
        """Return the next records, like Consumer.poll.  `timeout_s` starts again after a join.  Raises KafkaError."""
        self._unfinished = []
        deadline = self._loop.time() + timeout_s
        while True:
            if self.member.failure is not None:
                raise self.member.failure
            if self.member.has_unassigned_partitions():
                self.member.must_join = True
            if self.member.must_join:
                self.is_joining = True
                await self._join()
                self.is_joining = False
                deadline = self._loop.time() + timeout_s
            if self.commit_every_s is not None and self._loop.time() >= self._commit_due:
                await self._start_periodic_commit(self.commit_every_s)
            remaining_s = max(deadline - self._loop.time(), 0.0)
            records = await super().poll(min(remaining_s, LOOK_S), max_records)
            if records or self._loop.time() >= deadline:
                self._unfinished = list(records)
                return records

    def put_back(self, records: Sequence[Consumed]) -> None:
        """Put records back, like Consumer.put_back.  The other records of the latest poll count as processed."""
        super().put_back(records)
        self._unfinished = []

    async def commit(self) -> None:
        """Commit the positions.  Raises KafkaError, with a code in AGAIN if the assignment is no longer ours."""
        self._unfinished = []
        if self._committing is not None:
            self._committing.cancel()  # its retries would overwrite these offsets with older ones
            await asyncio.wait([self._committing])
            self._committing = None
        await self._commit(self._uncommitted())

    def _uncommitted(self) -> dict[TopicPartition, int]:
        """Return the positions that have moved since the last commit."""
        return {
            partition: offset for partition, offset in self.positions.items() if self.committed.get(partition) != offset
        }

    async def _commit(self, offsets: dict[TopicPartition, int]) -> None:
        if not offsets:
            return
        member = self.member
        await admin.commit_offsets(
            self.cluster,
            member.group,
            offsets,
            generation=member.generation,
            member_id=member.member_id,
            instance_id=member.settings.instance_id,
        )
        self.committed.update(offsets)
        self._keeps_failing = False
        self._doubts_at_last_commit = self.cluster.changes_in_doubt

    async def _start_periodic_commit(self, every_s: float) -> None:
        """Commit in the background, so that a coordinator that fails does not hold up the records."""
        self._commit_due = self._loop.time() + every_s
        if self._committing is None or self._committing.done():
            self._committing = self.background.start(self._commit_quietly(self._uncommitted()), "commit")
            await asyncio.wait([self._committing], timeout=LOOK_S)

    async def _commit_quietly(self, offsets: dict[TopicPartition, int]) -> None:
        """Commit, and go on after retriable errors.  The next commit, or the partition's next owner, makes up for them."""
        try:
            await self._commit(offsets)
        except KafkaError as error:
            if error.code in AGAIN:
                self.member.must_join = True
            elif not error.code.retriable:
                self.member.failure = error
            elif not self._keeps_failing:
                self._keeps_failing = True
                self._report_failed_commit(error)

    async def _commit_before_rebalance(self) -> None:
        """Commit, also while a rebalance is being prepared.  If that fails, others read again what we have read."""
        if self.commit_every_s is None:
            return
        if self.member.generation < 0:
            if self._uncommitted():
                self._report_failed_commit(KafkaError(ErrorCode.UNKNOWN_MEMBER_ID))
            return
        try:
            await self.commit()
        except KafkaError as error:
            self._report_failed_commit(error)

    def _report_failed_commit(self, error: KafkaError) -> None:
        is_in_doubt = self.cluster.changes_in_doubt > self._doubts_at_last_commit
        self.on_failed_commit(InDoubt(error.code, str(error)) if is_in_doubt else error)

    async def _join(self) -> None:
        """Give up all partitions, join the next generation, and go on at the group's committed offsets."""
        member = self.member
        await self._commit_before_rebalance()
        await self.assign({})
        assignment = await member.join()
        await self._wait_for_metadata(assignment)
        known = await admin.committed_offsets(self.cluster, member.group, assignment) if assignment else {}
        committed = {partition: known[partition].offset for partition in assignment if partition in known}

        # A partition without a committed offset begins where the setting `reset` says.
        reset = self.settings.reset
        uncommitted = [partition for partition in assignment if partition not in committed]
        if reset is None and uncommitted:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, f"nothing is committed for {uncommitted}")
        default = LATEST if reset is None else reset
        starts = {partition: committed.get(partition, default) for partition in assignment}

        # A partition that was added while we ran has only new records, so LATEST would skip some.
        for topic, index in uncommitted:
            if topic in self._first_counts and index >= self._first_counts[topic]:
                starts[topic, index] = EARLIEST
        await self.assign(starts)
        for name, metadata in self.cluster.topics.items():
            self._first_counts.setdefault(name, len(metadata.partitions))
        self.committed = committed
        self._commit_due = self._loop.time() + (self.commit_every_s or 0.0)

    async def _wait_for_metadata(self, assignment: list[TopicPartition]) -> None:
        """Refresh the metadata if the leader has assigned added partitions that we do not know yet.  Raises KafkaError."""

        async def attempt() -> None:
            topics = self.cluster.topics
            stale = {name for name, index in assignment if name in topics and index >= len(topics[name].partitions)}
            if stale:
                await self.cluster.refresh(sorted(stale))
                raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"{min(stale)} lacks an assigned partition")

        await self.cluster.retrying(attempt)
