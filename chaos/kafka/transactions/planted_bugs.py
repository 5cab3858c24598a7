"""The bugs in transactions, in the log cleaner and with dead connections that `mini simulate kafka --bug NAME` plants.

chaos/planted.py explains the columns.
"""

from functools import partial

from chaos.kafka.transactions.simulated import judge_transactions
from chaos.planted import Bug, Change
from minikafka.compaction import plan
from minikafka.compaction.batch_filter import BatchFilter
from minikafka.compaction.cleaning import Cleaning
from minikafka.compaction.rule import CompactionRule
from minikafka.groups.offsets import Offsets
from minikafka.groups.pending_offsets import PendingOffsets
from minikafka.log import leftovers, recovery
from minikafka.log.producer_state import ProducerState
from minikafka.network.client_connection import RequestContext
from minikafka.network.controller_channel import ControllerChannel
from minikafka.transactions import rules
from minikafka.transactions.coordinator import TransactionCoordinator
from minikafka.transactions.markers import Delivery
from minikafka.transactions.verification import Verification
from simulation.world import Scenario


def under(*faults: str) -> Scenario[object]:
    """Return the scenario with only these faults."""
    return partial(judge_transactions, faults=faults)


# fmt: off
BUGS = [
    # The coordinator
    Bug("marker-before-decision", "A marker is written before the coordinator's decision is committed.",
        Change(TransactionCoordinator.appended, "self._writes.appended(end_offset)",
               "self._writes.appended(end_offset)\nself._writes.committed(end_offset)"),
        verdict="decided:", needs=under("cut_off"), seed=1),
    Bug("producer-epoch-reused", "A new instance of a producer gets the epoch of the old one.",
        Change(rules.initialize, "epoch + 1", "epoch"),
        verdict="given out twice", needs=under("kill"), seed=15),
    Bug("markers-lost-in-failover", "A new coordinator does not send the markers of decided transactions again.",
        Change(TransactionCoordinator.finish_loading, "self.phase = Phase.ACTIVE",
               "self.phase = Phase.ACTIVE\nself.decided.clear()"),
        verdict="hanging transaction|the workers to reach the end", needs=under("kill_all"), seed=3),
    Bug("failed-marker-not-retried", "A marker that could not be written is not sent again.",
        Change(Delivery._written, "error is ErrorCode.NONE", "True"),
        verdict="once:|table:|hanging|went back", needs=under("kill"), seed=36),
    Bug("no-transaction-timeout", "An abandoned transaction never times out.",
        Change(TransactionCoordinator._apply_state, "transaction.timeout_ms", "10**9"),
        verdict="hanging", needs=under("kill"), seed=1),

    # The partitions
    Bug("open-transaction-visible", "The last stable offset passes an open transaction.",
        Change(ProducerState.first_unstable_offset, "*self.open.values(), ", ""),
        verdict="once:", needs=under("kill"), seed=1),
    Bug("aborts-forgotten", "Recovery forgets which transactions were aborted.",
        Change(recovery.load_producers, "segment.base_offset not in log.recovered", "True"),
        verdict="once:", needs=under("kill"), seed=1),
    Bug("no-verification-guard", "A batch is appended although its transaction has ended since it was verified.",
        Change(Verification._decided, "guard.broken", "False"),
        verdict="hanging", needs=under("clock_rate"), seed=35),
    Bug("no-verification", "In the first protocol, a leader does not ask whether a batch's transaction is open.",
        Change(Verification.begin, "if not partitions", "if not partitions or not self.add"),
        verdict="hanging", needs=under("pause"), seed=1),
    Bug("batch-overtakes-verification", "A pipelined batch overtakes the batch that is being verified.",
        Change(RequestContext.hold_connection, "self._client.hold(VERIFYING)", "pass"),
        verdict="out of order", needs=under("clock_rate"), seed=35),

    # The offsets of consumers
    Bug("offsets-outside-transaction", "A consumer's offsets are committed at once instead of with the transaction.",
        Change(Offsets.commit, "replicated and transaction is not None", "False"),
        verdict="once:", needs=under("kill"), seed=2),
    Bug("older-offset-wins", "At its marker, a transaction's offset replaces one that was committed later.",
        Change(PendingOffsets.supersede, "partition in self.partitions(group_id)", "False"),
        verdict="offsets:", needs=under("kill"), seed=15),
    Bug("aborted-offsets-count", "The offsets of an aborted transaction are committed.",
        Change(PendingOffsets.end, "commit and value", "value"),
        verdict="once:", needs=under("kill"), seed=2),

    # The log cleaner
    Bug("tombstone-removed-early", "The cleaner removes a tombstone before delete.retention.ms has passed.",
        Change(CompactionRule.assign_horizon, "self._delete_retention_ms", "0"),
        verdict="table:", needs=under("kill"), seed=1),
    Bug("marker-removed-early", "The cleaner removes a marker while records of its transaction remain.",
        Change(BatchFilter._apply_to_marker, "batch.producer_id in self._open_transactions", "False"),
        verdict="offsets:|hanging transaction|table:", needs=under("kill"), seed=15),
    Bug("aborted-record-supersedes", "The cleaner lets an aborted record replace a committed one with the same key.",
        Change(Cleaning._map_keys, " and not self._aborted.contains(batch)", ""),
        verdict="table:|went back", needs=under("kill"), seed=2),
    Bug("cleaner-passes-open-transaction", "The cleaner goes beyond the last stable offset.",
        Change(plan.cleanable, "log.last_stable_offset", "log.high_watermark"),
        verdict="table:|went back", needs=under("clock_rate"), seed=35),
    Bug("finished-swap-discarded", "Recovery deletes a cleaned segment although the old segments may be gone.",
        Change(leftovers.clean_up_leftovers, "offset < first_cleaned", "False"),
        verdict="table:|went back|in sync: broker", needs=under("crash_in_swap"), seed=7),

    # Connections that die without a reset
    Bug("dead-connection-kept", "A broker never replaces a dead connection to a controller that answers its heartbeats.",
        Change(ControllerChannel._may_answer, " and silent_s < DEAD_S", ""),
        verdict="the table to be compacted", needs=under("dead_idle_connections"), seed=2),
]
# fmt: on
