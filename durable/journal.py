"""A journal: checksummed records in segments, for data that has no file format of its own.

    folder/  00000000000000000000.journal      named by the position of its first byte.  Positions count through
             00000000000016777301.journal      all segments, so a single integer locates a record

    segment     "mini-journal 1\\n"  record  record  record ...

     0            4                 8               12         12+length
    +------------+-----------------+----------------+----------+
    | length u32 | crc32c of data  | crc32c of both | data     |       little-endian
    +------------+-----------------+----------------+----------+

What may go wrong with a record, and what it means when the journal is opened again:

    torn       The power failed before its fsync, so the file ends inside the record or continues with empty sectors.
               Only the last record of the last segment can be torn.  It was never reported durable, and is truncated.
    corrupt    Anything else: the bytes differ from what was written.  Durable data is lost, so the owner must not
               continue as if nothing had happened.  `CorruptJournal` names the file and the position.

Two rules tell these cases apart.  A new segment begins only when the old one is completely durable, so any bad record
before the last segment is corruption.  And the header has a checksum of its own, so a corrupt length is not mistaken
for a long record with a torn end.

A failed fsync is the exception: it can leave a hole with whole records behind it, which shows after the next power failure.
So the journal leaves an empty file, `<position>.fsync-failed`, whose name says how far it was durable.  Nothing from there on
was reported durable, and a bad record there counts as torn.  If the disk loses that name too, the hole counts as corruption.

Opening rewrites the whole records of the last segment with `replace_file`, so that everything read from it is durable.
Otherwise a record might exist only in the page cache: the process may have been killed before its fsync, or an fsync
may have failed and left pages that no later fsync writes.  An owner that must start on a full disk can allow an fsync in
place instead (`opens_when_full`).

Records are never removed from the end.  To revoke a record, an owner appends another one (in Raft's storage, an entry
replaces all entries from its index on).  Whole segments are removed from the front when nobody needs them
(`drop_before`).  If an owner still needs a few records of an old segment, it appends them again.  Many owners can
therefore share one journal and one fsync, if each puts its name into its records.

To begin or to remove a segment takes fsyncs, which block the event loop.  An owner that must send heartbeats even while the
disk stalls avoids them with `prepare_next` and `drop_before_soon`.

Sources: the write-ahead log of etcd (wal/decoder.go: a record that ends in an empty sector is torn); Alagappan et al.,
"Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018), why a torn and a corrupt record must not be confused;
Rebello et al., "Can Applications Recover from fsync Failures?" (ATC 2020).  Next: raft/storage.py.
"""

import asyncio
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator
from contextlib import closing, suppress
from functools import partial
from posixpath import join
from struct import Struct

from crc32c import crc32c

from durable.appender import Appender
from durable.disk import Disk, File
from durable.folder_names import fsync_dir_soon
from durable.replace_file import leave_marker, replace_file, rewrite_or_sync

MAGIC = b"mini-journal 1\n"
SUFFIX = ".journal"
FAILED_SUFFIX = ".fsync-failed"
SPARE = f"next{SUFFIX}.new"
"""An empty segment that waits for its name.  Opening deletes it, like any temporary file."""
HEADER = Struct("<III")
FIELDS = Struct("<II")  # the header without its own checksum
SEGMENT_BYTES = 16 * 1024 * 1024
SECTOR = 512  # the bytes that a disk writes atomically


class CorruptJournal(Exception):
    """Bytes that were reported durable are not what was written.

    path      the corrupt segment
    position  where the corrupt record begins in that file
    """

    def __init__(self, path: str, position: int, what: str) -> None:
        super().__init__(f"{path} is corrupt at byte {position}: {what}")
        self.path = path
        self.position = position
        self._what = what

    def __reduce__(self) -> tuple[object, ...]:
        """Tell pickle the arguments of the constructor, which are not `args`."""
        return type(self), (self.path, self.position, self._what), vars(self)


def encode_record(data: bytes) -> bytes:
    """Return `data` with the header of a record in front."""
    return record_header(len(data), crc32c(data)) + data


def record_header(length: int, checksum: int) -> bytes:
    """Return the header of a record whose data has this length and this CRC-32C."""
    fields = FIELDS.pack(length, checksum)
    return fields + crc32c(fields).to_bytes(4, "little")


class Segment:
    """One file of the journal.  `base` is the position of its first byte, and `end` the position after its last."""

    def __init__(self, path: str, base: int, end: int) -> None:
        self.path = path
        self.base = base
        self.end = end
        self.file: File | None = None  # opened by the first read


