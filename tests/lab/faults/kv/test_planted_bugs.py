"""Every bug of `mini simulate kv --bug` is caught."""

from lab.faults.kv.planted_bugs import BUGS
from lab.faults.kv.simulated import UNTIL_S
from tests.lab.faults.catching import catching

test_a_planted_bug_is_caught = catching(BUGS, UNTIL_S)
