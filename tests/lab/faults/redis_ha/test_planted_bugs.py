"""Every bug of `mini simulate redis-ha --bug` is caught."""

from lab.faults.redis_ha.planted_bugs import BUGS
from lab.faults.redis_ha.simulated import UNTIL_S
from tests.lab.faults.catching import catching

test_a_planted_bug_is_caught = catching(BUGS, UNTIL_S, control=False)
