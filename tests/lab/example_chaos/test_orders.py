"""The chaos test of the shop."""

import asyncio

import pytest

from lab.example_chaos.orders.real import CHAOS_TESTS, PATTERNS, play_one_order
from tests.effort import THOROUGH
from tests.lab.example_chaos.chaos_tests import failing, fitting, passing

CHAOS_TEST = CHAOS_TESTS["example-orders"]
VERDICTS = {"outbox": "never paid", "key": "placed twice", "handled-ids": "add up", "compensation": "add up"}

test_it_keeps_its_promises = passing(CHAOS_TEST, rounds=2)
test_each_pattern_can_be_taken_out = fitting("orders", PATTERNS)
test_it_fails_without_a_pattern = failing(CHAOS_TEST, PATTERNS, VERDICTS)


@pytest.mark.processes
@pytest.mark.parametrize("pattern", PATTERNS if THOROUGH else ["handled-ids"])
def test_the_fault_of_a_pattern_does_no_harm_to_the_whole_shop(pattern, tmp_path):
    report = asyncio.run(play_one_order(tmp_path, PATTERNS[pattern].fault, edits=()))
    assert (report.violations, report.ends.total()) == ([], 1)
