"""Records in this process: for one process, and for tests.

A record lives `ttl_ms` from its last change, so ordered dicts keep the records in the order of their expiry.

The memory is bounded, but a key that was forgotten early would be executed again.  So beyond `keys` records or `bytes` of
responses, the oldest response is evicted and leaves a *tombstone*: only the key's name, until the record would have expired.
A key whose lease still runs is never evicted.  If the store is full of such keys, or of `tombstones`, it refuses new keys.
"""

from collections import OrderedDict
from collections.abc import Callable
from threading import RLock

from . import record as states
from .record import Claim, Outcome, Record, State, Verdict
from .store import unavailable_error

SWEPT_AT_ONCE = 64
"""One operation drops at most this many expired records of each kind, so that it never takes long."""

_CHANGING = RLock()
"""Makes each operation atomic among threads.  It is not an attribute, so that a store can be copied."""


class MemoryStore:
    """A Store for the threads of one process.  `now_ms` must be a wall clock, because fences are derived from it."""

    def __init__(
        self,
        now_ms: Callable[[], int],
        ttl_ms: int = 86_400_000,
        keys: int = 100_000,
        bytes: int = 2**28,
        tombstones: int = 1_000_000,
    ) -> None:
        self.now_ms = now_ms
        self.ttl_ms = ttl_ms
        self.keys_max = keys
        self.bytes_max = bytes
        self.tombstones_max = tombstones
        self.bytes_held = 0  # by responses
        self._held: OrderedDict[str, tuple[Record, int]] = OrderedDict()  # acquired: record, when it expires
        self._finished: OrderedDict[str, tuple[Record, int]] = OrderedDict()  # consumed or released
        self._tombstones: OrderedDict[str, int] = OrderedDict()  # consumed and evicted: when it expires

    def __len__(self) -> int:
        return len(self._held) + len(self._finished)

    async def begin(self, name: str, claim: Claim, takeover: bool) -> Outcome:
        """Apply `record.begin`.  Raises StoreUnavailable if the key is new and the store is full."""
        with _CHANGING:
            now_ms = self.now_ms()
            record = self._load(name, now_ms)
            if record is None:
                if self._has_tombstone(name, now_ms):
                    return Outcome(Verdict.ANSWERED)
                self._refuse_without_room_for_a_tombstone(now_ms)
                self._refuse_when_full(takeover, now_ms)
            return self._save(name, record, *states.begin(record, claim, takeover, now_ms), now_ms)

    async def peek(self, name: str, claim: Claim) -> Outcome:
        """Apply `record.peek`."""
        with _CHANGING:
            now_ms = self.now_ms()
            if self._has_tombstone(name, now_ms):
                return Outcome(Verdict.ANSWERED)
            _, outcome = states.peek(self._load(name, now_ms), claim, now_ms)
            return outcome

    async def renew(self, name: str, claim: Claim) -> Outcome:
        """Apply `record.renew`."""
        with _CHANGING:
            now_ms = self.now_ms()
            record = self._load(name, now_ms)
            return self._save(name, record, *states.renew(record, claim, now_ms), now_ms)

    async def complete(self, name: str, claim: Claim, answer: bytes) -> Outcome:
        """Apply `record.complete`."""
        with _CHANGING:
            now_ms = self.now_ms()
            record = self._load(name, now_ms)
            return self._save(name, record, *states.complete(record, claim, answer, now_ms), now_ms)

    async def release(self, name: str, claim: Claim) -> Outcome:
        """Apply `record.release`."""
        with _CHANGING:
            now_ms = self.now_ms()
            record = self._load(name, now_ms)
            return self._save(name, record, *states.release(record, claim), now_ms)

    async def forget(self, name: str) -> bool:
        """Drop a key in any state, and return whether it existed.  This is for an operator who knows the outcome."""
        with _CHANGING:
            now_ms = self.now_ms()
            known = self._load(name, now_ms) is not None or self._has_tombstone(name, now_ms)
            self._drop(name)
            return known

    def _load(self, name: str, now_ms: int) -> Record | None:
        for records in (self._held, self._finished):
            entry = records.get(name)
            if entry is not None:
                record, expires_ms = entry
                if expires_ms > now_ms:
                    return record
                self._drop(name)
        return None

    def _has_tombstone(self, name: str, now_ms: int) -> bool:
        return name in self._tombstones and self._tombstones[name] > now_ms

    def _save(self, name: str, before: Record | None, record: Record | None, outcome: Outcome, now_ms: int) -> Outcome:
        """Store `record` if an operation has changed it, and return that operation's `outcome`."""
        if record is not None and record is not before:
            self._drop(name)
            records = self._held if record.state == State.ACQUIRED else self._finished
            records[name] = record, now_ms + self.ttl_ms
            self.bytes_held += len(record.answer)
            self._sweep(now_ms)
            self._make_room()
        return outcome

    def _refuse_without_room_for_a_tombstone(self, now_ms: int) -> None:
        """Make sure that a new key can be remembered until it expires.  Raises StoreUnavailable."""
        remembered_max = self.keys_max + self.tombstones_max
        self._sweep_tombstones(now_ms)
        if len(self) + len(self._tombstones) >= remembered_max:
            self._sweep(now_ms)
        if len(self) + len(self._tombstones) >= remembered_max:
            text = f"{remembered_max} keys have not expired yet, and no more fit in memory; keep them in Redis"
            raise unavailable_error(text, sent=False, cause="own limit")

    def _refuse_when_full(self, takeover: bool, now_ms: int) -> None:
        """Make sure that a new key fits, if need be by dropping an abandoned one.  Raises StoreUnavailable."""
        if len(self) < self.keys_max or self._finished:
            return
        oldest = next(iter(self._held))
        record, expires_ms = self._held[oldest]
        if expires_ms > now_ms and (not takeover or record.until_ms > now_ms):
            raise unavailable_error(f"{self.keys_max} keys are held, and no more fit", sent=False, cause="own limit")
        self._drop(oldest)  # it has expired, or its lease has run out and the next to ask would have taken it over

    def _sweep(self, now_ms: int) -> None:
        """Drop some of the records that have expired."""
        for records in (self._held, self._finished):
            for _ in range(SWEPT_AT_ONCE):
                if not records:
                    break
                oldest = next(iter(records))
                _, expires_ms = records[oldest]
                if expires_ms > now_ms:
                    break
                self._drop(oldest)

    def _sweep_tombstones(self, now_ms: int) -> None:
        """Drop some of the tombstones that have expired."""
        for _ in range(SWEPT_AT_ONCE):
            if not self._tombstones:
                break
            oldest = next(iter(self._tombstones))
            if self._has_tombstone(oldest, now_ms):
                break
            self._drop(oldest)

    def _make_room(self) -> None:
        """Evict the oldest finished records until the rest fit."""
        while self._finished and (len(self) > self.keys_max or self.bytes_held > self.bytes_max):
            oldest = next(iter(self._finished))
            record, expires_ms = self._finished[oldest]
            self._drop(oldest)
            if record.state == State.CONSUMED:  # a released key may be executed again anyway
                self._tombstones[oldest] = expires_ms

    def _drop(self, name: str) -> None:
        self._tombstones.pop(name, None)
        entry = self._held.pop(name, None) or self._finished.pop(name, None)
        if entry is not None:
            record, _ = entry
            self.bytes_held -= len(record.answer)
