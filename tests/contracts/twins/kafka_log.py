"""One partition's log, with idempotent and transactional producers."""

from dataclasses import replace

from minikafka.log.settings import LogSettings
from minikafka.log.validation import Origin
from minikafka.records.batch import build_batch, walk
from minikafka.records.marker import ABORT, COMMIT, Marker, build_marker
from minikafka.records.record import Record
from minikafka.wire.errors import KafkaError
from tests.contracts.twins.twin import STOP, Twin
from tests.minikafka.compaction.logs import clean
from tests.minikafka.log.rig import NOW, delete_old_segments, open_log

IDEMPOTENT, TRANSACTIONAL = (1, 2), (3, 4)


class Producers(Twin):
    """Producers go on, retry, skip sequences and bump their epochs, while segments are rolled."""

    settings = LogSettings(segment_bytes=500, index_interval_bytes=100, retention_ms=-1)
    must_meet = (
        "retry",
        "OUT_OF_ORDER_SEQUENCE_NUMBER",
        "INVALID_PRODUCER_EPOCH",
        "TRANSACTION_COORDINATOR_FENCED",
        "abort",
    )
    quick, slow = 2, 7

    def __init__(self, world, random):
        super().__init__(world, random)
        self.now_ms, self.leader_epoch, self.left = NOW, 0, {}
        self.sent = {producer: [(0, 0, 0)] for producer in IDEMPOTENT + TRANSACTIONAL}  # epoch, first sequence, count

    async def start(self):
        self.log = open_log(self.disk, self.settings, now_ms=self.now_ms, **self.left)
        self.log.high_watermark = self.log.log_end_offset

    async def prepare(self, ending):
        """Keep what a broker has in its checkpoints."""
        log = self.log
        self.left = {
            "clean": ending == STOP,
            "recovery_point": log.recovery_point,
            "log_start_offset": log.log_start_offset,
        }

    async def stop(self):
        self.log.close(self.now_ms)

    async def step(self):
        self.now_ms += 10
        self.leader_epoch += self.random.random() < 0.05
        producer = self.random.choice(list(self.sent))
        action = self.choose(produce=30, retry=3, stray=3, bump=2, end=6, housekeeping=3, flush=1)
        try:
            answer = await action(producer)
        except KafkaError as error:
            answer = error.code.name
            self.meet(answer)
        self.log.high_watermark = self.log.log_end_offset
        return f"{action.__name__} {producer}", answer

    def batch(self, producer, epoch, sequence, count):
        records = [Record(b"%d" % ((self.now_ms // 10 + each) % 7), b"v") for each in range(count)]
        header = {"producer_id": producer, "producer_epoch": epoch, "base_sequence": sequence}
        return build_batch(records, timestamp_ms=self.now_ms, transactional=producer in TRANSACTIONAL, **header)

    def append(self, producer, *sent):
        appended = self.log.append_as_leader(self.batch(producer, *sent), self.leader_epoch, self.now_ms)
        self.meet("retry", appended.duplicate)
        if not appended.duplicate:
            self.sent[producer].append(sent)
        return appended.base_offset, appended.last_offset, appended.duplicate

    async def produce(self, producer):
        epoch, first, count = self.sent[producer][-1]
        return self.append(producer, epoch, first + count, self.random.randint(1, 2))

    async def retry(self, producer):
        epoch, first, count = self.random.choice(self.sent[producer][-7:])
        batch = producer, epoch, first, count or 1
        return None if self.may_be_forgotten(*batch) else self.append(*batch)

    async def stray(self, producer):
        epoch, first, count = self.sent[producer][-1]
        return self.append(producer, epoch + self.random.randrange(2), first + count + self.random.randint(1, 3), 1)

    async def bump(self, producer):
        """Begin a new epoch.  A transactional producer is fenced by an abort marker of that epoch."""
        self.sent[producer].append((self.sent[producer][-1][0] + 1, 0, 0))
        return await self.end(producer, [ABORT]) if producer in TRANSACTIONAL else await self.produce(producer)

    async def end(self, producer, outcomes=(ABORT, COMMIT)):
        if producer in IDEMPOTENT:
            return None
        marker = Marker(self.random.choice(outcomes), self.leader_epoch // 2 - (self.random.random() < 0.2))
        batch = build_marker(
            marker, producer_id=producer, producer_epoch=self.sent[producer][-1][0], timestamp_ms=self.now_ms
        )
        return self.log.append_as_leader(batch, self.leader_epoch, self.now_ms, Origin.COORDINATOR).base_offset

    async def flush(self, _):
        await self.log.flush()

    async def housekeeping(self, _):
        if self.log.active.size:
            self.log.roll(self.now_ms)

    def answer_to(self, *batch):
        """Return what the log would answer to a batch, without appending it."""
        [(_, header)] = walk(self.batch(*batch))
        try:
            original = self.log.producers.check(header, self.log.log_end_offset)
        except KafkaError as error:
            return "not appended" if self.may_be_forgotten(*batch) else error.code.name
        if original is None:
            return "appended"
        return "not appended" if self.may_be_forgotten(*batch) else f"a retry of offset {original.first_offset}"

    def may_be_forgotten(self, producer, *sent):
        """Return whether the retry of a batch may be refused by one twin, and recognized by the other."""
        return False

    async def contents(self):
        """Return the answer to each batch that a producer might send next, and what consumers and followers get."""
        log, found = self.log, {}
        for producer, sent in self.sent.items():
            epoch, first, count = sent[-1]
            following = [
                (each, sequence, 1)
                for each in {max(0, epoch - 1), epoch, epoch + 1}
                for sequence in (0, first + count, first + count + 1)
            ]
            retries = [(epoch, first, count or 1) for _, first, count in sent[-12:]]
            found |= {(producer, *batch): self.answer_to(producer, *batch) for batch in following + retries}
        start, end = log.log_start_offset, log.log_end_offset
        aborted = [
            (each.producer_id, each.first_offset, each.last_offset) for each in log.aborted_transactions(start, end)
        ]
        self.meet("abort", aborted)
        return found | {
            "offsets": (start, log.last_stable_offset, end),
            "aborted": aborted,
            "leader epochs": [log.epochs.epoch_of(offset) for offset in range(start, end)],
            "batches": [bytes(log.read(offset, 1, end).records) for offset in range(start, end, 5)],
            "times": [log.offset_for_time(time, end) for time in range(NOW, self.now_ms, 250)],
        }


class Removing(Producers):
    """A start finds a producer's last batch in a snapshot, and the four before it only if the log still has them."""

    def may_be_forgotten(self, producer, *sent):
        written = [each for each in self.sent[producer] if each[2]]
        if sent not in written[:-1]:
            return False
        stored = {
            (batch.producer_id, batch.producer_epoch, batch.base_sequence)
            for segment in self.log.segments
            for _, batch in segment.batches()
        }
        return sent not in written[-5:] or (producer, *sent[:2]) not in stored


class Retention(Removing):
    settings = replace(Producers.settings, retention_bytes=2500)

    async def housekeeping(self, _):
        log = self.log
        if self.random.random() < 0.3:  # DeleteRecords
            log.advance_log_start(self.random.randint(log.log_start_offset, log.log_end_offset))
        return delete_old_segments(log, self.now_ms)


class Compaction(Removing):
    settings = replace(
        Producers.settings, compact=True, delete=False, delete_retention_ms=300, min_cleanable_dirty_ratio=0.0
    )

    async def housekeeping(self, _):
        await self.log.flush()
        clean(self.log, self.now_ms)

    async def start(self):
        """The broker keeps the progress of the cleaner in checkpoints."""
        former = getattr(self, "log", None)
        await super().start()
        if former:
            self.log.first_dirty_offset, self.log.delete_horizon_ms = (
                former.first_dirty_offset,
                former.delete_horizon_ms,
            )
