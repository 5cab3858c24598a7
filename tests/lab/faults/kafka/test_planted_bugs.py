"""Every bug of `mini simulate kafka --bug` is caught.  test_transactions.py has those of transactions."""

from lab.faults.kafka.planted_bugs import BUGS
from lab.faults.kafka.simulated import UNTIL_S
from lab.faults.kafka.transactions.planted_bugs import BUGS as TRANSACTION_BUGS
from tests.lab.faults.catching import catching

SLOW = ("isr-proposal-not-repeated", "stale-metadata-applied", "no-retention-on-followers", "moved-log-kept")

test_a_planted_bug_is_caught = catching(
    [bug for bug in BUGS if bug not in TRANSACTION_BUGS], UNTIL_S, control=False, slow=SLOW
)
