"""The marker that ends a transaction in a partition: a control batch of one record, which consumers skip.

    key    int16 version 0 | int16 kind: 0 abort, 1 commit
    value  int16 version 0 | int32 epoch of the transaction coordinator that wrote it

Source: KIP-98, "Control Messages"; Kafka's `EndTransactionMarker.java`.
"""

from struct import Struct
from struct import error as StructError
from typing import NamedTuple

from minikafka.records.batch import Buffer, build_batch, read_records
from minikafka.records.record import Record

ABORT = 0
COMMIT = 1
KEY = Struct(">hh")
VALUE = Struct(">hi")


class Marker(NamedTuple):
    kind: int  # ABORT or COMMIT
    coordinator_epoch: int


def marker_record(marker: Marker) -> Record:
    """Return the one record of a marker's control batch."""
    return Record(KEY.pack(0, marker.kind), VALUE.pack(0, marker.coordinator_epoch))


def build_marker(marker: Marker, *, producer_id: int, producer_epoch: int, timestamp_ms: int) -> bytearray:
    """Return the control batch for `marker`."""
    return build_batch(
        [marker_record(marker)],
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        timestamp_ms=timestamp_ms,
        control=True,
        transactional=True,
    )


def read_marker(data: Buffer, position: int = 0) -> Marker | None:
    """Return the marker in the control batch at `position`, or None if its record is of another kind or too short."""
    for record in read_records(data, position):
        try:
            _, kind = KEY.unpack_from(record.key or b"")
            if kind in (ABORT, COMMIT):
                _, coordinator_epoch = VALUE.unpack_from(record.value or b"")
                return Marker(kind, coordinator_epoch)
        except StructError:
            pass
    return None
