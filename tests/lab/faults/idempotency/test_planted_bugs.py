"""Every bug of `mini simulate idempotency --bug` is caught."""

from lab.faults.idempotency.planted_bugs import BUGS
from lab.faults.idempotency.simulated import UNTIL_S
from tests.lab.faults.catching import catching

test_a_planted_bug_is_caught = catching(BUGS, UNTIL_S, control=False)
