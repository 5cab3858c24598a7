"""The coordinator of the transactional ids that one partition of __transaction_state keeps.  It has no clock and no socket.

    request --> rules.py --> record --> committed --> the state changes, the request is answered
                                            |
                            a Prepare state +--> `decided` ... the owner writes markers ... `markers_written` --> Complete

This is a two-phase commit whose decision is a replicated record.  No marker is written before that record is committed.
After that the outcome cannot change: a coordinator that takes over finds the record, and has the markers written again.

An id is *busy* while one of its records is not committed, and while its markers are being written.  Kafka answers
CONCURRENT_TRANSACTIONS then, and the client asks again after a pause.  Here the request waits, which saves the pause.

Source: KIP-98; Kafka `TransactionCoordinator`, `TransactionStateManager`.  Next: markers.py.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress

from minikafka.groups.coordinator import REFUSALS, Phase
from minikafka.groups.responses import client_error_for
from minikafka.groups.timers import Moment, Timers
from minikafka.groups.writes import OnOutcome, Writes
from minikafka.records.batch import BadBatch, Buffer, read_records, walk
from minikafka.records.coordinator import decode_transaction_key
from minikafka.records.record import Record
from minikafka.transactions import rules
from minikafka.transactions.state import PREPARED, State, Transaction, record_of, transaction_from
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.types import WireError

WRITE_TIMEOUT_MS = 5000
BUSY_WAIT_MS = 500
"""How long requests wait for a busy id before they are answered with CONCURRENT_TRANSACTIONS."""
RETRY_MS = 200
"""The pause before the coordinator repeats a change of its own that could not be written."""
WALL_CLOCK_CHECK_MS = 10_000
"""How often the deadlines are compared with the wall clock, which may jump ahead of the timers."""
BATCH_BYTES_MAX = 64 * 1024

Rule = Callable[[Transaction | None], Transaction]
"""A request, as a function of rules.py with all arguments but the state filled in."""
Outcome = Transaction | ErrorCode
Answer = Callable[[Outcome], None]


class TransactionCoordinator:
    """The state machine.  coordinator_log.py connects it to its log, as it does a group coordinator.

    expiration_ms   how long an id without an open transaction is remembered
    write_ms        how long a request waits until its change is committed
    transactions    the committed state of each transactional id
    decided         ids and Prepare states whose markers the owner must have written
    """

    def __init__(self, expiration_ms: int, new_id: rules.NewId, write_ms: int = WRITE_TIMEOUT_MS) -> None:
        self.expiration_ms = expiration_ms
        self.new_id = new_id
        self.phase = Phase.LOADING
        self.now = Moment(0, 0)
        self.transactions: dict[str, Transaction] = {}
        self.decided: deque[tuple[str, Transaction]] = deque()
        self._writes = Writes(write_ms)
        self._timers = Timers()
        self._wall_timers = Timers()  # by transactional id; their times are those of the wall clock
        self._writing: set[str] = set()
        self._waiting: dict[str, deque[tuple[Rule, Answer]]] = {}
        self._loaded: dict[bytes, bytes] = {}

    def check(self) -> None:
        """Raise COORDINATOR_LOAD_IN_PROGRESS or NOT_COORDINATOR unless this coordinator is active."""
        if self.phase is not Phase.ACTIVE:
            raise KafkaError(REFUSALS[self.phase])

    # -- requests -----------------------------------------------------------------------------------------------------

    def request(self, transactional_id: str, rule: Rule, now: Moment, answer: Answer) -> None:
        """Apply `rule` as soon as the id is not busy.  Answer with the new state once it is committed, or with an error."""
        self.now = now
        if self.phase is not Phase.ACTIVE:
            answer(REFUSALS[self.phase])
        elif transactional_id in self._waiting:
            self._waiting[transactional_id].append((rule, answer))
        elif self._is_busy(transactional_id):
            self._waiting[transactional_id] = deque([(rule, answer)])
            self._set_timer(self._give_up_waiting, transactional_id, BUSY_WAIT_MS)
        else:
            self._decide(transactional_id, rule, answer)

    def _is_busy(self, transactional_id: str) -> bool:
        current = self.transactions.get(transactional_id)
        return transactional_id in self._writing or (current is not None and current.state in PREPARED)

    def _decide(self, transactional_id: str, rule: Rule, respond: Answer) -> None:
        """Apply `rule` to the transaction.  If that changes it, respond only when the write has an outcome."""
        current = self.transactions.get(transactional_id)
        try:
            changed = rule(current)
        except KafkaError as error:
            respond(error.code)
            return
        if changed is current:
            respond(changed)
        else:
            self._write(transactional_id, changed, lambda error: respond(client_error_for(error) if error else changed))

    def _serve_waiting(self, transactional_id: str) -> None:
        """Decide the requests that wait for a transactional id, until one of them makes it busy again."""
        while self._waiting.get(transactional_id) and not self._is_busy(transactional_id):
            waiting = self._waiting[transactional_id]
            rule, response = waiting.popleft()
            if not waiting:
                del self._waiting[transactional_id]
            self._decide(transactional_id, rule, response)

    def _give_up_waiting(self, transactional_id: str, error: ErrorCode = ErrorCode.CONCURRENT_TRANSACTIONS) -> None:
        for _, respond in self._waiting.pop(transactional_id, ()):
            respond(error)

    # -- changes ------------------------------------------------------------------------------------------------------

    def _write(
        self, transactional_id: str, changed: Transaction | None, on_outcome: OnOutcome = lambda error: None
    ) -> None:
        """Queue the record of a new state; None forgets the id.  The id is busy until the record's fate is known."""
        if changed is not None:
            changed = changed._replace(updated_ms=self.now.wall_ms)

        def ended(committed: bool) -> None:
            self._writing.remove(transactional_id)
            if committed and changed is not None:
                self._apply_state(transactional_id, changed)
            elif committed:
                del self.transactions[transactional_id]
            self._serve_waiting(transactional_id)

        record = record_of(transactional_id, changed)  # an id that is too long raises here, and is not kept
        self._writing.add(transactional_id)
        self._writes.add([record], self.now.now_ms, on_outcome, ended)

    def _apply_state(self, transactional_id: str, transaction: Transaction) -> None:
        """Take over a committed state, and arrange for what follows it if no request comes."""
        self.transactions[transactional_id] = transaction
        self._timers.cancel((self._advance, transactional_id))
        self._wall_timers.cancel(transactional_id)
        if transaction.state in PREPARED:
            self.decided.append((transactional_id, transaction))
        elif transaction.state is State.ONGOING:
            self._expire_after(transactional_id, transaction.started_ms, transaction.timeout_ms)
        else:
            self._expire_after(transactional_id, transaction.updated_ms, self.expiration_ms)

    def _expire_after(self, transactional_id: str, since_ms: int, timeout_ms: int) -> None:
        """Call `_advance` when `timeout_ms` have passed since the wall time `since_ms`, by either of the two clocks.

        One clock is not enough: running time stands still while the machine sleeps, and the wall clock may be set back.
        """
        deadline_ms = since_ms + timeout_ms
        self._wall_timers.set(transactional_id, deadline_ms, lambda: self._advance(transactional_id))
        left_ms = deadline_ms - self.now.wall_ms
        self._set_timer(self._advance, transactional_id, min(left_ms, timeout_ms))

    def markers_written(self, transactional_id: str, now: Moment) -> None:
        """Complete a transaction from `decided`, whose markers are now committed in all its partitions."""
        self.now = now
        if self.phase is Phase.ACTIVE:
            self._advance(transactional_id)

    def _advance(self, transactional_id: str) -> None:
        """Make the change that no client asks for: complete a transaction, abort a late one, or forget an idle id."""
        current = self.transactions.get(transactional_id)
        if current is None:
            return
        self._wall_timers.cancel(transactional_id)
        self._set_timer(self._advance, transactional_id, RETRY_MS)  # the next committed state cancels this
        if transactional_id in self._writing:
            return
        if current.state in PREPARED:
            self._write(transactional_id, rules.complete(current))
        elif current.state is State.ONGOING:
            with suppress(KafkaError):  # no producer id is at hand yet
                self._write(transactional_id, rules.fence(current, self.new_id))
        else:
            self._write(transactional_id, None)

    def _set_timer(self, action: Callable[[str], None], transactional_id: str, after_ms: int) -> None:
        self._timers.set((action, transactional_id), self.now.now_ms + after_ms, lambda: action(transactional_id))

    # -- the log and the time -----------------------------------------------------------------------------------------

    @property
    def has_records(self) -> bool:
        return self._writes.to_append

    def take_records(self) -> list[Record]:
        """Return the records to append as one batch.  The owner must then call `appended` or `refused`."""
        return self._writes.take(BATCH_BYTES_MAX)

    def appended(self, end_offset: int, now: Moment) -> None:
        """Note that the records from `take_records` are in the log, which now ends at `end_offset`."""
        self.now = now
        self._writes.appended(end_offset)

    def refused(self, error: ErrorCode, now: Moment) -> None:
        """Note that the log has refused the records from `take_records`."""
        self.now = now
        self._writes.refused(error)

    def committed(self, high_watermark: int, now: Moment) -> None:
        """Apply and answer the changes below the high watermark."""
        self.now = now
        self._writes.committed(high_watermark)

    @property
    def next_deadline_ms(self) -> int | None:
        """When `tick` must be called next, or None if nothing waits."""
        if self.phase is not Phase.ACTIVE:
            return None
        deadlines = [self._timers.next_ms, self._writes.next_ms]
        if self._wall_timers:
            deadlines.append(self.now.now_ms + WALL_CLOCK_CHECK_MS)
        return min((at_ms for at_ms in deadlines if at_ms is not None), default=None)

    def tick(self, now: Moment) -> None:
        """Handle the timeouts that are due."""
        self.now = now
        self._writes.expire(now.now_ms)
        self._timers.tick(now.now_ms)
        self._wall_timers.tick(now.wall_ms)

    def load(self, data: Buffer) -> Iterator[None]:
        """Read whole batches of the log in their order, and yield after each.  Raises BadBatch."""
        for position, batch in walk(data):
            if batch.is_control:  # a producer has added this partition to its transaction
                continue
            for key, value, *_ in read_records(data, position):
                if key is not None and value is not None:
                    self._loaded[key] = value
                elif key is not None:
                    self._loaded.pop(key, None)
            yield

    def finish_loading(self, now: Moment) -> Iterator[None]:
        """Go on from the last state of each id, yielding after each, and become active.  Raises BadBatch."""
        self.now = now
        while self._loaded and self.phase is Phase.LOADING:
            key, value = self._loaded.popitem()
            try:
                self._apply_state(decode_transaction_key(key).transactional_id, transaction_from(value))
            except (WireError, ValueError) as error:  # to skip it could leave a commit half done
                raise BadBatch(f"the record with the key {key!r} is no transaction: {error}") from None
            yield
        if self.phase is Phase.LOADING:
            self.phase = Phase.ACTIVE

    def resign(self, now: Moment) -> None:
        """Stop coordinating, and answer every waiting request with NOT_COORDINATOR."""
        self.now = now
        self.phase = Phase.RESIGNED
        for transactional_id in list(self._waiting):
            self._give_up_waiting(transactional_id, ErrorCode.NOT_COORDINATOR)
        self._writes.fail(ErrorCode.NOT_COORDINATOR)
        self._timers.clear()
        self._wall_timers.clear()
        self.decided.clear()
