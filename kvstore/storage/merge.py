"""The merge, which is Bitcask's compaction: it frees the space of records that newer ones have replaced.

    oldest file  [a1 b1 c1]  ...  active file  [a2 c2] + b1       then fsync, and the oldest file is deleted

Live records are appended again like any write, so a crash at any moment leaves an ordinary log.  The merge takes the
oldest file.  No older file can hold its keys, so its DROPPED records can go without bringing a value back.

On a full disk, the merge first takes the emptiest files, and appends their DROPPED records again too.  If that is not
enough, it goes on with the oldest ones.  reserve.py keeps the room for that.
"""

import asyncio
from collections.abc import Callable, Iterator

from ..keys import partition_of
from .bitcask import Bitcask
from .record import DROPPED, ENTRY

SLICE_RECORDS = 1000
SLICE_BYTES = 1024 * 1024


def is_due(store: Bitcask, was_full: bool = False) -> bool:
    """Return whether the dead bytes are more than the live ones, and more than one file.

    On a full disk much less is enough, since deletes can go on only after a merge.  If the disk `was_full` a moment
    ago, the merge goes on until little is dead, or the next writes would fill it again.
    """
    dead = store.total_bytes - store.live_bytes
    if store.write_error or was_full:
        return dead > max(store.reserve.wanted, 0 if store.write_error else store.live_bytes) // 16
    return len(store.files) > 1 and dead > max(store.live_bytes, store.file_bytes)


async def emptiest_files(store: Bitcask) -> list[int]:
    """Return the closed files that are at least half dead.  The one with the fewest live bytes comes first."""
    live = dict.fromkeys(store.files.keys() - {store.active}, 0)
    at_once = store.partitions_per_turn()
    for count, entries in enumerate(list(store.keydir.values()), 1):
        for _, number, _, size, _ in map(ENTRY.unpack, entries.values()):
            if number in live:
                live[number] += size
        if not count % at_once:
            await asyncio.sleep(0)
    return sorted((number for number in live if 2 * live[number] <= store.files[number].size()), key=live.__getitem__)


def move_live_records(store: Bitcask, number: int, read: Callable[[bytes], bytes]) -> Iterator[None]:
    """Append the live records of a closed file again.  It yields after each slice, so that requests go on.

    read    returns the value of a key; for a corrupt record it takes the key out of the keydir and returns nothing

    Raises OSError.  The caller makes the store durable before it removes the file.
    """
    records = size = 0
    is_oldest = number == min(store.files)
    for key in store.keys_in(number):
        partition = partition_of(key)
        entry = store.keydir[partition].get(key)
        if entry and ENTRY.unpack(entry)[1] == number and (value := read(key)):
            store.put(partition, key, entry[0], value)
            size += len(value)
        elif not is_oldest and key not in store.keydir[partition]:
            store.put(partition, key, DROPPED, b"")
        records += 1
        if records >= SLICE_RECORDS or size >= SLICE_BYTES:
            records = size = 0
            yield
    yield  # or many small files would be merged in one turn