class Journal:
    """Appends records and reports how far they are durable.  Positions count bytes through all segments."""

    def __init__(
        self,
        disk: Disk,
        folder: str,
        *,
        replay: Callable[[int, bytes], None] = lambda position, data: None,
        on_durable: Callable[[int], None] = lambda position: None,
        on_broken: Callable[[OSError], None] = lambda error: None,
        segment_bytes: int = SEGMENT_BYTES,
        durable_up_to: int = 0,
        opens_when_full: bool = False,
    ) -> None:
        """Open or create the journal in `folder`.  The caller must make sure that nobody else has it open.

        replay           called with the position and the data of each record, in order
        on_durable       called with the new `durable`, once for all waiting requests
        on_broken        called when an fsync failed; nothing can be appended from then on
        segment_bytes    a new segment begins when the old one has at least this size and is completely durable;
                         the owner may change the attribute of this name later
        durable_up_to    a position that the owner knows to have been durable; a segment that ends before it is not torn
        opens_when_full  if there is no room to rewrite the last segment, and no fsync has failed, sync it in place

        Raises CorruptJournal, OSError.
        """
        self._disk = disk
        self._folder = folder
        self.segment_bytes = segment_bytes
        self._on_durable = on_durable
        self._on_broken = on_broken
        self._durable_up_to = durable_up_to
        self._opens_when_full = opens_when_full
        self.syncs_before = 0  # fsyncs of the earlier segments

        # The work in the background.
        self._prepares_spare = False
        self._has_spare = False  # the file SPARE is durable
        self._unnamed: Segment | None = None  # the last segment, while a power failure could undo its name
        self._unneeded_before = 0
        self._is_dropping = False
        self._is_closed = False

        disk.mkdir(folder)
        self.segments = self._list_segments()
        failures = [name for name in disk.listdir(folder) if name.endswith(FAILED_SUFFIX)]
        self._failed_at = max((int(name.removesuffix(FAILED_SUFFIX)) for name in failures), default=None)
        for segment in self.segments:
            self._recover(segment, segment is self.segments[-1], replay)
        for name in failures:  # from now on, records behind that position count as durable
            disk.unlink(join(folder, name))
            disk.fsync_dir(folder)
        if not self.segments:
            if durable_up_to:
                raise CorruptJournal(folder, 0, "all segments are missing")
            self._create(0)
        self._open_last()

    # -- opening ------------------------------------------------------------------------------------------------

    def _list_segments(self) -> list[Segment]:
        """Return the segments in the folder.  Raises CorruptJournal unless each begins where the previous one ends."""
        segments: list[Segment] = []
        for name in self._disk.listdir(self._folder):
            path = join(self._folder, name)
            if name.endswith(SUFFIX + ".new"):
                self._disk.unlink(path)  # left by a crash during `replace_file`
            elif name.endswith(SUFFIX):
                base = int(name.removesuffix(SUFFIX))
                if segments and segments[-1].end != base:
                    missing = f"{base - segments[-1].end} bytes are missing after it"
                    raise CorruptJournal(segments[-1].path, segments[-1].end - segments[-1].base, missing)
                segments.append(Segment(path, base, base + self._disk.size(path)))
        return segments

    def _recover(self, segment: Segment, last: bool, replay: Callable[[int, bytes], None]) -> None:
        """Replay the records of a segment.  If it is the `last`, also cut off its torn tail and make it durable."""
        content = self._disk.read(segment.path)
        if not content.startswith(MAGIC):
            if not (last and MAGIC.startswith(content)):
                raise CorruptJournal(segment.path, 0, "this is not a segment of a journal")
            content = b""  # the file ends inside its first line

        whole = len(MAGIC)  # where the whole records end
        try:
            for position, data in whole_records(segment.path, content, may_be_torn=last):
                replay(segment.base + position, data)
                whole = position + HEADER.size + len(data)
        except CorruptJournal:
            never_durable = last and self._failed_at is not None and segment.base + whole >= self._failed_at
            if not never_durable:
                raise
        if not last:
            return

        segment.end = segment.base + whole
        if segment.end < self._durable_up_to:
            missing = (
                f"{self._durable_up_to - segment.end} durable bytes are missing, so it was cut or is an older copy"
            )
            raise CorruptJournal(segment.path, whole, missing)
        if self._opens_when_full and content and self._failed_at is None:
            rewrite_or_sync(self._disk, segment.path, content[:whole], self._failure_marker(segment.end))
        else:
            replace_file(self._disk, segment.path, MAGIC + content[len(MAGIC) : whole])

    def _failure_marker(self, durable: int) -> str:
        return join(self._folder, f"{durable:020}{FAILED_SUFFIX}")

    def _create(self, base: int) -> None:
        path = join(self._folder, f"{base:020}{SUFFIX}")
        replace_file(self._disk, path, MAGIC)
        self.segments.append(Segment(path, base, base + len(MAGIC)))

    def _open_last(self) -> None:
        self._appender = Appender(
            self._disk.open(self.segments[-1].path, "a"),
            on_durable=lambda offset: self._on_durable(self.durable),
            on_broken=self._fsync_failed,
        )

    def _fsync_failed(self, error: OSError) -> None:
        """Note in the folder how far the journal is durable, if the disk still allows that, and tell the owner."""
        if self.broken:  # otherwise it was a late fsync of an earlier segment, which is durable already
            leave_marker(self._disk, self._failure_marker(self.durable))
        self._on_broken(error)

    # -- appending ----------------------------------------------------------------------------------------------

    @property
    def start(self) -> int:
        """The position of the first byte that is still kept."""
        return self.segments[0].base

    @property
    def written(self) -> int:
        """The position after the last record."""
        return self.segments[-1].end

    @property
    def durable(self) -> int:
        """The position up to which nothing can be lost."""
        if self._unnamed is not None:
            return self._unnamed.base
        return self.segments[-1].base + self._appender.durable

    @property
    def broken(self) -> bool:
        """Whether an fsync has failed.  Then nobody knows what is on the disk, and appends are refused."""
        return self._appender.broken

    @property
    def syncs(self) -> int:
        """The number of fsyncs begun since the journal was opened."""
        return self.syncs_before + self._appender.syncs

    def append(self, records: Iterable[bytes]) -> int:
        """Append `records` with one write, and return the position of the first.  If OSError is raised, none is kept.

        Each record takes `HEADER.size + length` bytes, and the next one follows directly.
        All of them are durable once `durable` has reached what `written` is now.
        """
        data = b"".join(map(encode_record, records))
        if data:
            self._roll_if_full()
            self.segments[-1].end = self.segments[-1].base + self._appender.append(data)
        return self.written - len(data)

    def _roll_if_full(self) -> None:
        """Begin a new segment if the old one is full and durable.  At twice the full size, force an fsync first."""
        size = self._appender.written
        if size < self.segment_bytes or self.broken:
            return
        would_block = self.durable < self.written or self._prepares_spare
        if would_block and size < 2 * self.segment_bytes:
            return
        self.sync_now()  # also if all records are durable: a failed append may have left a truncation
        previous = self._appender
        if self._has_spare:
            self._rename_spare(self.written)
        else:
            self._create(self.written)
        self._open_last()
        self.syncs_before += previous.syncs
        previous.close()

    def sync(self, clients: Iterable[Hashable] = ()) -> None:
        """Make all written records durable in the background, and then call `on_durable`.  `clients` wait for that."""
        self._appender.sync(clients)

    def sync_now(self) -> None:
        """Block until all written records are durable.  If OSError is raised, the journal is broken."""
        self._appender.sync_now()
        if self._unnamed is not None:
            self._disk.fsync_dir(self._folder)
            self._on_named(self._unnamed)

    # -- new and old segments, in the background ----------------------------------------------------------------

    def prepare_next(self) -> None:
        """Create the file of the next segment in the background, once the last one is half full."""
        if self._has_spare or self._prepares_spare or 2 * self._appender.written < self.segment_bytes:
            return
        # If there is no room, the next call tries again.  A running fsync keeps its file open by itself.
        with suppress(OSError), closing(self._disk.open(join(self._folder, SPARE), "w")) as file:
            if file.append(MAGIC) == len(MAGIC):
                self._prepares_spare = True
                self._after_fsync(file.fsync(), self._on_spare_durable)

    def _on_spare_durable(self) -> None:
        self._prepares_spare = False
        self._has_spare = True

    def _rename_spare(self, base: int) -> None:
        """Make the spare file the last segment.  Its records count as durable only when its new name is."""
        segment = Segment(join(self._folder, f"{base:020}{SUFFIX}"), base, base + len(MAGIC))
        self._disk.rename(join(self._folder, SPARE), segment.path)
        self._has_spare = False
        self.segments.append(segment)
        self._unnamed = segment
        self._after_fsync(fsync_dir_soon(self._disk, self._folder), partial(self._on_named, segment))

    def _on_named(self, segment: Segment) -> None:
        if segment is self._unnamed:  # `sync_now` may have been quicker than the fsync in the background
            self._unnamed = None
            self._on_durable(self.durable)

    def drop_before_soon(self, position: int) -> None:
        """Do what `drop_before` does, but with its fsyncs in the background.  Raises OSError."""
        self._unneeded_before = max(self._unneeded_before, position)
        if not self._is_dropping:
            self._drop_next()

    def _drop_next(self) -> None:
        self._is_dropping = False
        if self._is_oldest_before(self._unneeded_before):
            self._disk.unlink(self.segments[0].path)
            self._forget_oldest()
            self._is_dropping = True
            self._after_fsync(fsync_dir_soon(self._disk, self._folder), self._drop_next)

    def _after_fsync(self, fsync: Awaitable[None], then: Callable[[], None]) -> None:
        """Call `then` when an fsync has succeeded, unless the journal is closed by then.  A failure goes to the owner."""

        def ended(outcome: asyncio.Future[None]) -> None:
            if outcome.cancelled():
                return
            error = outcome.exception()
            if self._is_closed:
                return
            if isinstance(error, OSError):
                self._on_broken(error)
            elif error is not None:
                raise error
            else:
                then()

        asyncio.ensure_future(fsync).add_done_callback(ended)

    # -- reading, forgetting, closing ---------------------------------------------------------------------------

    def read(self, position: int) -> bytes:
        """Return the record at `position`, which must come from `append` or `replay`.

        Raises CorruptJournal, and LookupError when it was dropped or is not written yet.
        """
        index = bisect_right(self.segments, position, key=lambda each: each.base) - 1
        segment = self.segments[index]
        if not segment.base <= position < segment.end:
            raise LookupError(f"no record at {position}: the journal holds {self.start} to {self.written}")
        if segment.file is None:
            segment.file = self._disk.open(segment.path)

        offset = position - segment.base
        header = segment.file.pread(HEADER.size, offset)
        length = 0  # the length in a corrupt header must not be used; `whole_records` reports the corruption
        if _header_is_whole(header):
            length, _ = FIELDS.unpack_from(header)
        record = header + segment.file.pread(length, offset + HEADER.size)
        _, data = next(whole_records(segment.path, record, base=offset))
        return data

    def drop_before(self, position: int) -> None:
        """Forget the segments that end at `position` or before.  The last one stays.  Raises OSError."""
        while self._is_oldest_before(position):
            self._disk.unlink(self.segments[0].path)
            # Sync after each removal, or a power failure could leave a gap between segments.
            self._disk.fsync_dir(self._folder)
            self._forget_oldest()

    def _is_oldest_before(self, position: int) -> bool:
        return len(self.segments) > 1 and self.segments[0].end <= position

    def _forget_oldest(self) -> None:
        gone = self.segments.pop(0)
        if gone.file is not None:
            gone.file.close()

    def close(self) -> None:
        """Close the files without an fsync."""
        self._is_closed = True
        self._appender.close()
        for segment in self.segments:
            if segment.file is not None:
                with suppress(OSError):
                    segment.file.close()


