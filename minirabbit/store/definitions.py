"""What is declared and survives a restart: exchanges, queues, bindings, users, policies.

Each declaration is one record of a `durable.Journal`, and replaces what was declared before with the same kind and key:

    record     a field table, AMQP's own way to write such values down:  {"k": [kind, name, name, ...], "v": {...}}
               "v" is missing in the record that says that something is not declared any more

The journal can delete only its oldest segments.  So the valid declarations of the oldest segment are written again at the
end, and that segment is deleted.  The files thus stay about as small as the current declarations.  A segment grows to
twice the size of those before that happens again, so many declarations are not copied at every change.

The message log calls a message durable only when all declarations that were written before it are durable.

The journal holds the hashes of passwords, so only its owner may read it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping
from hashlib import blake2b
from typing import Any, cast

from durable.disk import Disk
from durable.journal import HEADER, Journal
from durable.real_disk import make_private
from minirabbit.errors import PreconditionFailed, SyntaxFault
from minirabbit.wire.types import Table, check_table, decode_table, encode_table

logger = logging.getLogger("minirabbit")

Key = tuple[str, ...]
Value = dict[str, object]

Record = tuple[Key, bool, bytes]
"""Kind and key, whether they are declared from now on, and the bytes of the record."""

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
    except (SyntaxFault, RecursionError):
        raise PreconditionFailed(f"cannot store this {kind}: its values are nested too deeply") from None
    except ValueError as error:
        raise PreconditionFailed(f"cannot store this {kind}: {error}") from None


def owner_of(key: Key) -> int:
    """Return a hash of a queue's virtual host and name, with which the message log says whose messages it holds."""
    encoded = encode_table({"k": list(key)})
    digest = blake2b(encoded, digest_size=8).digest()
    return int.from_bytes(digest, "little")


class Definitions:
    """The durable declarations of a broker: for each kind ("queue", "binding", ...) a table from keys to values.

    Keys are tuples of names, values are dictionaries of what a field table can hold.

    owners  the number of each declared queue in the message log -> `owner_of` that queue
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
        self._records: dict[Key, tuple[int, bytes]] = {}  # kind and key -> its position in the journal, the record
        self.owners: dict[int, int] = {}
        self._numbers: dict[Key, int] = {}  # the key of each declared queue -> its number
        self._disk = disk
        self._folder = folder
        self._segment_bytes_min = segment_bytes

        disk.mkdir(folder)
        make_private(disk, folder)  # before a file is created in it
        self._journal = Journal(
            disk,
            folder,
            replay=self._replay,
            on_durable=lambda position: self.on_durable(),
            on_broken=on_broken,
            segment_bytes=segment_bytes,
            durable_up_to=durable_up_to,
            opens_when_full=True,
        )
        if not make_private(disk, folder):
            logger.warning("Other users may read the hashes of passwords: cannot change the permissions of %s", folder)

    def _replay(self, position: int, record: bytes) -> None:
        """Apply one record of the journal, at the start."""
        table = decode_table(record, DEPTH_MAX)
        name = tuple(cast("list[str]", table["k"]))
        if "v" in table:
            self._records[name] = position, record
        else:
            self._records.pop(name, None)
        kind, *key = name
        if kind == "queue":
            self._note_owner(tuple(key), cast(Value, table.get("v", {})))

    def _note_owner(self, key: Key, value: Value) -> None:
        """Keep `owners` up to date with the declaration of a queue.  `value` is empty if the queue is deleted."""
        old = self._numbers.pop(key, None)
        if old is not None and self.owners.get(old) == owner_of(key):
            del self.owners[old]
        number = value.get("number")
        if isinstance(number, int):
            self._numbers[key] = number
            self.owners[number] = owner_of(key)

    # -- declaring ----------------------------------------------------------------------------------------------------

    def put(self, kind: str, key: Key, value: Value) -> None:
        """Add or replace a declaration.  It is written by the next `flush` of the message log."""
        name = (kind, *key)
        record = encode_table(cast(Table, {"k": list(name), "v": value}))
        if not self.waiting and name in self._records:
            _, stored = self._records[name]
            if stored == record:
                return  # so unchanged definitions can be loaded again on a full disk
        self.waiting.append((name, True, record))
        if kind == "queue":
            self._note_owner(key, value)

    def drop(self, kind: str, key: Key) -> None:
        """Remove a declaration, if it exists."""
        name = (kind, *key)
        self.waiting.append((name, False, encode_table({"k": list(name)})))
        if kind == "queue":
            self._note_owner(key, {})

    def is_waiting(self, start: Key) -> bool:
        """Return whether a change is not written yet whose kind and key begin with the names in `start`."""
        return any(name[: len(start)] == start for name, _, _ in self.waiting)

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

    def flush(self) -> None:
        """Write the queued declarations.  Raises OSError; the next call then tries again."""
        if not self.waiting:
            return
        self._append(self.waiting)
        self.waiting = []

        # Compact the journal: write what is still valid in its oldest segment again, and delete that segment.
        journal = self._journal
        if len(journal.segments) > 1:
            make_private(self._disk, self._folder)
            end = journal.segments[0].end
            old = [(name, True, record) for name, (position, record) in self._records.items() if position < end]
            if old:
                self._append(old)
            journal.sync_now()
            journal.drop_before(end)
            journal.segment_bytes = max(self._segment_bytes_min, 2 * (journal.written - journal.start))

    def _append(self, records: list[Record]) -> None:
        """Write records to the journal, and remember the position of each declaration."""
        position = self._journal.append([record for _, _, record in records])
        for name, declared, record in records:
            if declared:
                self._records[name] = position, record
            else:
                self._records.pop(name, None)
            position += HEADER.size + len(record)

    def sync(self) -> None:
        """Make all written declarations durable, in the background."""
        self._journal.sync()

    def sync_now(self) -> None:
        """Make all written declarations durable, and wait for that.  Raises OSError."""
        self._journal.sync_now()

    def close(self) -> None:
        """Close the files."""
        self._journal.close()
