"""The chaos test of the shop."""

from lab.example_chaos.orders.real import CHAOS_TESTS, PATTERNS
from tests.lab.example_chaos.chaos_tests import failing, fitting, passing

CHAOS_TEST = CHAOS_TESTS["example-orders"]
VERDICTS = {"outbox": "timed out", "key": "placed twice", "handled-ids": "add up", "compensation": "add up"}

test_it_keeps_its_promises = passing(CHAOS_TEST, rounds=2)
test_each_pattern_can_be_taken_out = fitting("orders", PATTERNS)
test_it_fails_without_a_pattern = failing(CHAOS_TEST, PATTERNS, VERDICTS, rounds=6, brokers=1)
