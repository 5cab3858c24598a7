"""What is declared and survives a restart: exchanges, queues, bindings, users, policies.

Each declaration is one record of a `durable.Journal`, and replaces what was declared before with the same kind and key:

    record     a field table, AMQP's own way to write such values down:  {"k": [kind, name, name, ...], "v": {...}}
               "v" is missing in the record that says that something is not declared any more

The journal can delete only its oldest segments.  So the valid declarations of the oldest segment are written again at the
end, and that segment is deleted.  The files thus stay about as small as the current declarations.  After such a compaction,
a segment may grow to twice the size of what is left.  Otherwise a broker with many declarations would fill each new segment
with the copies alone, and would compact again at every change.

The message log knows a queue by a number, which a later queue may get again.  So the log also stores the number's *owner*,
a hash of the queue's name.  A start compares it with the declarations, so that no queue gets the messages of another.

The message log calls a message durable only when all declarations that were written before it are durable.

The journal holds the hashes of passwords, so only the server's user may read it.
"""

import logging
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from hashlib import blake2b
from typing import Any, cast

from durable.disk import Disk
from durable.journal import HEADER, Journal
from durable.real_disk import make_private
from minirabbit.errors import PreconditionFailed, SyntaxFault
from minirabbit.wire.types import Table, check_table, decode_table, encode_table

logger = logging.getLogger("minirabbit")

Key = tuple[str, ...]
"""What identifies a declaration, such as ("/", "jobs").  A *full key* begins with the kind: ("queue", "/", "jobs")."""
Value = dict[str, object]

Record = tuple[Key, bool, bytes]
"""A change to write: the full key, _DECLARED or _DROPPED, and the bytes of its record."""
_DECLARED = True
_DROPPED = False

SUBJECT_NAMES = 5
"""So many names of a full key are its *subject*.  All bindings from one exchange to one destination have the same subject."""
SEGMENT_BYTES = 1024 * 1024
IDENTITY = "identity"
CLOCK = "clock"
"""The kinds of the two records that are no declarations: the identity of the data folder (stamps.py), and `ahead_ms`."""
DEPTH_MAX = 400
"""How deeply the tables of a record may be nested.  A record adds levels to what a client has sent."""


def check_storable(kind: str, key: Key, value: Mapping[str, Any]) -> None:
    """Raise PreconditionFailed unless the record of this declaration can be written and read again.

    JSON can express more than a field table can, for example an integer of more than 64 bits.  So the broker checks a
    record before it changes its memory.  Otherwise a queue could confirm messages, and be gone after the next start.
    """
    try:
        check_table(encode_table({"k": [kind, *key], "v": dict(value)}))
    except SyntaxFault, RecursionError:
        raise PreconditionFailed(f"cannot store this {kind}: its values are nested too deeply") from None
    except ValueError as error:
        raise PreconditionFailed(f"cannot store this {kind}: {error}") from None


def owner_of(key: Key) -> int:
    """Return the owner that the message log stores for the queue with this key."""
    encoded = encode_table({"k": list(key)})
    digest = blake2b(encoded, digest_size=8).digest()
    return int.from_bytes(digest, "little")


