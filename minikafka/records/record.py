"""One record inside a batch: a key, a value, headers, and its offset and timestamp relative to the batch.

    varint length | int8 attributes (0) | varlong timestamp delta | varint offset delta
    varint key length (-1 null) | key | varint value length (-1 null: a tombstone) | value
    varint header count | each header: varint key length | key | varint value length (-1 null) | value

A broker reads records only where a rule demands it; these functions serve the coordinators, which keep their state in
records, our own client and `dump-log`.

Source: KIP-98, "Message Format"; KIP-82 for headers.  Next: batch.py puts a header in front of them.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from minikafka.records.varint import append_varint, read_varint

Buffer = bytes | bytearray | memoryview
Header = tuple[str, bytes | None]


class Record(NamedTuple):
    """A record as producers create it and consumers see it."""

    key: bytes | None
    value: bytes | None
    headers: Sequence[Header] = ()
    timestamp_ms: int = -1  # -1: use the timestamp given to `build_batch`
    offset: int = -1  # known once it is read back


class BadRecord(ValueError):
    """The bytes are not a valid record."""


def append_record(out: bytearray, record: Record, offset_delta: int, timestamp_delta: int) -> None:
    """Append the encoded `record` to `out`."""
    body = bytearray(1)  # the attributes, which are always 0
    append_varint(body, timestamp_delta)
    append_varint(body, offset_delta)
    for part in (record.key, record.value):
        _append_bytes(body, part)
    append_varint(body, len(record.headers))
    for name, value in record.headers:
        _append_bytes(body, name.encode())
        _append_bytes(body, value)
    append_varint(out, len(body))
    out += body


def _append_bytes(out: bytearray, part: bytes | None) -> None:
    """Append a key or a value after its length.  None has the length -1."""
    if part is None:
        append_varint(out, -1)
    else:
        append_varint(out, len(part))
        out += part


def decode_records(data: Buffer, count: int, base_offset: int, base_timestamp: int) -> Iterator[Record]:
    """Yield the `count` records in `data`, the unpacked payload of a batch.  Raises BadRecord.

    base_offset, base_timestamp  from the batch's header; the records' deltas are added to them
    """
    position = 0
    for _ in range(count):
        try:
            length, position = read_varint(data, position)
            end = position + length
            if length < 0 or end > len(data):
                raise BadRecord(f"a record of {length} bytes where {len(data) - position} are left")

            # Skip the attributes byte.  The timestamp is a varlong of up to 10 bytes.
            timestamp_delta, position = read_varint(data, position + 1, 10)
            offset_delta, position = read_varint(data, position)
            key, position = _read_bytes(data, position, end)
            value, position = _read_bytes(data, position, end)

            headers_count, position = read_varint(data, position)
            if headers_count < 0 or headers_count > end - position:
                raise BadRecord(f"{headers_count} headers")
            headers = []
            for _ in range(headers_count):
                name, position = _read_bytes(data, position, end)
                if name is None:
                    raise BadRecord("a header without a key")
                content, position = _read_bytes(data, position, end)
                headers.append((name.decode(), content))
        except IndexError:
            raise BadRecord("the records end in the middle of one") from None
        except BadRecord:
            raise
        except ValueError as error:
            raise BadRecord(str(error)) from None
        if position != end:
            raise BadRecord(f"a record should end at {end} but ends at {position}")
        yield Record(key, value, tuple(headers), base_timestamp + timestamp_delta, base_offset + offset_delta)


def _read_bytes(data: Buffer, position: int, end: int) -> tuple[bytes | None, int]:
    """Return a key or a value, and the position after it.  It may not reach beyond `end`."""
    length, position = read_varint(data, position)
    if length < 0:
        if length != -1:
            raise BadRecord(f"a length of {length}")
        return None, position
    if length > end - position:
        raise BadRecord(f"{length} bytes where {end - position} are left")
    return bytes(data[position : position + length]), position + length