def _header_is_whole(header: bytes) -> bool:
    """Return whether the header of a record is complete, and matches its own checksum."""
    if len(header) != HEADER.size:
        return False
    fields = header[: FIELDS.size]
    checksum = header[FIELDS.size :]
    return crc32c(fields).to_bytes(4, "little") == checksum


def whole_records(
    path: str, content: bytes, *, may_be_torn: bool = False, base: int | None = None
) -> Iterator[tuple[int, bytes]]:
    """Yield (position, data) for each record in a segment's bytes.  Raises CorruptJournal.

    may_be_torn  the last record may be incomplete, and is then left out
    base         if given, `content` is a part of the file that begins with the record at this position
    """
    offset = len(MAGIC) if base is None else 0
    size = len(content)
    while offset < size:
        header = content[offset : offset + HEADER.size]
        position = offset + (base or 0)
        if not _header_is_whole(header):
            if may_be_torn and (len(header) < HEADER.size or ends_in_empty_sectors(content, offset, HEADER.size)):
                return
            raise CorruptJournal(path, position, "the header of a record does not match its checksum")

        length, checksum = FIELDS.unpack_from(header)
        data = content[offset + HEADER.size : offset + HEADER.size + length]
        if len(data) < length:
            if may_be_torn:
                return
            raise CorruptJournal(path, position, f"a record of {length} bytes ends after {len(data)}")
        if crc32c(data) != checksum:
            if may_be_torn and ends_in_empty_sectors(content, offset, HEADER.size + length):
                return
            raise CorruptJournal(path, position, f"a record of {length} bytes does not match its checksum")
        yield position, data
        offset += HEADER.size + length


def ends_in_empty_sectors(content: bytes, start: int, size: int) -> bool:
    """Return whether the file ends in zeros that begin at `start`, or at a sector boundary in the next `size` bytes.

    A file grows before its data arrives; the sectors in between read as zeros, up to the end of the file.
    """
    filled = len(content.rstrip(b"\0"))
    first_empty = (filled + SECTOR - 1) // SECTOR * SECTOR  # rounded up to a sector boundary
    return filled <= start or first_empty < start + size
