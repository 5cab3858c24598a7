"""The few Kafka requests that the scenario's clients need, written out by hand from the protocol guide.

Nothing here is shared with the broker, so that a mistake in its declarations cannot hide behind the same mistake in
ours.  The versions are old ones, from before the compact layout: counts have four bytes, and lengths two.

    request    size i32, key i16, version i16, correlation i32, client id string, body
    response   size i32, correlation i32, body

    key  version   what for
      0  7         Produce: one partition, one batch
      1  11        Fetch: one partition, sessionless
      2  5         ListOffsets: where a partition ends
      3  7         Metadata: the leaders
      8  7         OffsetCommit, of one partition, with or without being a member of the group
      9  5         OffsetFetch
     10  2         FindCoordinator
     11  5         JoinGroup                      11 to 14 are in groups/wire.py
     12  3         Heartbeat
     13  3         LeaveGroup
     14  3         SyncGroup
     19  4         CreateTopics
     20  3         DeleteTopics
     21  1         DeleteRecords                  21, 37, 43 and 44 are in admin.py
     22  1         InitProducerId
     37  1         CreatePartitions
     42  1         DeleteGroups
     43  1         ElectLeaders
     44  0         IncrementalAlterConfigs
     45  0         AlterPartitionReassignments    in moves.py; it has only the compact layout

Source: kafka.apache.org/protocol; KIP-98 for the batch.  Next: clients.py decides what to ask and what a response means.
"""

import asyncio
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from crc32c import crc32c

from chaos.kafka.compression import CODEC_MASK, pack, unpack

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
LOST = (OSError, EOFError, TimeoutError)  # IncompleteReadError is an EOFError
PRODUCE = 0
FETCH = 1
LIST_OFFSETS = 2
METADATA = 3
OFFSET_COMMIT = 8
OFFSET_FETCH = 9
FIND_COORDINATOR = 10
CREATE_TOPICS = 19
DELETE_TOPICS = 20
INIT_PRODUCER_ID = 22
DELETE_GROUPS = 42
JOIN_GROUP = 11
HEARTBEAT = 12
LEAVE_GROUP = 13
SYNC_GROUP = 14
DELETE_RECORDS = 21
CREATE_PARTITIONS = 37
ELECT_LEADERS = 43
INCREMENTAL_ALTER_CONFIGS = 44
ALTER_PARTITION_REASSIGNMENTS = 45
VERSIONS = {
    PRODUCE: 7, FETCH: 11, LIST_OFFSETS: 5, METADATA: 7, OFFSET_COMMIT: 7, OFFSET_FETCH: 5, FIND_COORDINATOR: 2,
    JOIN_GROUP: 5, HEARTBEAT: 3, LEAVE_GROUP: 3, SYNC_GROUP: 3, CREATE_TOPICS: 4, DELETE_TOPICS: 3, INIT_PRODUCER_ID: 1,
    DELETE_RECORDS: 1, CREATE_PARTITIONS: 1, ELECT_LEADERS: 1, INCREMENTAL_ALTER_CONFIGS: 0, DELETE_GROUPS: 1,
    ALTER_PARTITION_REASSIGNMENTS: 0,
}  # fmt: skip
LATEST = ALL = -1
BATCH = struct.Struct(">qiibIhiqqqhii")
BATCH_HEAD = 12  # the base offset and the length, which the length does not count
CRC_END = 21  # the checksum covers everything from here on


