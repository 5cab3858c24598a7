"""`00000000000000368769.snapshot`: the producers as they were known when the log ended at that offset.

    int16 version 1 | uint32 CRC-32C of the rest | int32 count | per producer, 46 bytes:
    int64 id | int16 epoch | int32 last sequence | int64 last offset | int32 offset delta | int64 timestamp
    | int32 coordinator epoch | int64 first offset of its open transaction, or -1

A running broker remembers five batches of each producer, but a snapshot keeps only the last.  A snapshot is taken at
each roll and at a clean stop.  A starting broker loads the newest snapshot and reads the batches after it.

Source: Kafka's `ProducerSnapshot.json`, `ProducerStateManager.java`.
"""

from struct import Struct

from crc32c import crc32c

from minikafka.log.producer_state import Producer, ProducerState, SeenBatch

HEAD = Struct(">hIi")
ENTRY = Struct(">qhiqiqiq")
VERSION = 1
CRC_START = 6
NO_BATCH = SeenBatch(last_sequence=-1, last_offset=-1, offset_delta=0, timestamp=-1)


class BadSnapshot(ValueError):
    """A snapshot file is torn, is corrupt or has another version."""


def encode(producers: dict[int, Producer]) -> bytes:
    """Return the content of a snapshot file.  Its checksum is filled in last."""
    body = bytearray(HEAD.size)
    HEAD.pack_into(body, 0, VERSION, 0, len(producers))
    for producer_id, producer in producers.items():
        last = producer.batches[-1] if producer.batches else NO_BATCH
        body += ENTRY.pack(
            producer_id, producer.epoch, last.last_sequence, last.last_offset, last.offset_delta,
            producer.last_timestamp, producer.coordinator_epoch, producer.open_since,
        )  # fmt: skip
    HEAD.pack_into(body, 0, VERSION, crc32c(memoryview(body)[CRC_START:]), len(producers))
    return bytes(body)


def decode(content: bytes) -> dict[int, Producer]:
    """Return the producers in a snapshot file.  Raises BadSnapshot."""
    if len(content) < HEAD.size:
        raise BadSnapshot(f"{len(content)} bytes")
    version, crc, count = HEAD.unpack_from(content)
    if version != VERSION:
        raise BadSnapshot(f"version {version}, expected {VERSION}")
    if crc32c(content[CRC_START:]) != crc:
        raise BadSnapshot("the checksum is wrong")
    if len(content) != HEAD.size + count * ENTRY.size:
        raise BadSnapshot(f"{len(content)} bytes for {count} producers")

    producers = {}
    for fields in ENTRY.iter_unpack(content[HEAD.size :]):
        producer_id, epoch, sequence, offset, delta, timestamp, coordinator_epoch, open_since = fields
        producer = Producer(epoch)
        producers[producer_id] = producer
        producer.last_timestamp = timestamp
        producer.coordinator_epoch = coordinator_epoch
        producer.open_since = open_since
        if offset >= 0:
            producer.batches.append(SeenBatch(sequence, offset, delta, timestamp))
    return producers


def restore(state: ProducerState, producers: dict[int, Producer], end_offset: int) -> None:
    """Reset `state` to the producers of a snapshot that was taken at `end_offset`."""
    state.clear(end_offset)
    state.producers.update(producers)
    for producer_id, producer in producers.items():
        if producer.open_since >= 0:
            state.open[producer_id] = producer.open_since
