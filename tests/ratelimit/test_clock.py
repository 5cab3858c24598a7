"""The library's default clock."""

import time
from unittest.mock import patch

from ratelimit import Limiter


def test_a_test_may_move_the_default_clock_by_patching_monotonic_ns_as_with_0_3_0():
    limiter = Limiter("1 per hour")
    with patch("time.monotonic_ns", return_value=time.monotonic_ns()) as clock:
        assert [limiter.hit("ann").allowed for _ in range(2)] == [True, False]
        clock.return_value += 7200 * 10**9
        assert limiter.hit("ann").allowed
