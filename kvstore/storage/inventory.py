"""The inventory: a list of the data files and their sizes, by which a start notices that something is missing.

A log cannot tell that its end or its beginning is gone, since the rest is still a valid log.  So the inventory is kept
outside the folder of the log, in node.state.  It lists only durable bytes, so a crash never looks like a loss.

The merge must be able to delete a file when the disk is too full for a new node.state.  So it first creates an empty
file, such as 00000007.merged.  That marker stays until an inventory without the data file is saved.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple
from zlib import crc32

from durable.disk import File

from .record import HEADER_BYTES

TAIL_BYTES = 64


class Listed(NamedTuple):
    """One data file in the inventory.

    size           how many bytes were durable
    tail_crc       a checksum of the last of those bytes
    corrupt_bytes  how many bytes are corrupt and have been reported already
    head_crc       a checksum of the first record's header, whose digest tells this file from the file of another node
    """

    number: int
    size: int
    tail_crc: int
    corrupt_bytes: int = 0
    head_crc: int | None = None


def tail_crc_of(file: File, size: int) -> int:
    """Return the checksum of the last bytes before the position `size`."""
    length = min(size, TAIL_BYTES)
    return crc32(file.pread(length, size - length))


def head_crc_of(file: File, size: int) -> int:
    """Return the checksum of the first header in a file that has `size` durable bytes."""
    return crc32(file.pread(min(size, HEADER_BYTES), 0))


def differences(
    inventory: Mapping[int, Listed], files: Mapping[int, File], merged: Collection[int]
) -> Iterator[tuple[int, str]]:
    """Yield the number of each data file that is not as the inventory says, and what is wrong with it.

    The files that were created after the inventory must have consecutive numbers.
    """
    oldest_file = min(files, default=0)
    newest_file = max(files, default=0)
    last_listed = max(inventory, default=oldest_file)
    later = range(last_listed + 1, newest_file)
    for number in (*inventory, *later):
        file = files.get(number)
        listed = inventory.get(number)
        if file is None:
            if number not in merged:
                yield number, "is missing"
        elif listed and file.size() < listed.size:
            yield number, f"has only {file.size()} of its {listed.size} bytes"
        elif listed and tail_crc_of(file, listed.size) != listed.tail_crc:
            yield number, "is damaged, or is not the file that this node wrote"
        elif listed and listed.head_crc not in (None, head_crc_of(file, listed.size)):
            yield number, "does not begin as the file that this node wrote"
