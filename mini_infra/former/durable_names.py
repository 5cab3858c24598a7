"""The former names of durable that nothing of ours needs any more."""

from collections.abc import Callable

from durable.disk import Disk

CHUNK = 256 * 1024  # bytes read at once by the tail scan


def whole_length(disk: Disk, path: str, scan: Callable[[bytes], int], *, record_max: int, start: int = 0) -> int:
    """Return how many bytes of the file at `path` are whole records.  The rest is a torn tail.

    scan        is given bytes that begin with a record, and returns how many of them are whole records.
                It raises an error for damage that no torn write explains.
    record_max  the size of the longest record in bytes; at most about twice as much is held in memory
    start       where the first record begins

    The cost is linear, because each scan of a long record sees twice as much as the one before.
    Raises OSError, and what `scan` raises.
    """
    file = disk.open(path)
    try:
        whole = start
        held = b""
        while data := file.pread(max(CHUNK, len(held)), whole + len(held)):
            held += data
            known = scan(held)
            whole += known
            held = held[known:]
            if len(held) > record_max:
                break  # too long to be a record
        return whole
    finally:
        file.close()
