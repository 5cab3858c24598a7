"""A fast path for checking the records of a produced batch, as a compacted topic demands.

A reader may skip this file.  `check_records` in validation.py gives the same results, and `mini.fast.paths=false` leaves
every batch to it.  records/record.py draws the fields of a record.

The plain path builds an object for each record, and makes a call for each of its numbers.  This path checks the same fields
in one loop, and builds nothing.  It reports no error: it leaves a batch with any fault to the plain path.

A length is a zigzag varint (records/varint.py).  If the bits 0x81 of its first byte are zero, it has only that byte, and
is not negative.  If they are 0x80, it is not negative and has more bytes.  A length of two bytes is then
`(low >> 1) - 0x40 + (high << 6)`, where 0x40 is the shifted bit that announced the second byte.
"""

from minikafka.records.batch import HEADER_SIZE, Batch, Buffer
from minikafka.records.compression import CompressionError, unpack
from minikafka.records.varint import read_varint

VARLONG_BYTES = 10
NULL = 1
"""The length -1 as a varint."""


def timestamp_range(records: Buffer, batch: Batch, needs_keys: bool) -> tuple[int, int] | None:
    """Return the smallest and the largest timestamp of a batch, or None unless all its records are valid."""
    if batch.is_log_append_time:
        return None
    try:
        payload = bytes(unpack(batch.codec, memoryview(records)[HEADER_SIZE : batch.size]))
        deltas = _timestamp_deltas(payload, batch.record_count, needs_keys)
    except CompressionError, IndexError, ValueError:
        return None
    if not deltas:
        return None
    return batch.base_timestamp + min(deltas), batch.base_timestamp + max(deltas)


def _timestamp_deltas(data: bytes, count: int, needs_keys: bool) -> set[int] | None:
    """Walk over `count` records, and return their timestamp deltas.  A fault gives None, IndexError or ValueError."""
    deltas = set()
    at = 0
    for _ in range(count):
        # The length of the record.  The walk only goes forward, so no field can lie outside if it arrives at `end`.
        low = data[at]
        high = data[at + 1]
        if (low & 0x81) == 0x80 and high < 0x80:  # two bytes
            at += 2
            end = at + (low >> 1) - 0x40 + (high << 6)
        else:
            length, at = read_varint(data, at)
            end = at + length

        # The timestamp delta, after the attributes.
        low = data[at + 1]
        if not low & 0x81:  # one byte
            deltas.add(low >> 1)
            at += 2
        else:
            delta, at = read_varint(data, at + 1, VARLONG_BYTES)
            deltas.add(delta)

        # Skip the offset delta.
        if data[at] < 0x80:
            at += 1
        elif data[at + 1] < 0x80:
            at += 2
        else:
            _, at = read_varint(data, at)

        # Skip the key.
        low = data[at]
        if not low & 0x81:  # one byte
            at += 1 + (low >> 1)
        elif low == NULL and not needs_keys:
            at += 1
        else:
            at = _after_bytes(data, at, may_be_null=False)

        # Skip the value.
        low = data[at]
        high = data[at + 1]
        if (low & 0x81) == 0x80 and high < 0x80:  # two bytes
            at += (low >> 1) - (0x40 - 2) + (high << 6)  # the value, and the two bytes of its length
        elif not low & 0x81:  # one byte
            at += 1 + (low >> 1)
        else:
            at = _after_bytes(data, at, may_be_null=True)

        # The headers.  Their names must be UTF-8, and only ASCII is accepted here.
        headers = data[at]
        at += 1
        if headers & 0x81:
            return None
        while headers:
            headers -= 2  # the zigzag form of a count is twice the count
            low = data[at]
            name_end = at + 1 + (low >> 1)
            if low & 0x81 or not data[at:name_end].isascii():
                return None
            low = data[name_end]
            if not low & 0x81:
                at = name_end + 1 + (low >> 1)
            else:
                at = _after_bytes(data, name_end, may_be_null=True)

        if at != end:
            return None
    return deltas if at <= len(data) else None


def _after_bytes(data: bytes, at: int, may_be_null: bool) -> int:
    """Return the position after the length at `at` and its bytes.  Raises IndexError, or ValueError for a bad length."""
    length, at = read_varint(data, at)
    if length == -1 and may_be_null:
        return at
    if length < 0:
        raise ValueError(f"a length of {length}")
    return at + length
