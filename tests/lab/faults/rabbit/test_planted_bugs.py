"""Every bug of `mini simulate rabbit --bug` is caught."""

from lab.faults.rabbit.planted_bugs import BUGS
from lab.faults.rabbit.simulated import UNTIL_S
from tests.lab.faults.catching import catching

test_a_planted_bug_is_caught = catching(BUGS, UNTIL_S, control=False)
