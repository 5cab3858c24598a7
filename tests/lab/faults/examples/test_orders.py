"""The drill of the shop."""

from dataclasses import replace
from functools import partial

from lab.faults.examples.orders.real import DRILLS, EXAMPLE, PATTERNS, play
from tests.effort import THOROUGH
from tests.lab.faults.examples.drilling import failing, passing

DRILL = DRILLS["example-orders"]
VERDICTS = {"outbox": "timed out", "key": "placed twice", "handled-ids": "add up", "compensation": "add up"}

test_it_keeps_its_promises = passing(DRILL if THOROUGH else replace(DRILL, play=partial(play, brokers=1)), rounds=2)
test_it_fails_without_a_pattern = failing(DRILL, EXAMPLE, PATTERNS, VERDICTS, rounds=6)
