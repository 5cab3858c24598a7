"""Requests that cannot be answered yet: produces that wait for replicas, fetches that wait for records.

Kafka calls this the purgatory.  A waiting request is an object with a deadline, not a task.  A produce waits in a
queue of each of its partitions, ordered by offset, so a rising high watermark only looks at the head.  A fetch watches
its partitions and is tried again when one of them changes.  A request is answered once, at its deadline at the latest.

    Deadlines     one heap for all requests, and one timer of the event loop, set to the earliest deadline

Cancelled entries stay in the heap until they are due, or until they make up more than half of it.

Source: Kafka `DelayedOperationPurgatory`, `DelayedProduce`, `DelayedFetch`.
"""

import heapq
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from minikafka.wire.errors import ErrorCode
from serving.background import isolated

if TYPE_CHECKING:
    from minikafka.replication.partition import Partition

COMPACT_FROM = 1000  # so many cancelled entries may always stay in the heap


def _nothing() -> None:
    pass


class Deadline:
    """A timer that calls `due()` at `at_ms`, unless `done` by then."""

    __slots__ = ("at_ms", "done", "due")

    def __init__(self, at_ms: int, due: Callable[[], None]) -> None:
        self.at_ms = at_ms
        self.due = due
        self.done = False


class Deadlines:
    """The deadlines of all waiting requests.  `wake_at(ms)` is called when the earliest time has changed."""

    def __init__(self, wake_at: Callable[[int], None]) -> None:
        self._heap: list[tuple[int, int, Deadline]] = []
        self._number = 0  # equal times keep their order
        self._wake_at = wake_at
        self._cancelled = 0

    def __len__(self) -> int:
        return len(self._heap) - self._cancelled

    def add(self, at_ms: int, due: Callable[[], None]) -> Deadline:
        """Have `due` called at `at_ms`, and return a deadline that can be cancelled."""
        deadline = Deadline(at_ms, due)
        self._number += 1
        heap = self._heap
        heapq.heappush(heap, (at_ms, self._number, deadline))
        _, _, earliest = heap[0]
        if earliest is deadline:
            self._wake_at(at_ms)
        return deadline

    def cancel(self, deadline: Deadline) -> None:
        """Cancel the deadline of a request that was answered."""
        if deadline.done:
            return
        deadline.done = True
        deadline.due = _nothing  # the deadline stays in the heap, and must not keep its request
        self._cancelled += 1
        if self._cancelled > COMPACT_FROM and self._cancelled * 2 > len(self._heap):
            self._heap = [(at_ms, number, each) for at_ms, number, each in self._heap if not each.done]
            heapq.heapify(self._heap)
            self._cancelled = 0

    def expire(self, now_ms: int) -> None:
        """Run the callbacks that are due, even if some of them raise.  Call this at the time last given to `wake_at`."""
        while self._heap:
            at_ms, _, deadline = self._heap[0]
            if at_ms > now_ms and not deadline.done:
                self._wake_at(at_ms)
                return
            heapq.heappop(self._heap)
            if deadline.done:
                self._cancelled -= 1
                continue
            deadline.done = True
            with isolated("a deadline"):
                deadline.due()


class WaitingProduce:
    """A produce with acks=all whose records are appended: one outcome for each partition, then one response.

    outcome(part, error)   called for each part of the response that was waited for
    finish()               called once, when all are known
    any_failed             whether the outcome of at least one part is an error
    """

    __slots__ = ("_deadline", "_deadlines", "_finish", "_outcome", "_pending", "any_failed")

    def __init__(
        self, deadlines: Deadlines, outcome: Callable[[Any, ErrorCode], None], finish: Callable[[], None]
    ) -> None:
        self._deadlines = deadlines
        self._deadline: Deadline | None = None
        self._outcome = outcome
        self._finish = finish
        self._pending: dict[int, Any] = {}  # by identity
        self.any_failed = False

    def wait_for(self, part: Any, partition: Partition, end_offset: int) -> bool:
        """Make `part` wait until `partition` is committed up to `end_offset`.  Return False if it is already."""

        def on_outcome(error: ErrorCode) -> None:
            """Record that the partition is committed or has failed.  The last outcome ends the wait."""
            if self._pending.pop(id(part), None) is None:
                return  # timed out before
            if error is ErrorCode.NONE and partition.under_min_isr:
                error = ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND
            if error is not ErrorCode.NONE:
                self.any_failed = True
            self._outcome(part, error)
            if not self._pending:
                self._end()

        if not partition.when_committed(end_offset, on_outcome):
            return False
        self._pending[id(part)] = part
        return True

    def begin(self, now_ms: int, timeout_ms: int) -> None:
        """Start the timeout.  Call this after the last `wait_for`."""
        if self._pending:
            self._deadline = self._deadlines.add(now_ms + max(timeout_ms, 0), self._timed_out)
        else:  # committed while the rest was appended
            self._finish()

    def _timed_out(self) -> None:
        """Answer the pending parts with REQUEST_TIMED_OUT.  Their records are in the log, and may still be committed."""
        pending = self._pending
        self._pending = {}
        self.any_failed = True
        for part in pending.values():
            self._outcome(part, ErrorCode.REQUEST_TIMED_OUT)
        self._finish()

    def _end(self) -> None:
        """Cancel the timeout and send the response.  If `begin` has not run yet, it will send it."""
        if self._deadline is not None:
            self._deadlines.cancel(self._deadline)
            self._finish()


class WaitingFetch:
    """A fetch that found too few records.

    `attempt(last)` tries to answer it, and returns whether it did.  If `last` is true, it must answer.
    """

    __slots__ = ("_attempt", "_deadline", "_deadlines", "_partitions")

    def __init__(
        self,
        deadlines: Deadlines,
        partitions: Iterable[Partition],
        attempt: Callable[[bool], bool],
        now_ms: int,
        max_wait_ms: int,
    ) -> None:
        self._deadlines = deadlines
        self._attempt = attempt
        self._partitions = list(partitions)
        for partition in self._partitions:
            partition.watchers[self] = None
        self._deadline = deadlines.add(now_ms + max_wait_ms, self._due)

    @property
    def is_over(self) -> bool:
        return self._deadline.done

    def appended(self, partition: Partition) -> None:
        """Do nothing: a consumer reads only committed records."""

    def committed(self, partition: Partition) -> None:
        """Try to answer the fetch, because `partition` has more to read or has moved."""
        if not self._deadline.done and self._attempt(False):
            self.cancel()

    moved = committed

    def cancel(self) -> None:
        """Stop waiting: cancel the deadline, and stop watching the partitions."""
        self._deadlines.cancel(self._deadline)
        self._forget()

    def _due(self) -> None:
        self._forget()
        self._attempt(True)

    def _forget(self) -> None:
        for partition in self._partitions:
            partition.watchers.pop(self, None)
