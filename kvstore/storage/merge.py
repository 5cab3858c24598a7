"""The merge: it frees the space of records that newer ones have replaced.

    oldest file  [a1 b1 c1]  ...  active file  [a2 c2] + b1       then fsync, and the oldest file is deleted

Live records are appended again like any write, so a crash at any moment leaves an ordinary log.  The merge takes the
oldest file.  No older file can hold its keys, so its DROPPED records can go without bringing a value back.

A full disk may have no room for the live records of the oldest file.  Then the merge takes the emptiest files instead, and
appends their DROPPED records again too.
"""

from collections.abc import Callable, Iterator

from ..keys import partition_of
from .bitcask import Bitcask
from .record import DROPPED, ENTRY

SLICE_RECORDS = 1000
SLICE_BYTES = 1024 * 1024


def is_due(store: Bitcask) -> bool:
    """Return whether the dead bytes are more than the live ones, and more than one file."""
    return len(store.files) > 1 and store.total_bytes - store.live_bytes > max(store.live_bytes, store.file_bytes)


def emptiest_files(store: Bitcask) -> list[int]:
    """Return the closed files that are at least half dead.  The one with the fewest live bytes comes first."""
    live = dict.fromkeys(store.files, 0)
    for entries in store.directory.values():
        for _, number, _, size, _ in map(ENTRY.unpack, entries.values()):
            live[number] += size
    del live[store.active]
    return sorted((number for number in live if 2 * live[number] <= store.files[number].size()), key=live.__getitem__)


def move_live_records(store: Bitcask, number: int, read: Callable[[bytes], bytes]) -> Iterator[None]:
    """Append the live records of a closed file again.  It yields after each slice, so that requests go on.

    read    returns the value of a key; for a damaged record it takes the key out of the directory and returns nothing

    Raises OSError.  The caller makes the store durable before it removes the file.
    """
    records = size = 0
    is_oldest = number == min(store.files)
    for key in _keys_in(store, number):
        partition = partition_of(key)
        entry = store.directory[partition].get(key)
        if entry and ENTRY.unpack(entry)[1] == number and (value := read(key)):
            store.put(partition, key, entry[0], value)
            size += len(value)
        elif not is_oldest and key not in store.directory[partition]:
            store.put(partition, key, DROPPED, b"")
        records += 1
        if records >= SLICE_RECORDS or size >= SLICE_BYTES:
            records = size = 0
            yield


def _keys_in(store: Bitcask, number: int) -> Iterator[bytes]:
    """Yield every key whose entry may point into a file."""
    yield from (key for key, _ in store.entries_in(number))
    if store.damaged:  # a damaged file does not name all its keys
        for keys in list(store.directory.values()):
            yield from list(keys)
