"""The chat's chaos test."""

from lab.example_chaos.chat.real import DRILLS, PATTERNS
from tests.lab.example_chaos.chaos_tests import failing, fitting, passing

DRILL = DRILLS["example-chat"]
VERDICTS = dict.fromkeys(PATTERNS, "has missed") | {"message-id": "twice"}

test_it_keeps_its_promises = passing(DRILL, rounds=2)
test_each_pattern_can_be_taken_out = fitting("chat", PATTERNS)
test_it_fails_without_a_pattern = failing(DRILL, PATTERNS, VERDICTS)