class Reader:
    """Takes fields off a response, from left to right."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.position = 0

    def take(self, form: str) -> Any:
        """Read one signed number.  `form` is its struct format: b, h, i or q."""
        (value,) = struct.unpack_from(">" + form, self.data, self.position)
        self.position += struct.calcsize(">" + form)
        return value

    def raw(self, size: int) -> bytes:
        self.position += size
        return self.data[self.position - size : self.position]

    def string(self) -> str | None:
        size = self.take("h")
        return None if size < 0 else self.raw(size).decode()

    def records(self) -> bytes:
        return self.raw(max(0, self.take("i")))

    def times(self) -> range:
        """Read the count of an array, and return a range of that length.  A null array is empty."""
        return range(max(0, self.take("i")))

    def numbers(self) -> list[int]:
        return [self.take("i") for _ in self.times()]


def string(text: str | None) -> bytes:
    return struct.pack(">h", -1) if text is None else struct.pack(">h", len(text.encode())) + text.encode()


class Connection:
    """One connection.  Several requests may be in flight, and their responses come in order."""

    def __init__(self, streams: Streams, client: str) -> None:
        self.reader, self.writer = streams
        self.client = client
        self.number = 0

    def send(self, key: int, body: bytes, version: int | None = None) -> None:
        self.number += 1
        header = struct.pack(">hhi", key, VERSIONS[key] if version is None else version, self.number) + string(
            self.client
        )
        self.writer.write(struct.pack(">i", len(header) + len(body)) + header + body)

    async def receive(self) -> Reader:
        """Return the response to the oldest request in flight.  Raises OSError, EOFError."""
        size = int.from_bytes(await self.reader.readexactly(4), "big")
        answer = Reader(await self.reader.readexactly(size))
        answer.take("i")
        return answer

    async def ask(self, key: int, body: bytes, response_timeout_s: float, version: int | None = None) -> Reader:
        """Send a request and return its response.  Raises OSError, EOFError, TimeoutError."""
        async with asyncio.timeout(response_timeout_s):
            self.send(key, body, version)
            return await self.receive()

    def close(self) -> None:
        self.writer.transport.abort()


# Metadata


@dataclass(frozen=True)
class LeaderAndIsr:
    """The leader of a partition, with its leader epoch and ISR."""

    leader: int
    epoch: int
    isr: tuple[int, ...] = ()
    replicas: tuple[int, ...] = ()


def metadata_request(topic: str) -> bytes:
    return struct.pack(">i", 1) + string(topic) + b"\0"


def metadata(answer: Reader) -> tuple[dict[int, str], dict[int, LeaderAndIsr]]:
    """Return the live brokers with their advertised hosts, and the leaders of the topic's partitions."""
    answer.take("i")
    brokers = {}
    for _ in answer.times():
        number = answer.take("i")
        host = answer.string()
        answer.take("i"), answer.string()
        brokers[number] = host or ""
    answer.string(), answer.take("i")
    leaders = {}
    for _ in answer.times():
        answer.take("h"), answer.string(), answer.take("b")
        for _ in answer.times():
            error, index, leader, epoch = (answer.take(form) for form in "hiii")
            replicas = tuple(answer.numbers())
            isr = tuple(answer.numbers())
            answer.numbers()
            leaders[index] = LeaderAndIsr(leader, epoch, isr, replicas)
            del error
    return brokers, leaders


def create_topics_request(
    topic: str, partitions: int, replicas: int, configs: dict[str, str], timeout_ms: int
) -> bytes:
    body = struct.pack(">i", 1) + string(topic) + struct.pack(">ihii", partitions, replicas, 0, len(configs))
    body += b"".join(string(name) + string(value) for name, value in configs.items())
    return body + struct.pack(">ib", timeout_ms, 0)


def create_topics(answer: Reader) -> tuple[int, str | None]:
    answer.take("i"), answer.take("i"), answer.string()
    return answer.take("h"), answer.string()


def delete_topics_request(topic: str, timeout_ms: int) -> bytes:
    return struct.pack(">i", 1) + string(topic) + struct.pack(">i", timeout_ms)


def delete_topics(answer: Reader) -> int:
    """Return the error."""
    answer.take("i"), answer.take("i"), answer.string()
    return int(answer.take("h"))


# Producing


def init_producer_id_request() -> bytes:
    return string(None) + struct.pack(">i", 60_000)


def init_producer_id(answer: Reader) -> tuple[int, int, int]:
    """Return the error, the producer id and the producer epoch."""
    answer.take("i")
    return answer.take("h"), answer.take("q"), answer.take("h")


def produce_request(topic: str, partition: int, batch: bytes, timeout_ms: int, acks: int = ALL) -> bytes:
    head = string(None) + struct.pack(">hii", acks, timeout_ms, 1) + string(topic)
    return head + struct.pack(">iii", 1, partition, len(batch)) + batch


def produce(answer: Reader) -> tuple[int, int]:
    """Return the error and the base offset."""
    answer.take("i"), answer.string(), answer.take("i"), answer.take("i")
    return answer.take("h"), answer.take("q")


def batch_of(
    values: list[bytes], timestamp_ms: int, producer: tuple[int, int, int] = (-1, -1, -1), codec: int = 0
) -> bytes:
    """Return a batch of records without keys.  `producer` is (id, epoch, first sequence number)."""
    records = b""
    for offset, value in enumerate(values):
        body = b"\0\0" + varint(offset) + varint(-1) + varint(len(value)) + value + varint(0)
        records += varint(len(body)) + body
    last = len(values) - 1
    covered = struct.pack(">hiqqqhii", codec, last, timestamp_ms, timestamp_ms, *producer, len(values))
    covered += pack(codec, records)
    return struct.pack(">qiibI", 0, 9 + len(covered), -1, 2, crc32c(covered)) + covered


def batch_at(offset: int, values: list[bytes], timestamp_ms: int) -> bytes:
    """Return a batch as a log stores it, at `offset` and with leader epoch 0.  The checksum covers neither field."""
    batch = batch_of(values, timestamp_ms)
    return struct.pack(">q", offset) + batch[8:12] + struct.pack(">i", 0) + batch[16:]


def varint(value: int) -> bytes:
    """Encode a number as a zigzag varint, with seven bits in each byte."""
    value = (value << 1) ^ (value >> 63)
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


# Fetching


def fetch_request(topic: str, partition: int, epoch: int, offset: int, wait_ms: int, max_bytes: int) -> bytes:
    head = struct.pack(">iiiibii", -1, wait_ms, 1, max_bytes, 0, 0, -1)
    requested = struct.pack(">iiiqqi", 1, partition, epoch, offset, -1, max_bytes)
    return head + struct.pack(">i", 1) + string(topic) + requested + struct.pack(">i", 0) + string("")


