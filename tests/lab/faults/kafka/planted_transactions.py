"""Brokers whose transactions or whose cleaner are wrong in one place, to show that the simulation would have noticed.

Each bug replaces a few words in the source of one function while a seed runs.
"""

from typing import NamedTuple
from unittest.mock import patch

from lab.faults.kafka.transactions.simulated import judge_transactions
from minikafka.compaction import plan
from minikafka.compaction.cleaning import Cleaning
from minikafka.groups.offsets import Offsets
from minikafka.groups.pending_offsets import PendingOffsets
from minikafka.log import recovery
from minikafka.log.producer_state import ProducerState
from minikafka.server import RequestContext
from minikafka.transactions import rules
from minikafka.transactions.coordinator import TransactionCoordinator
from minikafka.transactions.markers import Delivery
from minikafka.transactions.verification import Verification
from tests.lab.faults.mutation import mutated


class Bug(NamedTuple):
    """`told` is a pattern of the expected verdict.  The search for it begins at `seed`, with these `faults`."""

    owner: object
    function: str
    right: str
    wrong: str
    told: str
    faults: str = "kill"
    seed: int = 1


# fmt: off
BUGS = {
    "a marker is written before the decision is committed": Bug(
        TransactionCoordinator, "appended", "self._writes.appended(end_offset)",
        "self._writes.appended(end_offset); self._writes.committed(end_offset)", "decided:", "cut_off", seed=1),
    "the last stable offset passes an open transaction": Bug(
        ProducerState, "first_unstable_offset", "*self.open.values(), ", "", "once:", seed=1),
    "an epoch is used twice": Bug(
        rules, "initialize", "epoch + 1", "epoch", "given out twice", seed=3),
    "offsets are committed outside of the transaction": Bug(
        Offsets, "commit", "committed and transaction is not None", "False", "once:", seed=2),
    "no guard stands between verification and append": Bug(
        Verification, "_decided", "guard.broken", "False", "hanging", "clock_rate", seed=19),
    "nothing is verified in the first protocol": Bug(
        Verification, "begin", "if not places", "if not places or not self.add", "hanging", "pause", seed=1),
    "a pipelined batch overtakes the one being verified": Bug(
        RequestContext, "hold_connection", "self._client.hold(VERIFYING)", "pass", "out of order", "clock_rate", seed=2),
    "an older offset commit wins at the marker": Bug(
        PendingOffsets, "supersede", "place in self.places(group_id)", "False", "offsets:", seed=2),
    "the offsets of an aborted transaction count": Bug(
        PendingOffsets, "end", "commit and value", "value", "once:", seed=2),
    "a new coordinator does not send the markers again": Bug(
        TransactionCoordinator, "finish_loading", "self.phase = Phase.ACTIVE",
        "self.phase = Phase.ACTIVE; self.decided.clear()", "timed out after", seed=1),
    "a marker that fails is not sent again": Bug(
        Delivery, "_written", "error is ErrorCode.NONE", "True", "once:|table:|hanging|went back", seed=13),
    "an abandoned transaction never times out": Bug(
        TransactionCoordinator, "_enter", "min(left_ms, transaction.timeout_ms)", "10**9", "hanging", seed=1),
    "recovery forgets what was aborted": Bug(
        recovery, "load_producers", "segment.base_offset not in log.recovered", "True", "once:", seed=1),
    "a tombstone goes early": Bug(
        Cleaning, "_horizon_for", "self.job.settings.delete_retention_ms", "0", "table:", seed=1),
    "a marker is compacted before its records": Bug(
        Cleaning, "_filter_marker", "batch.producer_id in self._need_marker", "False", "offset|hanging|table:", seed=4),
    "an aborted record supersedes a committed one": Bug(
        Cleaning, "_map_keys", " and not self._aborted_with(batch)", "", "table:|went back", seed=2),
    "the cleaner passes the last stable offset": Bug(
        plan, "cleanable", "log.last_stable_offset", "log.high_watermark", "table:|went back", "clock_rate", seed=1),
    "a finished swap is thrown away": Bug(
        recovery, "settle_leftovers", "offset < first_cleaned", "False", "table:|went back|in sync", "crash_in_swap", seed=4),
}
# fmt: on


async def judge_planted(world, name):
    """Run one seed with the bug `name` in all brokers."""
    bug = BUGS[name]
    with patch.object(bug.owner, bug.function, mutated(bug)):
        await judge_transactions(world, tuple(bug.faults.split()))
