"""All that a log derives from its batches must equal what is rebuilt from them, after each truncation and each start.

    offset index        each entry names the last offset and the position of a batch
    time index          each entry names a timestamp that is larger than all before it, and the batch that has it
    newest timestamp    of each segment, which retention and the search by time use
    transaction index   has an entry for each aborted transaction, and each entry has its abort marker
    leader epochs       give each batch the epoch that is stamped into it
    producers           end with their last batch in the log, and have a transaction open exactly if the log has

The first two are sparse, and which batches get an entry depends on the history of the segment.  So they are compared
with an index that has an entry for every batch.  The checks change no state.
"""

from collections.abc import Iterator, Mapping
from weakref import WeakKeyDictionary

from chaos.kafka.invariants import InvariantViolated
from chaos.violations import Severity, with_story
from minikafka.log.partition_log import PartitionLog
from minikafka.log.segment import Segment
from minikafka.node import Node
from minikafka.records.batch import Batch, walk
from minikafka.records.marker import ABORT, read_marker

Found = tuple[str, object, object]
"""The name of some derived state, what the log has of it, and what is rebuilt from the batches."""


class Indexes:
    """Checks each log that was opened or truncated since the last look."""

    def __init__(self) -> None:
        self._truncations: WeakKeyDictionary[PartitionLog, int] = WeakKeyDictionary()

    def look(self, nodes: Mapping[int, Node]) -> None:
        """Check the logs of all running nodes.  Raises InvariantViolated."""
        for number, node in nodes.items():
            if node.broker is None:
                continue
            for partition in node.broker.partitions.values():
                log = partition.log
                truncations = log.end_position().truncations
                if self._truncations.get(log) != truncations and log.offline is None:
                    self._truncations[log] = truncations
                    verify_derived(log, f"{log.name} on broker {number}")


def verify_derived(log: PartitionLog, name: str) -> None:
    """Raise InvariantViolated unless the derived state of `log` agrees with its batches."""
    for what, held, rebuilt in _derived(log):
        if held != rebuilt:
            text = f"rebuilt: the {what} of {name} has {held}, but the batches give {rebuilt}"
            title = f"The batches of {name} do not agree with its {what}."
            raise InvariantViolated(with_story(text, Severity.WRONG, title))


def _derived(log: PartitionLog) -> Iterator[Found]:
    last: dict[int, Batch] = {}  # by producer id: its last batch with sequence numbers
    is_open: dict[int, bool] = {}  # by producer id: whether it has a transaction open
    for segment in log.segments:
        data = log.disk.read(segment.path) if segment.size else b""
        batches = list(walk(data))
        yield from _sparse_indexes(segment, batches)
        # Follow the epochs and the producers through the segment.
        markers = set()
        aborted = set()
        for position, batch in batches:
            if batch.base_offset >= log.log_start_offset:
                yield "leader epoch checkpoint", log.epochs.epoch_of(batch.base_offset), batch.leader_epoch
            if batch.is_control and batch.record_count:
                marker = read_marker(data[position:])
                if marker is not None and marker.kind == ABORT:
                    markers.add((batch.producer_id, batch.base_offset))
                    if is_open.get(batch.producer_id):
                        aborted.add((batch.producer_id, batch.base_offset))
            elif batch.base_sequence >= 0 and batch.producer_id >= 0:
                last[batch.producer_id] = batch
            # As in Kafka, a batch that the cleaner has emptied still opens its transaction.  An emptied marker ends none.
            if batch.is_transactional and (batch.record_count or not batch.is_control):
                is_open[batch.producer_id] = not batch.is_control
        # An entry may outlive the records of its transaction, which retention or the cleaner has removed.
        entries = {(each.producer_id, each.last_offset) for each in segment.transactions.read()}
        yield "transaction index", entries, aborted | (entries & markers)
    yield (
        "leader epoch checkpoint, beyond the end,",
        [each for each in log.epochs.entries if each[1] > log.log_end_offset],
        [],
    )
    yield from _producers(log, last, is_open)


def _sparse_indexes(segment: Segment, batches: list[tuple[int, Batch]]) -> Iterator[Found]:
    positions = []
    times = []
    newest = -1
    for position, batch in batches:
        relative = batch.last_offset - segment.base_offset
        positions.append((relative, position))
        if batch.max_timestamp > newest:
            newest = batch.max_timestamp
            times.append((newest, relative))
    yield "newest timestamp", segment.max_timestamp, newest
    for what, entries, dense in (("offset index", segment.index, positions), ("time index", segment.time_index, times)):
        held = list(entries)
        yield what, held, sorted(set(held).intersection(dense))


def _producers(log: PartitionLog, last: dict[int, Batch], is_open: dict[int, bool]) -> Iterator[Found]:
    state = log.producers
    for producer_id, opened in is_open.items():
        yield f"open transaction of producer {producer_id}", producer_id in state.open, opened
    for producer_id, producer in state.producers.items():
        beyond = [each for each in producer.batches if each.last_offset >= log.log_end_offset]
        yield f"state of producer {producer_id}, beyond the end,", beyond, []
        batch = last.get(producer_id)
        if batch is not None and batch.producer_epoch == producer.epoch:
            yield (
                f"sequence of producer {producer_id}",
                producer.last_sequence,
                batch.base_sequence + batch.last_offset_delta,
            )