@dataclass(frozen=True)
class Fetched:
    error: int
    high_watermark: int
    records: bytes


def fetch(answer: Reader) -> Fetched:
    answer.take("i")
    error = answer.take("h")
    answer.take("i")
    if error or not answer.take("i"):
        return Fetched(error or -1, -1, b"")
    answer.string(), answer.take("i"), answer.take("i")
    error = answer.take("h")
    watermark = answer.take("q")
    answer.take("q"), answer.take("q")
    for _ in answer.times():
        answer.take("q"), answer.take("q")
    answer.take("i")
    return Fetched(error, watermark, answer.records())


@dataclass(frozen=True)
class Stored:
    """One record as a log holds it.  `producer` is the id of an idempotent producer, or -1."""

    offset: int
    value: bytes
    producer: int = -1
    sequence: int = -1
    epoch: int = -1


def records_of(data: bytes) -> Iterator[Stored]:
    """Yield the records of all batches, except a torn last one.  Raises ValueError for a wrong checksum."""
    position = 0
    while position + BATCH_HEAD <= len(data):
        base, length = struct.unpack_from(">qi", data, position)
        end = position + BATCH_HEAD + length
        if end > len(data):
            return
        yield from _records_of_batch(data, position, end, base)
        position = end


def batches_from(data: bytes, offset: int) -> bytes:
    """Return a log without the batches that end below `offset`."""
    position = 0
    while position + BATCH.size <= len(data):
        base, length, _, _, _, _, delta, *_ = BATCH.unpack_from(data, position)
        if base + delta >= offset:
            break
        position += BATCH_HEAD + length
    return data[position:]


def _records_of_batch(data: bytes, position: int, end: int, base: int) -> Iterator[Stored]:
    _, _, epoch, _, checksum, attributes, _, _, _, producer, _, sequence, count = BATCH.unpack_from(data, position)
    if crc32c(data[position + CRC_END : end]) != checksum:
        raise ValueError(f"the batch at offset {base} has a wrong checksum")
    data = unpack(attributes & CODEC_MASK, data[position + BATCH.size : end])
    position = 0
    for _ in range(count):
        size, position = unvarint(data, position)
        after = position + size
        position += 1
        _, position = unvarint(data, position)
        delta, position = unvarint(data, position)
        key_size, position = unvarint(data, position)
        position += max(0, key_size)
        value_size, position = unvarint(data, position)
        own_sequence = sequence + delta if producer >= 0 else -1
        yield Stored(base + delta, data[position : position + value_size], producer, own_sequence, epoch)
        position = after


def unvarint(data: bytes, position: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        byte = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return (value >> 1) ^ -(value & 1), position
        shift += 7


def list_offsets_request(topic: str, partition: int, epoch: int, timestamp: int = LATEST) -> bytes:
    return struct.pack(">ibi", -1, 0, 1) + string(topic) + struct.pack(">iiiq", 1, partition, epoch, timestamp)


def list_offsets(answer: Reader) -> tuple[int, int, int]:
    """Return the error, the offset and the leader epoch."""
    answer.take("i"), answer.take("i"), answer.string(), answer.take("i"), answer.take("i")
    error = answer.take("h")
    answer.take("q")
    return error, answer.take("q"), answer.take("i")


# Offsets of a group


def find_coordinator_request(group: str) -> bytes:
    return string(group) + b"\0"


def find_coordinator(answer: Reader) -> tuple[int, int]:
    """Return the error and the coordinator's node id."""
    answer.take("i")
    error = answer.take("h")
    answer.string()
    return error, answer.take("i")


@dataclass(frozen=True)
class Membership:
    """The member in whose name a request is sent.  The defaults mean a client that is not a member."""

    generation: int = -1
    member: str = ""
    instance: str | None = None

    @property
    def fields(self) -> bytes:
        return struct.pack(">i", self.generation) + string(self.member) + string(self.instance)


NOBODY = Membership()


def offset_commit_request(group: str, topic: str, partition: int, offset: int, by: Membership = NOBODY) -> bytes:
    head = string(group) + by.fields + struct.pack(">i", 1) + string(topic)
    return head + struct.pack(">iiqi", 1, partition, offset, -1) + string("")


def offset_commit(answer: Reader) -> int:
    """Return the error."""
    answer.take("i"), answer.take("i"), answer.string(), answer.take("i"), answer.take("i")
    return int(answer.take("h"))


def offset_fetch_request(group: str, topic: str, partition: int) -> bytes:
    return string(group) + struct.pack(">i", 1) + string(topic) + struct.pack(">ii", 1, partition)


def offset_fetch(answer: Reader) -> tuple[int, int]:
    """Return the error and the committed offset, which is -1 if there is none."""
    answer.take("i")
    offset = -1
    error = 0
    for _ in answer.times():
        answer.string()
        for _ in answer.times():
            answer.take("i")
            offset = answer.take("q")
            answer.take("i"), answer.string()
            error = answer.take("h")
    return answer.take("h") or error, offset
