"""A compacted log, written by an Apache Kafka that was killed (record_compacted.py): all of it is kept, whatever the stop."""

from zlib import crc32

import pytest

from minikafka.records.batch import read_records, walk
from minikafka.wire.errors import ErrorCode, KafkaError
from tests.minikafka.log.rig import FOLDER, RECORDED, copied, disk, held, opened

COUNT = 120
METADATA = "partition.metadata"


RECORDS = {
    record.offset: record.key
    for path in sorted(RECORDED.glob("*.log"))
    for position, _ in walk(path.read_bytes())
    for record in read_records(path.read_bytes(), position)
}


def test_the_last_record_of_each_key_is_in_what_was_recorded():
    newest = {f"once-{number}" if number % 17 == 0 else f"key-{number * number % 5}": number for number in range(COUNT)}
    assert {key.encode(): number for key, number in newest.items()}.items() <= {
        k: o for o, k in RECORDS.items()
    }.items()
    assert len(RECORDS) < COUNT / 2


@pytest.mark.parametrize("left_out", [(), (METADATA,), (METADATA, "leader-epoch-checkpoint")])
@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("recovery_point", [0, 80, COUNT])
def test_it_opens_whole(clean, recovery_point, left_out):
    on = copied(*left_out)
    for _ in range(2):
        log = opened(on, clean=clean, recovery_point=recovery_point)
        assert (held(log), log.log_end_offset) == (RECORDS, COUNT)
        on.crash()


def test_a_log_of_a_format_from_before_kafka_0_11_is_refused_and_left_as_it_is():
    on = disk()
    on.mkdir(FOLDER)
    body = b"\1\0" + (123).to_bytes(8) + (-1).to_bytes(4, signed=True) + (5).to_bytes(4) + b"value"
    message = (0).to_bytes(8) + (len(body) + 4).to_bytes(4) + crc32(body).to_bytes(4) + body
    path = f"{FOLDER}/{0:020d}.log"
    file = on.open(path, "w")
    file.append(message * 3)
    file.close()
    for clean in (True, False):
        with pytest.raises(
            KafkaError, match=r"cannot be read, and is left as it is: .* messages of format 1"
        ) as refused:
            opened(on, clean=clean)
        assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
        assert on.read(path) == message * 3
