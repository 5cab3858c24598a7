"""After a truncation at any offset, all that a log derives from its batches equals what is rebuilt from them."""

import pytest

from minikafka.log import segment
from minikafka.log.validation import Origin
from minikafka.records.marker import ABORT, COMMIT, Marker, build_marker
from tests.minikafka.log.rig import NOW, append, disk, open_log

TRANSACTIONS = 5


def written():
    """Return a log of several segments and epochs, whose transactions end in turn with an abort and a commit."""
    log = open_log(disk())
    for number in range(TRANSACTIONS):
        producer, now_ms = {"producer_id": number % 3, "producer_epoch": number}, NOW + number * 37 % 100
        append(log, "a", "b", epoch=number, now_ms=now_ms, base_sequence=0, transactional=True, **producer)
        marker = build_marker(Marker(COMMIT if number % 2 else ABORT, 0), timestamp_ms=now_ms + 1, **producer)
        log.append_as_leader(marker, number, now_ms, Origin.COORDINATOR)
    return log


def derived(log):
    log.close(NOW)
    aborted = [each.transactions.read() for each in log.segments]
    on_disk = [segment.TransactionIndex(log.disk, each.transactions.path).read() for each in log.segments]
    indexes = [(list(each.index), list(each.time_index), each.max_timestamp) for each in log.segments]
    return log.log_end_offset, indexes, aborted, on_disk, log.epochs.entries, log.producers.open


@pytest.mark.parametrize("walked_below", [0, segment.WALKED_BELOW], ids=["as a large segment", "as a small segment"])
def test_the_indexes_equal_those_that_are_rebuilt_from_the_log(walked_below, monkeypatch):
    monkeypatch.setattr(segment, "WALKED_BELOW", walked_below)
    for offset in range(3 * TRANSACTIONS):
        log, other = written(), disk()
        log.truncate_to(offset)
        other.restore({each.path: log.disk.read(each.path) for each in log.segments})
        assert derived(log) == derived(open_log(other, clean=False)), f"truncated to {offset}"