class Definitions:
    """The durable declarations of a broker: for each kind ("queue", "binding", ...) a table from keys to values.

    Keys are tuples of names, values are dictionaries of what a field table can hold.

    owners    the number of each declared queue in the message log -> `owner_of` that queue
    unsynced  the subject of each change that is written but not durable -> the position in the journal after it
    """

    def __init__(
        self,
        disk: Disk,
        folder: str,
        *,
        on_broken: Callable[[OSError], None] = lambda error: None,
        segment_bytes: int = SEGMENT_BYTES,
        durable_up_to: int = 0,
    ) -> None:
        """Open the definitions in `folder`, which is created if needed.  Raises CorruptJournal, OSError.

        on_broken      an fsync failed: nobody knows what is on the disk, and the server has to end
        durable_up_to  the journal is corrupt if it ends before this position
        """
        self.on_durable: Callable[[], None] = lambda: None
        self.waiting: list[Record] = []  # for the next flush
        self.unsynced: dict[Key, int] = {}
        self._records: dict[Key, tuple[int, bytes]] = {}  # full key -> its position in the journal, the record
        self.owners: dict[int, int] = {}
        self._numbers: dict[Key, int] = {}  # the key of each declared queue -> its number
        self._segment_bytes_min = segment_bytes

        disk.mkdir(folder)
        if not make_private(disk, folder):  # a restored folder may have lost its modes
            logger.warning("Other users may read the hashes of passwords: cannot change the permissions of %s", folder)
        self._journal = Journal(
            disk,
            folder,
            replay=self._replay,
            on_durable=self._on_journal_durable,
            on_broken=on_broken,
            segment_bytes=segment_bytes,
            durable_up_to=durable_up_to,
            opens_when_full=True,
        )

    def _replay(self, position: int, record: bytes) -> None:
        """Apply one record of the journal, at the start."""
        table = decode_table(record, DEPTH_MAX)
        full_key = tuple(cast("list[str]", table["k"]))
        if "v" in table:
            self._records[full_key] = position, record
        else:
            self._records.pop(full_key, None)
        kind, *key = full_key
        if kind == "queue":
            self._note_owner(tuple(key), cast(Value, table.get("v", {})))

    def _note_owner(self, key: Key, value: Value) -> None:
        """Keep `owners` up to date with the declaration of a queue.  `value` is empty if the queue is deleted."""
        old_number = self._numbers.pop(key, None)
        # In a salvaged journal, a later queue may have taken the number over (salvage.py).
        if old_number is not None and self.owners.get(old_number) == owner_of(key):
            del self.owners[old_number]
        number = value.get("number")
        if isinstance(number, int):
            self._numbers[key] = number
            self.owners[number] = owner_of(key)

    # -- declaring ----------------------------------------------------------------------------------------------------

    def put(self, kind: str, key: Key, value: Value) -> None:
        """Add or replace a declaration.  It is written by the next `flush` of the message log."""
        full_key = (kind, *key)
        record = encode_table(cast(Table, {"k": list(full_key), "v": value}))
        if not self.waiting and full_key in self._records:  # a waiting change could replace the stored record
            _, stored = self._records[full_key]
            if stored == record:
                return  # so unchanged definitions can be loaded again on a full disk
        self.waiting.append((full_key, _DECLARED, record))
        if kind == "queue":
            self._note_owner(key, value)

    def drop(self, kind: str, key: Key) -> None:
        """Remove a declaration, if it exists."""
        full_key = (kind, *key)
        self.waiting.append((full_key, _DROPPED, encode_table({"k": list(full_key)})))
        if kind == "queue":
            self._note_owner(key, {})

    def is_waiting(self, subject: Key) -> bool:
        """Return whether a change with this subject is not written yet."""
        return any(full_key[:SUBJECT_NAMES] == subject for full_key, _, _ in self.waiting)

    def everything(self) -> Iterator[tuple[str, Key, Value]]:
        """All that is declared: kind, key and value."""
        for (kind, *key), (_, record) in self._records.items():
            if kind not in (IDENTITY, CLOCK):
                yield kind, tuple(key), cast(Value, decode_table(record, DEPTH_MAX)["v"])

    @property
    def identity(self) -> int:
        """The identity of the data folder in which the journal was written, or 0 if it does not say."""
        if (IDENTITY,) not in self._records:
            return 0
        _, record = self._records[IDENTITY,]
        value = cast(Value, decode_table(record)["v"])
        return int(str(value["hex"]), 16)

    def put_identity(self, identity: int) -> None:
        """Record the identity of the data folder, as `put` records a declaration."""
        self.put(IDENTITY, (), {"hex": f"{identity:x}"})

    @property
    def ahead_ms(self) -> int:
        """How far the time of the message log is ahead of the wall clock (`MessageLog.note_wall_step`)."""
        if (CLOCK,) not in self._records:
            return 0
        _, record = self._records[CLOCK,]
        value = cast("dict[str, int]", decode_table(record)["v"])
        return value["ahead_ms"]

    def put_ahead_ms(self, ahead_ms: int) -> None:
        """Record a new `ahead_ms`, as `put` records a declaration."""
        self.put(CLOCK, (), {"ahead_ms": ahead_ms})

    # -- writing ------------------------------------------------------------------------------------------------------

    @property
    def written(self) -> int:
        """The position in the journal after everything that was written."""
        return self._journal.written

    @property
    def durable(self) -> int:
        """The position up to which nothing can be lost."""
        return self._journal.durable

    @property
    def is_durable(self) -> bool:
        """Whether all changes so far are written and synced."""
        return not self.waiting and self.durable == self.written

    def flush(self) -> None:
        """Write the queued declarations.  Raises OSError; the next call then tries again."""
        if not self.waiting:
            return
        self._append(self.waiting)
        for full_key, _, _ in self.waiting:
            self.unsynced[full_key[:SUBJECT_NAMES]] = self.written
        self.waiting = []

        # Compact the journal: write what is still valid in its oldest segment again, and delete that segment.
        journal = self._journal
        if len(journal.segments) > 1:
            end = journal.segments[0].end
            still_valid = [
                (full_key, _DECLARED, record)
                for full_key, (position, record) in self._records.items()
                if position < end
            ]
            if still_valid:
                self._append(still_valid)
            journal.sync_now()
            journal.drop_before(end)
            bytes_left = journal.written - journal.start
            journal.segment_bytes = max(self._segment_bytes_min, 2 * bytes_left)

    def _append(self, changes: list[Record]) -> None:
        """Write records to the journal, and remember the position of each declaration."""
        position = self._journal.append([record for _, _, record in changes])
        for full_key, declared, record in changes:
            if declared:
                self._records[full_key] = position, record
            else:
                self._records.pop(full_key, None)
            position += HEADER.size + len(record)

    def sync(self, clients: Iterable[Hashable] = ()) -> None:
        """Make all written declarations durable, in the background.  `clients` are those who wait for that."""
        self._journal.sync(clients)

    def _on_journal_durable(self, position: int) -> None:
        self.unsynced = {subject: end for subject, end in self.unsynced.items() if end > position}
        self.on_durable()

    def sync_now(self) -> None:
        """Make all written declarations durable, and wait for that.  Raises OSError."""
        self._journal.sync_now()

    def close(self) -> None:
        """Close the files."""
        self._journal.close()
