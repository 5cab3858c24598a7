"""The changes of a coordinator that are not committed yet.  Their responses wait here for the high watermark.

    add(records, ...)      queues a change
    take(bytes_max)     -> records of as many changes as one batch holds: the owner appends them ...
    appended(end)          ... and says where the log ends now, or `refused(error)`
    committed(watermark)   changes below the watermark are applied and answered

A change becomes visible only when it is committed.  Otherwise a client could read an offset that the next coordinator
does not know, and the offset would move backwards (the simulator has this as a planted bug).  It also means that a
refused change needs no undo.  Only groups of the consumer protocol change their memory first (consumer_protocol/changes.py).

    ----- committed ------|---- appended, waiting ----|---- to be appended ----
                     high watermark                log end

A change that waits for too long is answered with an error, but its records are in the log: it is applied if they are
committed after all.

Source: Kafka `CoordinatorRuntime` (deferred events, write timeouts).
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import NamedTuple

from minikafka.records.record import Record
from minikafka.wire.errors import ErrorCode
from serving.background import isolated

RECORD_OVERHEAD = 40
"""Bytes that a record takes in a batch beside its key and value, at most."""

OnOutcome = Callable[[ErrorCode], None]
"""A callback that answers a request: it gets NONE if the change is committed, or else the error."""

Ended = Callable[[bool], None]


def nothing(committed: bool) -> None:
    """Do nothing.  This is the `ended` callback of a change that has nothing to apply."""


class InTransaction(NamedTuple):
    """The producer to whose transaction some records belong, and whether they are the marker that ends it."""

    producer_id: int
    producer_epoch: int
    is_marker: bool = False


class Write:
    """One change: its records and its two callbacks.

    on_result(error)  answers the request: NONE if the change is committed, or an error, perhaps before the outcome is known
    ended(committed)  called when the outcome is final, just before `on_result` unless that has timed out
    """

    __slots__ = ("deadline_ms", "end_offset", "ended", "on_result", "records", "size", "transaction")

    def __init__(self, records: Sequence[Record], ended: Ended, on_result: OnOutcome, deadline_ms: int) -> None:
        self.records = records
        self.ended = ended
        self.on_result: OnOutcome | None = on_result
        self.deadline_ms = deadline_ms
        self.end_offset = -1
        self.transaction: InTransaction | None = None
        self.size = sum(RECORD_OVERHEAD + len(key or b"") + len(value or b"") for key, value, *_ in records)

    def end(self, error: ErrorCode) -> None:
        """Report whether the records were committed, then answer the request."""
        self.ended(error is ErrorCode.NONE)
        self.answer(error)

    def answer(self, error: ErrorCode) -> None:
        """Answer the request that waits for this write, unless it has its answer already."""
        on_result = self.on_result
        self.on_result = None
        if on_result is not None:
            on_result(error)


class Writes:
    """The changes of one coordinator.

    timeout_ms   how long a change may wait for its commit
    """

    def __init__(self, timeout_ms: int) -> None:
        self.timeout_ms = timeout_ms
        self._to_append: deque[Write] = deque()
        self._taken: list[Write] = []
        self._uncommitted: deque[Write] = deque()
        self._by_deadline: deque[Write] = deque()  # all have the same timeout, so this stays sorted

    def __len__(self) -> int:
        return len(self._to_append) + len(self._taken) + len(self._uncommitted)

    @property
    def to_append(self) -> bool:
        """Whether there is something to `take` now."""
        return bool(self._to_append) and not self._taken

    @property
    def taken_transaction(self) -> InTransaction | None:
        """The transaction of the records that `take` has just returned, if they belong to one."""
        return self._taken[0].transaction if self._taken else None

    def add(
        self,
        records: Sequence[Record],
        now_ms: int,
        on_result: OnOutcome,
        ended: Ended = nothing,
        transaction: InTransaction | None = None,
    ) -> None:
        """Queue a change.  A change without records only waits for all earlier changes."""
        write = Write(records, ended, on_result, now_ms + self.timeout_ms)
        write.transaction = transaction
        if not records and not self._to_append and not self._taken:
            if not self._uncommitted:
                write.end(ErrorCode.NONE)
                return
            write.end_offset = self._uncommitted[-1].end_offset
            self._uncommitted.append(write)
        else:
            self._to_append.append(write)
        self._by_deadline.append(write)

    def take(self, bytes_max: int) -> list[Record]:
        """Return the records to append as one batch.  If there are any, call `appended` or `refused` next.

        A change that is too large for a batch is returned alone, so that the log refuses no other change with it.
        """
        if self._taken:  # called again from within the append
            return []
        size = 0
        records: list[Record] = []
        waiting = self._to_append
        while waiting and (not size or size + waiting[0].size <= bytes_max):
            if self._taken and waiting[0].records and (self.taken_transaction or waiting[0].transaction):
                break  # the header of a batch names one producer for all its records
            write = waiting.popleft()
            size += write.size
            records += write.records
            self._taken.append(write)
        return records

    def appended(self, end_offset: int) -> None:
        """Note that the records returned by `take` are in the log, which now ends at `end_offset`."""
        taken = self._taken
        self._taken = []
        for write in taken:
            write.end_offset = end_offset
            write.records = ()
        self._uncommitted.extend(taken)

    def refused(self, error: ErrorCode) -> None:
        """Fail the changes returned by `take`, because the log refused their records."""
        taken = self._taken
        self._taken = []
        for write in reversed(taken):  # a change that is undone may build on an earlier one
            write.end(error)

    def committed(self, high_watermark: int) -> None:
        """Apply and answer the changes below `high_watermark`."""
        waiting = self._uncommitted
        while waiting and waiting[0].end_offset <= high_watermark:
            waiting.popleft().end(ErrorCode.NONE)

    @property
    def next_ms(self) -> int | None:
        """The time when the next change times out."""
        waiting = self._by_deadline
        while waiting and waiting[0].on_result is None:
            waiting.popleft()
        return waiting[0].deadline_ms if waiting else None

    def expire(self, now_ms: int) -> None:
        """Answer the changes that have waited too long with REQUEST_TIMED_OUT."""
        while (next_ms := self.next_ms) is not None:
            if next_ms > now_ms:
                break
            write = self._by_deadline.popleft()
            with isolated("the timeout of a coordinator's write"):
                write.answer(ErrorCode.REQUEST_TIMED_OUT)

    def fail(self, error: ErrorCode) -> None:
        """Fail all changes, because another broker is the coordinator now."""
        everything = [*self._uncommitted, *self._taken, *self._to_append]
        self._uncommitted.clear()
        self._taken.clear()
        self._to_append.clear()
        self._by_deadline.clear()
        for write in everything:
            write.end(error)
