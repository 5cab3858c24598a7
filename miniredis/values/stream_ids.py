"""The id of a stream entry: a time in milliseconds and a sequence number, written as `1526919030474-55`.

Both parts have 64 bits.  Here they are one integer of 128 bits, with the time in the upper half.  So ids compare as integers
do, and the next possible id is `id + 1`.

Source: Redis 7.2 `t_stream.c`.  Next: stream_blocks.py.
"""

import re

from miniredis.errors import RedisError

StreamId = int

SEQUENCE_BITS = 64
PART_MAX = 2**64 - 1
ID_MAX = 2**128 - 1
TEXT_MAX = 127  # bytes; Redis refuses a longer id, even if most of it is leading zeros
SHORT_TEXT_MAX = 21  # bytes; each part of such an id has at most 19 digits, which always fit into 64 bits

_LENIENT = re.compile(rb"\s*\+?(\d+)(?:-\s*\+?(\d+))?")
"""Redis reads the parts with C's strtoull, which allows spaces and a plus sign before the digits."""


class InvalidId(RedisError):
    text = "ERR Invalid stream ID specified as stream command argument"


def make_id(ms: int, sequence: int) -> StreamId:
    return ms << SEQUENCE_BITS | sequence


def split_id(entry_id: StreamId) -> tuple[int, int]:
    """Return the time and the sequence number of an id."""
    return entry_id >> SEQUENCE_BITS, entry_id & PART_MAX


def format_id(entry_id: StreamId) -> bytes:
    return b"%d-%d" % (entry_id >> SEQUENCE_BITS, entry_id & PART_MAX)


def parse_id(text: bytes, default_sequence: int = 0) -> StreamId:
    """Return the id that `text` spells as `ms-sequence` or as `ms` alone.  Raises InvalidId."""
    ms_text, _, sequence_text = text.partition(b"-")
    if len(text) <= SHORT_TEXT_MAX and ms_text.isdigit() and sequence_text.isdigit():  # the fast path
        return int(ms_text) << SEQUENCE_BITS | int(sequence_text)

    match = _LENIENT.fullmatch(text)
    if match is None or len(text) > TEXT_MAX:
        raise InvalidId
    ms = int(match[1])
    sequence = int(match[2] or default_sequence)
    if ms > PART_MAX or sequence > PART_MAX:
        raise InvalidId
    return ms << SEQUENCE_BITS | sequence


def parse_bound(text: bytes, default_sequence: int = 0) -> StreamId:
    """Return the id that `text` spells, where `-` is the smallest id and `+` the largest.  Raises InvalidId."""
    if text == b"-":
        return 0
    if text == b"+":
        return ID_MAX
    return parse_id(text, default_sequence)


def parse_start(text: bytes) -> StreamId:
    """Return the first id of a range that begins at `text`.  A leading `(` excludes that id.  Raises RedisError."""
    if not text.startswith(b"("):
        return parse_bound(text)
    excluded = parse_id(text[1:])
    if excluded == ID_MAX:
        raise RedisError("ERR invalid start ID for the interval")
    return excluded + 1


def parse_end(text: bytes) -> StreamId:
    """Return the last id of a range that ends at `text`.  A leading `(` excludes that id.  Raises RedisError."""
    if not text.startswith(b"("):
        return parse_bound(text, PART_MAX)
    excluded = parse_id(text[1:], PART_MAX)
    if excluded == 0:
        raise RedisError("ERR invalid end ID for the interval")
    return excluded - 1
