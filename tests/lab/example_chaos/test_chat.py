"""The chat's chaos test."""

from lab.example_chaos.chat.real import CHAOS_TESTS, PATTERNS
from tests.lab.example_chaos.chaos_tests import failing, fitting, passing

CHAOS_TEST = CHAOS_TESTS["example-chat"]
VERDICTS = dict.fromkeys(PATTERNS, "has missed") | {"message-id": "twice"}

test_it_keeps_its_promises = passing(CHAOS_TEST, rounds=2)
test_each_pattern_can_be_taken_out = fitting("chat", PATTERNS)
test_it_fails_without_a_pattern = failing(CHAOS_TEST, PATTERNS, VERDICTS)
