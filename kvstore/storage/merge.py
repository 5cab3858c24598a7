"""The merge, which is Bitcask's compaction: it frees the space of records that newer ones have replaced.

    oldest file  [a1 b1 c1]  ...  active file  [a2 c2] + b1       then fsync, and the oldest file is deleted

Live records are appended again like any write, so a crash at any moment leaves an ordinary log.  The merge takes the
oldest file.  No older file can hold its keys, so its DROPPED records can go without bringing a value back.

On a full disk, the merge first takes the emptiest files, and appends their DROPPED records again too.  If that is not
enough, it goes on with the oldest ones.  reserve.py keeps the room for that.

A file with a live record that cannot be read is kept, and the merge goes on with the later files.
"""

import asyncio
from collections.abc import Callable, Iterator

from ..keys import partition_of
from .bitcask import Bitcask
from .record import DROPPED, ENTRY

SLICE_RECORDS = 1000
SLICE_BYTES = 1024 * 1024
FULL_DISK_PARTS = 16
"""On a full disk, dead bytes of a sixteenth of the reserve are enough for a merge."""


def is_due(store: Bitcask, was_full: bool = False, kept_bytes: int = 0) -> bool:
    """Return whether the dead bytes are more than the live ones, and more than one file.

    On a full disk much less is enough, since deletes can go on only after a merge.  If the disk `was_full` a moment
    ago, the merge goes on until little is dead, or the next writes would fill it again.

    kept_bytes    dead bytes that do not count, since the last merge could not free them
    """
    dead = store.total_bytes - store.live_bytes - kept_bytes
    if store.write_error:
        return dead > store.reserve.wanted // FULL_DISK_PARTS
    if was_full:
        return dead > max(store.reserve.wanted, store.live_bytes) // FULL_DISK_PARTS
    return len(store.files) > 1 and dead > max(store.live_bytes, store.file_bytes)


async def emptiest_files(store: Bitcask) -> list[int]:
    """Return the closed files that are at least half dead.  The one with the fewest live bytes comes first."""
    closed_files = store.files.keys() - {store.active}
    live_bytes = dict.fromkeys(closed_files, 0)
    at_once = store.partitions_per_turn()
    for count, entries in enumerate(list(store.keydir.values()), 1):
        for _, number, _, size, _ in map(ENTRY.unpack, entries.values()):
            if number in live_bytes:
                live_bytes[number] += size
        if count % at_once == 0:
            await asyncio.sleep(0)  # let clients in

    half_dead = [number for number, live in live_bytes.items() if 2 * live <= store.files[number].size()]
    return sorted(half_dead, key=lambda number: live_bytes[number])


def move_live_records(store: Bitcask, number: int, read: Callable[[bytes], bytes]) -> Iterator[None]:
    """Append the live records of a closed file again.  It yields after each slice, so that requests go on.

    read    returns the value of a key; or nothing if its record cannot be read; the caller must then keep the file

    Raises OSError.  The caller makes the store durable before it removes the file.
    """
    slice_records = 0
    slice_bytes = 0
    is_oldest = number == min(store.files)
    for key in store.keys_in(number):
        partition = partition_of(key)
        entry = store.keydir[partition].get(key)
        value = b""
        if entry:
            kind, newest_in, _, _, _ = ENTRY.unpack(entry)
            if newest_in == number:  # the key's newest record is in this file, so that record is live
                value = read(key)

        if value:
            store.put(partition, key, kind, value)
            slice_bytes += len(value)
        elif not is_oldest and key not in store.keydir[partition]:
            store.put(partition, key, DROPPED, b"")  # or a start would load the key from an older file

        slice_records += 1
        if slice_records >= SLICE_RECORDS or slice_bytes >= SLICE_BYTES:
            slice_records = 0
            slice_bytes = 0
            yield
