"""The requests of transactions, and fetches with read_committed, written out by hand as those in ../wire.py are.

Most of them need the compact layout: a length or count is a varint of itself plus one, and a structure ends with the
number of its tagged fields, here always 0.  Each request names one partition.

Source: kafka.apache.org/protocol; KIP-98, KIP-482.  Next: clients.py.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from crc32c import crc32c

from chaos.kafka import wire
from chaos.kafka.compression import CODEC_MASK, unpack
from chaos.kafka.wire import Reader, unvarint, varint

ADD_PARTITIONS = 24
ADD_OFFSETS = 25
END_TXN = 26
TXN_OFFSET_COMMIT = 28
NO_TAGS = b"\0"
NULL = b"\0"
ONE = b"\2"
TRANSACTIONAL = 0x10
CONTROL = 0x20
PRODUCE_TIMEOUT_MS = 1000

TopicPartition = tuple[str, int]
Pair = tuple[bytes, bytes | None]
"""The key and the value of a record."""


class Request(NamedTuple):
    """A request, and the function that returns the error and the result of its response."""

    key: int
    version: int
    body: bytes
    read: Callable[[Reader], tuple[int, Any]]


def compact(data: bytes | str) -> bytes:
    """Return a string or bytes of less than 16,000 bytes, with the length in front."""
    data = data.encode() if isinstance(data, str) else data
    high, low = divmod(len(data) + 1, 0x80)
    return bytes([low | 0x80, high] if high else [low]) + data


def one_partition(topic_partition: TopicPartition, rest: bytes = b"") -> bytes:
    """Return a list of one topic with one partition, whose index is followed by `rest`."""
    return ONE + compact(topic_partition[0]) + ONE + struct.pack(">i", topic_partition[1]) + rest + NO_TAGS


def flexible(key: int, version: int, fields: bytes, layout: str) -> Request:
    """Return a request in the compact layout.  `layout` is the struct format of its response's error and result."""

    def read(answer: Reader) -> tuple[int, Any]:
        error, *result = struct.unpack_from(">x" + layout, answer.data, answer.position)
        return error, result

    return Request(key, version, NO_TAGS + fields + NO_TAGS, read)


def up_to_error(topic_partition: TopicPartition) -> str:
    """Return the struct format of a response from its list of topics to the error of its one partition."""
    return f"x {len(compact(topic_partition[0]))}x x 4x h"


class Session(NamedTuple):
    """A producer with one epoch.  `protocol` is the version of the transaction protocol that it speaks, 1 or 2."""

    name: str
    protocol: int
    producer_id: int = -1
    epoch: int = -1

    @property
    def identity(self) -> bytes:
        return struct.pack(">qh", self.producer_id, self.epoch)

    def init(self, timeout_ms: int) -> Request:
        fields = compact(self.name) + struct.pack(">iqh", timeout_ms, -1, -1)
        return flexible(wire.INIT_PRODUCER_ID, 4, fields, "4x hqh")

    def add_partition(self, topic_partition: TopicPartition) -> Request:
        fields = compact(self.name) + self.identity + one_partition(topic_partition)
        return flexible(ADD_PARTITIONS, 3, fields, "4x" + up_to_error(topic_partition))

    def add_offsets(self, group: str) -> Request:
        return flexible(ADD_OFFSETS, 3, compact(self.name) + self.identity + compact(group), "4x h")

    def produce(self, topic_partition: TopicPartition, pairs: Sequence[Pair], sequence: int, time_ms: int) -> Request:
        records = b""
        for delta, (key, value) in enumerate(pairs):
            body = b"\0\0" + varint(delta) + varint(len(key)) + key
            body += (varint(-1) if value is None else varint(len(value)) + value) + varint(0)
            records += varint(len(body)) + body
        covered = struct.pack(">hiqq", TRANSACTIONAL, len(pairs) - 1, time_ms, time_ms) + self.identity
        covered += struct.pack(">ii", sequence, len(pairs)) + records
        batch = struct.pack(">qiibI", 0, 9 + len(covered), -1, 2, crc32c(covered)) + covered
        fields = compact(self.name) + struct.pack(">hi", -1, PRODUCE_TIMEOUT_MS)
        fields += one_partition(topic_partition, compact(batch) + NO_TAGS)
        return flexible(wire.PRODUCE, 11 if self.protocol == 1 else 12, fields, up_to_error(topic_partition))

    def commit_offset(self, group: str, topic_partition: TopicPartition, offset: int) -> Request:
        fields = compact(self.name) + compact(group) + self.identity + struct.pack(">i", -1) + compact("") + NULL
        fields += one_partition(topic_partition, struct.pack(">qi", offset, -1) + NULL + NO_TAGS)
        return flexible(TXN_OFFSET_COMMIT, 3 if self.protocol == 1 else 5, fields, "4x" + up_to_error(topic_partition))

    def end(self, commit: bool) -> Request:
        fields = compact(self.name) + self.identity + bytes([commit])
        return flexible(END_TXN, 3, fields, "4x h") if self.protocol == 1 else flexible(END_TXN, 5, fields, "4x hqh")


