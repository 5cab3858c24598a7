"""Every bug of `mini simulate discovery --bug` is caught."""

from lab.faults.discovery.planted_bugs import BUGS
from lab.faults.discovery.simulated import UNTIL_S
from tests.lab.faults.catching import catching

test_a_planted_bug_is_caught = catching(BUGS, UNTIL_S)
