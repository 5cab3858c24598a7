"""A clock that was written for 0.1.0 has no `now_us`, and still drives miniredis."""

import pytest

from serving.clock import Clock
from tests.miniredis.engine_fixtures import Redis


@pytest.mark.parametrize("base", [object, Clock])
def test_a_clock_without_microseconds_serves_commands_and_expires_keys(base):
    class FormerClock(base):
        ms = 1_700_000_000_250

        def now_ms(self):
            return self.ms

        def monotonic_us(self):
            return 1000 * self.ms

        def spent_us(self):
            return 0

    redis = Redis()
    redis.engine.clock = clock = FormerClock()
    assert [redis.ask("SET k v PX 10"), redis.ask("TIME")] == ["OK", ["1700000000", "250000"]]
    clock.ms += 11
    assert redis.ask("GET k") is None
