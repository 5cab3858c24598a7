"""The fast path for repeated hits beside the plain way: the same random traffic gives the same responses and counters."""

import asyncio
from random import Random

import pytest

from lb.fast.repeated_hits import repeat_hit
from tests.lb.cache.cached import get, response, start, totals
from tests.lb.rig import simulated

FIELDS = [*[""] * 6, *["Accept-Language: de"] * 3, "Cookie: a=b", "Cache-Control: max-age=1", "Range: bytes=1-"]
LIFETIMES = ["max-age=2", "max-age=3, stale-while-revalidate=2"]


@simulated
async def play(rig, seen, fast_paths):
    origin, random = await start(rig, fast_paths=fast_paths), Random(1)
    for number in range(250):
        fields = f"Cache-Control: {random.choice(LIFETIMES)} | Vary: Accept-Language"
        origin.answer = response(fields, b"version %d" % number)
        method = random.choices(["GET", "HEAD", "PUT"], [40, 2, 1])[0]
        message = await get(rig, random.choice(FIELDS), random.choice(["/a", "/a", "/b"]), method)
        seen.append((message.status, list(message.head.headers), message.body))
        await asyncio.sleep(random.uniform(0, 0.1))
    seen.append(totals(rig))


@pytest.mark.heavy
def test_a_repeated_hit_changes_nothing(monkeypatch):
    fast, plain, taken = [], [], []
    monkeypatch.setattr("lb.cache.bypass.repeat_hit", lambda *both: taken.append(repeat_hit(*both)) or taken[-1])
    play(seen=plain, fast_paths=False)
    assert not taken
    play(seen=fast, fast_paths=True)
    assert fast == plain
    assert sum(taken) > 50
