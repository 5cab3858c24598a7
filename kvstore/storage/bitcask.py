"""Bitcask: append-only files, and a directory in memory that says where the newest record of each key is.

    00000007.data  00000007.hint      closed, with an index for a quick start
    00000008.data                     active: every write is appended here

A write is one append and a read is one pread.  A record is *written* when `put` returns, so it survives kill -9.  It is
*durable*, and survives a power failure, after the next fsync.  A file is durable before the next one begins, so only the
active file can have a torn tail.

Next: merge.py frees the space of old records.
"""

import asyncio
import logging
import re
from collections import defaultdict, deque
from collections.abc import Callable, Iterable
from contextlib import closing, suppress

from durable.appender import Appender
from durable.disk import Disk, File

from ..keys import partition_of
from . import record
from .record import DROPPED, ENTRY, HEADER_BYTES, digest_of, pack_entry, unpack_entry

logger = logging.getLogger("kvstore")

DATA_FILE = re.compile(r"([0-9]{8,})\.data")
NO_ENTRY = bytes(ENTRY.size)


class Damaged(Exception):
    """A record cannot be read back as it was written."""


class Bitcask:
    """The data files in one folder.

    directory    for each partition, the entry of each key, packed as `record.ENTRY` to save memory
    damaged      whether the start has found that records are lost
    on_broken    called if an fsync fails; nothing is written after that
    """

    def __init__(self, disk: Disk, folder: str, file_bytes: int, on_broken: Callable[[OSError], None]) -> None:
        """Open the folder and build the directory.  Raises OSError."""
        self._disk, self._folder, self.file_bytes, self._on_broken = disk, folder, file_bytes, on_broken
        self.directory: defaultdict[int, dict[bytes, bytes]] = defaultdict(dict)
        self.files: dict[int, File] = {}
        self.damaged = False
        self._waiting: deque[tuple[int, Callable[[], None]]] = deque()

        disk.mkdir(folder)
        numbers = sorted(int(match[1]) for name in disk.listdir(folder) if (match := DATA_FILE.fullmatch(name))) or [1]
        if numbers[-1] - numbers[0] >= len(numbers):
            self._report_damage(f"a data file between {numbers[0]} and {numbers[-1]} is missing in {folder}")
        for count, number in enumerate(numbers[:-1], 1):
            self.files[number] = disk.open(self._path(number))
            self._load(self.entries_in(number))
            if count % 10 == 0:
                logger.info("Loaded %d of %d data files", count, len(numbers))
        self._activate(numbers[-1])
        self.total_bytes = sum(file.size() for file in self.files.values())
        self.live_bytes = sum(unpack_entry(entry)[3] for keys in self.directory.values() for entry in keys.values())

    def __len__(self) -> int:
        return sum(map(len, self.directory.values()))

    # Reading and writing

    def read(self, key: bytes, entry: bytes) -> bytes:
        """Return the value that an entry of the directory points to.  Raises Damaged."""
        _, number, position, size, digest = unpack_entry(entry)
        skipped = HEADER_BYTES + len(key)
        try:
            value = self.files[number].pread(size - skipped, position + skipped)
        except OSError as error:
            raise Damaged(f"{self._path(number)} cannot be read at byte {position}: {error.strerror}") from None
        if digest_of(key, value) != digest:
            raise Damaged(f"the record at byte {position} of {self._path(number)} has a wrong checksum")
        return value

    def put(self, partition: int, key: bytes, kind: int, value: bytes) -> tuple[int, int]:
        """Append a record.  Return the key's old and new digest, where 0 stands for no copy.

        Raises OSError, and then nothing has changed.
        """
        if self._appender.written >= self.file_bytes:
            self._begin_next_file()
        position, digest, entries = self._appender.written, digest_of(key, value), self.directory[partition]
        size = self._appender.append(record.encode(kind, key, value, digest, position)) - position
        self.total_bytes += size
        _, _, _, old_size, old_digest = unpack_entry(entries.get(key, NO_ENTRY))
        entries[key] = entry = pack_entry(kind, self.active, position, size, digest)
        self._active_keys.append(key)
        self._active_entries.append(entry)
        self.live_bytes += size - old_size
        if kind == DROPPED:
            self.forget(partition, key)
            return old_digest, 0
        return old_digest, digest

    def forget(self, partition: int, key: bytes) -> None:
        """Take a key out of the directory, without writing anything."""
        if entry := self.directory[partition].pop(key, None):
            self.live_bytes -= unpack_entry(entry)[3]

    @property
    def write_error(self) -> OSError | None:
        """The reason why the last append has failed, or None."""
        return self._appender.error

    # Durability

    def when_durable(self, callback: Callable[[], None]) -> None:
        """Call `callback` as soon as all that is written by now is durable.  Many callers share one fsync."""
        if self._appender.durable == self._appender.written:
            callback()
        else:
            self._waiting.append((self._appender.written, callback))
            self.sync()

    def sync(self) -> None:
        """Begin an fsync in the background, if anything is not durable."""
        self._appender.sync()

    def _on_durable(self, position: int) -> None:
        while self._waiting and self._waiting[0][0] <= position:
            # This may be the middle of a `put` that begins the next file, and a callback may write.
            asyncio.get_running_loop().call_soon(self._waiting.popleft()[1])

    def close(self) -> None:
        """Make everything durable and close the files.  A failure is reported to `on_broken`."""
        self._waiting.clear()
        with suppress(OSError):
            self._appender.sync_now()
        for file in self.files.values():
            file.close()

    # Files

    def entries_in(self, number: int) -> Iterable[tuple[bytes, bytes]]:
        """Return each key of a closed file with its entry.  A hint file that is missing or torn is rebuilt."""
        size = self.files[number].size()
        with suppress(OSError):
            if columns := record.decode_hint_file(self._disk.read(self._path(number, "hint")), size):
                return zip(*columns, strict=True)
        index = record.scan(self._disk.read(self._path(number)), number)
        if lost := index.damaged + size - index.end:
            self._report_damage(f"{lost} bytes of {self._path(number)} are damaged")
        else:
            self._write_hint_file(number, index.entries)
        return index.entries.items()

    def remove_file(self, number: int) -> None:
        """Delete a closed file that the directory no longer points into.  Raises OSError."""
        for suffix in ("hint", "data"):
            with suppress(FileNotFoundError):
                self._disk.unlink(self._path(number, suffix))
        self._disk.fsync_dir(self._folder)
        with closing(self.files.pop(number)) as file:
            self.total_bytes -= file.size()

    def _load(self, entries: Iterable[tuple[bytes, bytes]]) -> None:
        for key, entry in entries:
            if entry[0] == DROPPED:
                self.directory[partition_of(key)].pop(key, None)
            else:
                self.directory[partition_of(key)][key] = entry

    def _activate(self, number: int) -> None:
        """Open or create the file that writes go to, load it, and cut off a torn tail."""
        file = self._disk.open(self._path(number), "a")
        try:
            index = record.scan(self._disk.read(file.path), number)
            if torn := file.size() - index.end:
                logger.warning("Cutting %d bytes of an unfinished write off %s", torn, file.path)
                file.truncate(index.end)
            file.fsync_now()  # what a killed process has left may be in the page cache only
            self._disk.fsync_dir(self._folder)
        except OSError:
            file.close()
            raise
        if index.damaged:
            self._report_damage(f"{index.damaged} bytes of {file.path} are damaged")
        self._load(index.entries.items())
        self.active, self.files[number] = number, file
        self._active_keys, self._active_entries = list(index.entries), list(index.entries.values())  # for the hint file
        self._appender = Appender(file, on_durable=self._on_durable, on_broken=self._on_broken)

    def _begin_next_file(self) -> None:
        self._appender.sync_now()
        self._write_hint_file(self.active, dict(zip(self._active_keys, self._active_entries, strict=True)))
        self._activate(self.active + 1)

    def _write_hint_file(self, number: int, entries: dict[bytes, bytes]) -> None:
        """Write a hint file if the disk allows.  It needs no fsync, since the data file can replace it."""
        with suppress(OSError), closing(self._disk.open(self._path(number, "hint"), "w")) as file:
            file.append(record.encode_hint_file(entries, self.files[number].size()))

    def _report_damage(self, what: str) -> None:
        logger.error("Records are lost on this node: %s", what)
        self.damaged = True

    def _path(self, number: int, suffix: str = "data") -> str:
        return f"{self._folder}/{number:08}.{suffix}"
