"""Last-Modified and If-Modified-Since when a clock is wrong."""

import pytest

from tests.contracts.subject import play
from tests.kvstore.rig import WithHttp, ask

HOUR_MS = 3_600_000


@pytest.mark.parametrize("methods", ["PUT", "PUT PUT", "DELETE PUT"])
def test_a_write_with_a_clock_that_is_behind_keeps_the_date_and_counts_as_modified(methods):
    async def scenario(subject):
        await subject.start()
        await ask("PUT")
        _, first = await ask("GET")
        condition, clock = f"If-Modified-Since: {first['Last-Modified']}", subject.world.host("n1").clock
        assert (await ask("GET", condition))[0] == 304

        clock.offset_ms -= HOUR_MS
        for method in methods.split():
            await ask(method)
        status, later = await ask("GET", condition)
        assert (status, later["Last-Modified"], later.keys()) == (200, first["Last-Modified"], first.keys())

        clock.offset_ms += 2 * HOUR_MS
        await ask("PUT")
        _, last = await ask("GET")
        assert (await ask("GET", f"If-Modified-Since: {last['Last-Modified']}"))[0] == 304

    play(WithHttp, scenario)
