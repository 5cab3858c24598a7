"""Every bug of `mini simulate ratelimit --bug` is caught."""

from lab.faults.ratelimit.planted_bugs import BUGS
from lab.faults.ratelimit.simulated import UNTIL_S
from tests.lab.faults.catching import catching

test_a_planted_bug_is_caught = catching(BUGS, UNTIL_S)