def plain_commit(group: str, topic_partition: TopicPartition, offset: int) -> Request:
    body = wire.offset_commit_request(group, *topic_partition, offset)
    return Request(wire.OFFSET_COMMIT, 7, body, lambda answer: (wire.offset_commit(answer), None))


def stable_offset(group: str, topic_partition: TopicPartition) -> Request:
    """Return an OffsetFetch with require_stable, whose result is the offset."""

    def read(answer: Reader) -> tuple[int, int]:
        if group_error := struct.unpack(">hx", answer.data[-3:])[0]:
            return group_error, -1
        offset, error = struct.unpack_from(
            f">x 4x x {len(compact(topic_partition[0]))}x x 4x q 4x x h", answer.data, answer.position
        )
        return error, offset

    return Request(
        wire.OFFSET_FETCH, 7, NO_TAGS + compact(group) + one_partition(topic_partition) + b"\1" + NO_TAGS, read
    )


class Committed(NamedTuple):
    """What a fetch with read_committed has shown."""

    records: dict[int, Pair]  # by offset
    next_offset: int
    high_watermark: int


def fetch_committed(topic_partition: TopicPartition, offset: int, wait_ms: int = 0) -> Request:
    """Return a Fetch with read_committed, whose result is `Committed`."""

    def read(answer: Reader) -> tuple[int, Committed]:
        answer.raw(14), answer.string(), answer.raw(8)  # up to the error of the one partition
        error, high_watermark, _, _ = (answer.take(form) for form in "hqqq")
        aborted = [(answer.take("q"), answer.take("q")) for _ in answer.times()]
        answer.take("i")
        return error, Committed(*without_aborted(answer.records(), aborted, offset), high_watermark)

    body = struct.pack(">iiiibiii", -1, wait_ms, 1, 1 << 20, 1, 0, -1, 1) + wire.string(topic_partition[0])
    body += struct.pack(">iiiqqii", 1, topic_partition[1], -1, offset, -1, 1 << 20, 0) + wire.string("")
    return Request(wire.FETCH, 11, body, read)


def without_aborted(data: bytes, aborted: list[tuple[int, int]], offset: int) -> tuple[dict[int, Pair], int]:
    """Return the records from `offset` on that a consumer hands out, and the offset of its next fetch.

    `aborted` holds producer ids and first offsets.  From there to its next abort marker, a producer's records are skipped.
    """
    records: dict[int, Pair] = {}
    skipped: set[int] = set()
    position = 0
    next_offset = offset
    while position < len(data):
        base, length, _, _, _, attributes, delta, _, _, producer, _, _, count = wire.BATCH.unpack_from(data, position)
        next_offset = base + delta + 1
        skipped |= {each for each, first in aborted if first < next_offset}
        aborted = [(each, first) for each, first in aborted if first >= next_offset]
        codec = 0 if attributes & CONTROL else attributes & CODEC_MASK  # some real clients never unpack a marker
        plain = unpack(codec, data[position + wire.BATCH.size : position + wire.BATCH_HEAD + length])
        for at, pair in pairs_in(plain, 0, count):
            if attributes & CONTROL and not any(pair[0]):  # the key of an abort marker is all zeros
                skipped.discard(producer)
            elif not attributes & CONTROL and producer not in skipped and base + at >= offset:
                records[base + at] = pair
        position += wire.BATCH_HEAD + length
    return records, next_offset


def pairs_in(data: bytes, position: int, count: int) -> Iterator[tuple[int, Pair]]:
    """Yield the offset delta, the key and the value of the `count` records that begin at `position`."""
    for _ in range(count):
        size, start = unvarint(data, position)
        _, position = unvarint(data, start + 1)
        delta, position = unvarint(data, position)
        key_size, position = unvarint(data, position)
        key = data[position : position + max(key_size, 0)]
        value_size, position = unvarint(data, position + len(key))
        yield delta, (key, None if value_size < 0 else data[position : position + value_size])
        position = start + size
