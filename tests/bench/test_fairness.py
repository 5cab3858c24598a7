"""`mini bench fairness` runs, and reports figures that make sense.  How good they are is not tested."""

import pytest

from bench import fairness
from tests.bench.rig import cells


@pytest.mark.processes
def test_a_broker_gets_a_line_for_the_flood_and_one_for_each_consumer():
    found = cells(fairness.run(["minirabbit"], 1, 0.2, print))
    median, p90, longest = map(float, found.pop("minirabbit"))
    assert 0 <= median <= p90 <= longest
    assert list(found) == ["minirabbit, prefetch 100", "minirabbit, no acks"]
    assert all(float(published) > 0 for published, _, _ in found.values())
