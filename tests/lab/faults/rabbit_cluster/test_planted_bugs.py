"""Every bug of `mini simulate rabbit-cluster --bug` is caught."""

from lab.faults.rabbit_cluster.planted_bugs import BUGS
from lab.faults.rabbit_cluster.simulated import UNTIL_S
from tests.lab.faults.catching import catching

test_a_planted_bug_is_caught = catching(BUGS, UNTIL_S)
