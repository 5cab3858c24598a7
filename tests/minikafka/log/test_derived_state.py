"""What a log derives from its batches equals what is rebuilt from them, after every truncation and every start."""

from dataclasses import replace
from random import Random

import pytest

from chaos.kafka.invariants import InvariantViolated
from chaos.kafka.invariants_of_logs import verify_derived
from chaos.planted import Change
from minikafka.log import segment
from minikafka.log.partition_log import PartitionLog
from minikafka.log.segment import Segment
from minikafka.log.validation import Origin
from minikafka.records.marker import ABORT, COMMIT, Marker, build_marker
from tests.minikafka.log.rig import NOW, SMALL, append, disk, open_log

SETTINGS = replace(SMALL, segment_bytes=1000)


def write(log: PartitionLog, random: Random, epoch: int) -> None:
    """Append a batch or a marker of one of two transactional producers, with a timestamp that may go back."""
    producer_id, now_ms = random.randrange(2), NOW + log.log_end_offset + random.randrange(10)
    identity = {"producer_id": producer_id, "producer_epoch": 0}
    if producer_id in log.producers.open and random.random() < 0.4:
        marker = build_marker(Marker(random.choice((ABORT, COMMIT)), 0), timestamp_ms=now_ms, **identity)
        log.append_as_leader(marker, epoch, now_ms, Origin.COORDINATOR)
    else:
        known = log.producers.producers.get(producer_id)
        identity |= {"base_sequence": known.last_sequence + 1 if known else 0, "transactional": True}
        append(log, *"abc"[: random.randint(1, 3)], epoch=epoch, now_ms=now_ms, **identity)


def live(seed: int) -> None:
    """Write, truncate, delete and kill at random, and check the log after each step."""
    random, on = Random(seed), disk(seed)
    log = open_log(on, SETTINGS)
    for epoch in range(20):
        for _ in range(random.randrange(10)):
            write(log, random, epoch)
        offset = max(log.log_start_offset, log.log_end_offset - random.randrange(12))
        step = random.choice(("truncate", "truncate", "truncate", "delete", "kill"))
        if step == "truncate":
            log.truncate_to(offset)
        elif step == "delete":
            log.high_watermark = offset
            log.advance_log_start(offset)
        else:
            on.crash()
            log = open_log(on, SETTINGS, clean=False, recovery_point=log.recovery_point)
        verify_derived(log, f"seed {seed}")


@pytest.mark.heavy
@pytest.mark.parametrize("walked_below", [1, segment.WALKED_BELOW], ids=["large segments", "small segments"])
def test_the_derived_state_agrees_with_the_batches(walked_below, monkeypatch):
    monkeypatch.setattr(segment, "WALKED_BELOW", walked_below)
    for seed in range(8):
        live(seed)


@pytest.mark.parametrize(
    ("where", "left_out", "verdict"),
    [
        (Segment.truncate_to, "self.index.truncate_to(offset)", "offset index"),
        (Segment.truncate_to, "self.time_index.truncate_to(offset)", "time index|newest timestamp"),
        (Segment.truncate_to, "self.transactions.truncate_to(offset)", "transaction index"),
        (PartitionLog.truncate_to, "recovery.load_producers(self)", "of producer"),
        (PartitionLog.truncate_to, "self.epochs.truncate_from_end(self.log_end_offset)", "leader epoch"),
    ],
)
def test_a_truncation_that_leaves_out_a_step_is_noticed(where, left_out, verdict, monkeypatch):
    monkeypatch.setattr(segment, "WALKED_BELOW", 1)
    with Change(where, left_out, "pass").applied(), pytest.raises(InvariantViolated, match=verdict):
        for seed in range(8):
            live(seed)
