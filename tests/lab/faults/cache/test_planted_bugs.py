"""Every bug of `mini simulate cache --bug` is caught."""

from lab.faults.cache.planted_bugs import BUGS
from lab.faults.cache.simulated import UNTIL_S
from tests.lab.faults.catching import catching

test_a_planted_bug_is_caught = catching(BUGS, UNTIL_S)
