"""The application's hosts, faults by hand, and fixtures.  These tests also run on the newest Python."""

import asyncio
import os
import sqlite3
import time
from contextlib import suppress
from datetime import UTC, datetime
from time import monotonic

import aiohttp
import pytest

from mini_infra.testing import ServerError, simulated

once = simulated(seeds=1)


async def round_trip_s(host="redis"):
    """Return how long a connection and a PING take, or None after five seconds."""
    began = monotonic()
    with suppress(OSError):
        async with asyncio.timeout(5):
            reader, writer = await asyncio.open_connection(host, 6379)
            writer.write(b"PING\r\n")
            assert await reader.readline() == b"+PONG\r\n"
            writer.close()
            return monotonic() - began


@pytest.mark.parametrize(("fault", "end"), [("kill", "start"), ("pause", "resume"), ("partition", "heal")])
@pytest.mark.parametrize("names", [("redis",), ()], ids=["named", "all"])
@once
async def test_a_fault_by_hand_lasts_until_its_end(sim, fault, end, names):
    await sim.redis()
    getattr(sim, fault)(*names)
    await asyncio.sleep(30)
    assert await round_trip_s() is None
    getattr(sim, end)(*names)
    await asyncio.sleep(1)
    assert await round_trip_s() < 0.1


@once
async def test_a_slow_link_delays_both_directions_until_it_heals(sim):
    await sim.redis()
    sim.slow("redis", delay_ms=250)
    assert 1 < await round_trip_s() < 1.1
    sim.heal("redis")
    assert await round_trip_s() < 0.1


@once
async def test_an_isolated_node_is_replaced_and_still_serves_clients(sim):
    await sim.redis_ha()
    sim.partition("ha-1")
    assert await sim.leader_of("redis_ha") != "ha-1"
    assert await round_trip_s("ha-1") < 0.1


@once
async def test_a_killed_host_runs_no_finally_and_loses_its_transaction(sim, tmp_path):
    found = []

    async def worker():
        database = sqlite3.connect(tmp_path / "db")
        database.executescript("CREATE TABLE IF NOT EXISTS t (a); INSERT INTO t VALUES ('committed')")
        found.append(database.execute("SELECT a FROM t").fetchall())
        database.execute("INSERT INTO t VALUES ('open')")
        try:
            await asyncio.Future()
        finally:
            found.append("finally")

    sim.start("worker", worker)
    await asyncio.sleep(1)
    sim.kill("worker")
    await asyncio.sleep(30)
    sim.start("worker")
    await asyncio.sleep(1)
    assert found == [[("committed",)], [("committed",)] * 2]


@once
async def test_a_host_starts_again_after_an_exception_and_not_after_its_end(sim):
    starts = []

    async def worker(crashes):
        starts.append(round(monotonic()))
        if len(starts) <= crashes:
            raise ConnectionError

    sim.start("worker", worker, crashes=2)
    await asyncio.sleep(30)
    assert starts == [0, 1, 2]


@once
async def test_faults_by_seed_kill_between_a_commit_and_the_next_await_and_are_healed_at_the_end(sim):
    begun, ended = [], []

    async def worker():
        database = sqlite3.connect(":memory:")
        database.execute("CREATE TABLE t (a)")
        while True:
            await asyncio.sleep(0.5)
            begun.append(monotonic())
            with database:
                database.execute("INSERT INTO t VALUES (1)")
            await asyncio.sleep(0)
            ended.append(monotonic())

    sim.start("worker", worker)
    async with sim.faults():
        await asyncio.sleep(300)
    await asyncio.sleep(10)
    assert len(begun) > len(ended) and sum(each > 300 for each in ended) >= 19


@once
async def test_aiohttp_reaches_the_store_although_both_start_their_tasks_eagerly(sim):
    (url,) = await sim.kv(size=1)
    async with aiohttp.ClientSession() as client, client.get(f"{url}/ping") as response:
        assert await response.text() == "OK"


@once
async def test_the_clocks_are_virtual(sim):
    await asyncio.sleep(100)
    assert monotonic() == 100 and datetime.now(UTC).timestamp() == time.time() == 1_700_000_100


@once
async def test_eventually_gives_up_in_time_with_pytests_explanation_of_the_last_failure(sim):
    def all_have_come():
        assert set(range(59)) == set(range(60))

    with pytest.raises(AssertionError, match=r"(?s)after 5 virtual seconds.*Extra items in the right set:\s+59"):
        await sim.eventually(all_have_come, timeout_s=5)
    assert monotonic() == 5


class TestInAClass:
    @simulated(seeds=2)
    async def test_each_seed_has_new_fixtures(self, sim, tmp_path, monkeypatch, request):
        assert list(tmp_path.iterdir()) == [] and "SEEN" not in os.environ and request.cls is TestInAClass
        (tmp_path / "file").touch()
        monkeypatch.setenv("SEEN", "yes")


@once
async def test_bad_input_gets_a_clear_error(sim):
    with pytest.raises(TypeError, match="pass a function"):
        sim.start("worker", asyncio.sleep(1))
    with pytest.raises(ValueError, match="no host name"):
        sim.start("A worker", asyncio.sleep, 1)
    with pytest.raises(ValueError, match="'worker' is no host"):
        sim.kill("worker")
    with pytest.raises(ValueError, match="its size is 0"):
        await sim.kafka(size=0)
    with pytest.raises(ServerError, match="maxmemory"):
        await sim.redis(settings={"maxmemory": "much"})
    with pytest.raises(ServerError, match="Kafka refuses the topic"):
        await sim.kafka("no topic!", size=1)
    with pytest.raises(ValueError, match="only once"):
        await sim.kafka()


@pytest.mark.parametrize("options", [{"seeds": 0}, {"seeds": [-1]}, {"timeout_s": 0}])
def test_the_decorator_refuses_bad_numbers(options):
    with pytest.raises(ValueError, match=f"{next(iter(options))} must be"):
        simulated(**options)
