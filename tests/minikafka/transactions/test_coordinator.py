"""The transaction coordinator with a list for its log: what waits for what, and what a successor makes of each state."""

from functools import partial
from itertools import count

import pytest

from minikafka.groups.timers import Moment
from minikafka.records.batch import build_batch
from minikafka.transactions import rules
from minikafka.transactions.coordinator import BUSY_WAIT_MS, RETRY_MS, WRITE_TIMEOUT_MS, TransactionCoordinator
from minikafka.transactions.rules import LAST_EPOCH
from minikafka.transactions.state import NOBODY, Identity, State, Transaction, record_of
from minikafka.wire.errors import ErrorCode

PRODUCER, PARTITIONS = Identity(7, 3), frozenset({("orders", 0)})
TIMEOUT_MS, EXPIRATION_MS = 60_000, 900_000
OPEN = Transaction(PRODUCER, TIMEOUT_MS, State.ONGOING, PARTITIONS, started_ms=0, updated_ms=0)
COMMIT = partial(rules.end, producer=PRODUCER, commit=True)
ADD = partial(rules.add_partitions, producer=PRODUCER, topic_partitions=PARTITIONS, wall_ms=0)


class Harness:
    """A coordinator that has found `transaction` in its log, under the id "t"."""

    def __init__(self, transaction=OPEN):
        self.log, self.now, self.new_id = [record_of("t", transaction)], Moment(0, 0), count(100).__next__
        self.fail_over()

    def fail_over(self):
        self.coordinator = TransactionCoordinator(EXPIRATION_MS, self.new_id)
        list(self.coordinator.load(build_batch(self.log, timestamp_ms=0)))
        list(self.coordinator.finish_loading(self.now))

    @property
    def transaction(self):
        return self.coordinator.transactions.get("t")

    def ask(self, rule):
        answers = []
        self.coordinator.request("t", rule, self.now, answers.append)
        return answers

    def replicate(self):
        while self.coordinator.has_records:
            self.log += self.coordinator.take_records()
            self.coordinator.appended(len(self.log), self.now)
            self.coordinator.committed(len(self.log), self.now)

    def write_markers(self):
        self.coordinator.markers_written(self.coordinator.decided.popleft()[0], self.now)
        self.replicate()

    def wait(self, duration_ms):
        self.now = Moment(*(time_ms + duration_ms for time_ms in self.now))
        self.coordinator.tick(self.now)


def test_neither_answer_nor_markers_come_before_the_decision_is_committed():
    harness = Harness()
    answers = harness.ask(COMMIT)
    assert (answers, list(harness.coordinator.decided)) == ([], [])
    harness.replicate()
    prepared = OPEN._replace(state=State.PREPARE_COMMIT)
    assert (answers, list(harness.coordinator.decided)) == ([prepared], [("t", prepared)])


def test_the_next_transaction_waits_for_the_markers_but_not_for_ever():
    harness = Harness(OPEN._replace(state=State.PREPARE_COMMIT))
    early = harness.ask(ADD)
    harness.wait(BUSY_WAIT_MS)
    late = harness.ask(ADD)
    assert (early, late) == ([ErrorCode.CONCURRENT_TRANSACTIONS], [])
    harness.write_markers()
    assert late[0].state is State.ONGOING


@pytest.mark.parametrize(
    "found, outcome, epoch",
    [
        (State.PREPARE_COMMIT, State.COMPLETE_COMMIT, 3),
        (State.PREPARE_ABORT, State.COMPLETE_ABORT, 3),
        (State.ONGOING, State.COMPLETE_ABORT, 4),
    ],
)
def test_a_successor_ends_what_it_finds_unfinished(found, outcome, epoch):
    harness = Harness(OPEN._replace(state=found))
    harness.wait(TIMEOUT_MS)
    harness.replicate()
    assert harness.transaction.partitions == PARTITIONS
    harness.write_markers()
    assert (harness.transaction.state, harness.transaction.producer.epoch) == (outcome, epoch)


@pytest.mark.parametrize("found", [State.EMPTY, State.COMPLETE_COMMIT, State.COMPLETE_ABORT])
def test_a_successor_keeps_an_idle_id_until_it_expires(found):
    harness = Harness(idle := Transaction(PRODUCER, TIMEOUT_MS, found, updated_ms=0))
    for duration_ms, expected in ((EXPIRATION_MS - 1, idle), (1, None)):
        harness.wait(duration_ms)
        harness.replicate()
        harness.fail_over()
        assert harness.transaction == expected


def test_a_commit_that_was_answered_with_an_error_counts_if_it_is_replicated_after_the_timeout():
    harness = Harness()
    answers = harness.ask(COMMIT)
    harness.wait(WRITE_TIMEOUT_MS + TIMEOUT_MS)
    harness.replicate()
    harness.wait(RETRY_MS)
    harness.replicate()
    assert (answers, harness.transaction.state) == ([ErrorCode.COORDINATOR_NOT_AVAILABLE], State.PREPARE_COMMIT)


def test_a_completion_that_the_log_refuses_is_written_again():
    harness = Harness(OPEN._replace(state=State.PREPARE_COMMIT))
    harness.coordinator.markers_written("t", harness.now)
    harness.coordinator.take_records()
    harness.coordinator.refused(ErrorCode.NOT_ENOUGH_REPLICAS, harness.now)
    harness.wait(RETRY_MS)
    harness.replicate()
    assert harness.transaction.state is State.COMPLETE_COMMIT


def test_a_coordinator_that_resigns_answers_all_who_wait():
    harness = Harness()
    writing, waiting = harness.ask(COMMIT), harness.ask(ADD)
    harness.coordinator.resign(harness.now)
    assert writing == waiting == harness.ask(ADD) == [ErrorCode.NOT_COORDINATOR]


def test_the_id_that_follows_the_last_epoch_survives_a_failover():
    last = Identity(7, LAST_EPOCH)
    harness = Harness(OPEN._replace(producer=last))
    commit = partial(rules.end_with_new_epoch, producer=last, commit=True, wall_ms=0, new_id=harness.new_id)
    answers = harness.ask(commit)
    harness.replicate()
    harness.fail_over()
    assert harness.transaction.producer == (7, LAST_EPOCH + 1)
    harness.write_markers()
    harness.fail_over()
    assert answers[0].next_producer == harness.ask(commit)[0].next_producer == (100, 0)


def test_a_producer_that_starts_after_the_last_epoch_gets_a_new_id():
    used_up = Transaction(Identity(7, LAST_EPOCH), TIMEOUT_MS)
    assert rules.initialize(used_up, NOBODY, TIMEOUT_MS, lambda: 100).producer == (100, 0)


def test_an_id_that_was_stored_by_a_clock_that_is_ahead_expires_in_time():
    harness = Harness(OPEN._replace(state=State.COMPLETE_COMMIT, updated_ms=100 * EXPIRATION_MS))
    harness.wait(EXPIRATION_MS)
    harness.replicate()
    assert harness.transaction is None
