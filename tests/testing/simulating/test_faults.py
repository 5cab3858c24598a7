"""The arguments of `sim.faults`, long outages, graceful restarts, and the clock that fixtures share with the test."""

import asyncio
import queue
import signal
import time
import uuid
from contextlib import suppress
from datetime import datetime
from itertools import pairwise

import pytest
import uvicorn
from redis.asyncio import Redis, RedisError

from mini_infra.testing import simulated

once = simulated(seeds=1)
AT_IMPORT = time.time()


async def tick(times):
    while True:
        times.append(time.monotonic())
        await asyncio.sleep(0.1)


def longest_gap(times):
    return max(later - earlier for earlier, later in pairwise(times))


async def echo():
    async def serve(reader, writer):
        while line := await reader.readline():
            writer.write(line)

    await (await asyncio.start_server(serve, port=7)).serve_forever()


async def connect():
    await asyncio.sleep(0.01)
    return await asyncio.open_connection("echo", 7)


@once
async def test_faults_keep_to_their_hosts_kinds_and_length(sim):
    hit, spared, lives = [], [], []
    sim.start("hit", lambda: lives.append(1) or tick(hit))
    sim.start("spared", tick, spared)
    async with sim.faults(hosts=["hit"], kinds="pause", longest=2):
        await asyncio.sleep(100)
    assert len(lives) == 1 and 1 < longest_gap(hit) < 2.11 and longest_gap(spared) < 0.11


@once
async def test_bad_arguments_of_faults_get_a_clear_error(sim):
    for arguments, message in [
        ({"hosts": ["worker"]}, "'worker' is no host"),
        ({"hosts": []}, "at least one host"),
        ({"kinds": ["burn"]}, "kinds must be some of"),
        ({"kinds": []}, "kinds must be some of"),
        ({"kinds": ["power_failure"]}, "hits only the servers"),
        ({"longest": 0}, "seconds above 0"),
        ({"longest": "5m"}, "seconds above 0"),
        ({"longest": 300}, "long_outages=True"),
    ]:
        with pytest.raises(ValueError, match=message):
            async with sim.faults(**arguments):
                pass


@simulated(seeds=1, long_outages=True)
async def test_a_long_outage_outlasts_the_work_in_its_block(sim):
    sim.start("worker", tick, times := [])
    async with sim.faults(kinds="kill"):
        await asyncio.sleep(50)
    await asyncio.sleep(1)
    assert 60 < longest_gap(times) < 301


@simulated(seeds=1, long_outages=True)
async def test_with_long_outages_tcp_waits_as_on_linux_and_so_do_the_deadlines(sim):
    sim.start("echo", echo)
    reader, writer = await connect()
    sim.partition("echo")
    writer.write(b"late\n")
    with pytest.raises(TimeoutError):
        await connect()
    assert round(time.monotonic()) == 127
    sim.heal()
    assert await reader.readline() == b"late\n"
    sim.partition("echo")
    writer.write(b"lost\n")
    await sim.eventually(writer.is_closing)
    assert 924 < time.monotonic() - 127 < 926


async def with_a_handler(events):
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, (stopping := asyncio.Event()).set)
    events.append("startup")
    await stopping.wait()
    await asyncio.sleep(5)
    events.append("shutdown")


async def on_uvicorn(events):
    async def app(scope, receive, send):
        for phase in ("startup", "shutdown"):
            await receive()
            events.append(phase)
            await send({"type": f"lifespan.{phase}.complete"})

    await uvicorn.Server(uvicorn.Config(app, log_config=None)).serve()


@pytest.mark.parametrize("main", [with_a_handler, on_uvicorn])
@once
async def test_a_stopped_host_finishes_its_shutdown_and_starts_again(sim, main):
    events = {"one": [], "two": []}
    for name, own in events.items():
        sim.start(name, main, own)
    async with sim.faults(kinds="stop"):
        await asyncio.sleep(150)
    await asyncio.sleep(1)
    for own in events.values():
        assert len(own) > 3 and own == ["startup", "shutdown"] * (len(own) // 2) + ["startup"]


@once
async def test_a_host_that_ignores_sigterm_is_killed_after_the_grace_period(sim):
    starts = []

    async def stubborn():
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        starts.append(time.monotonic())
        await asyncio.Future()

    sim.start("worker", stubborn)
    async with sim.faults(kinds="stop"):
        await asyncio.sleep(29)
    await asyncio.sleep(1)
    assert len(starts) == 2 and starts[1] > 30


@pytest.mark.parametrize(("host", "port"), [("redis", 6379), ("rabbit", 5672), ("kafka-1", 9092), ("kv-1", 8098)])
@simulated(seeds=1)
async def test_a_stopped_server_comes_back(sim, host, port):
    await getattr(sim, host.removesuffix("-1"))(**({"size": 1} if "-" in host else {}))
    async with sim.faults(kinds="stop"):
        await asyncio.sleep(8)
    await asyncio.sleep(2)
    await asyncio.open_connection(host, port)


@once
async def test_a_graceful_restart_is_a_default_kind(sim):
    sim.start("worker", with_a_handler, events := [])
    async with sim.faults():
        await asyncio.sleep(100)
    assert "shutdown" in events


async def lost_writes(sim, appendfsync, **arguments):
    """Write to Redis during faults, and return the acknowledged writes that it lacks afterwards."""
    redis = Redis.from_url(await sim.redis(settings={"appendfsync": appendfsync}), socket_timeout=1)
    acknowledged = set()
    async with sim.faults(**arguments):
        for number in range(60):
            with suppress(RedisError):
                await redis.sadd("orders", number)
                acknowledged.add(b"%d" % number)
            await asyncio.sleep(0.1)
    await asyncio.sleep(2)
    await redis.aclose()
    assert acknowledged
    return acknowledged - await redis.smembers("orders")


@pytest.mark.parametrize(("appendfsync", "loses"), [("no", True), ("always", False)])
@once
async def test_a_power_failure_loses_what_is_not_durable_and_spares_the_application(sim, appendfsync, loses):
    sim.start("worker", tick, times := [])
    assert bool(await lost_writes(sim, appendfsync, kinds=["power_failure"])) == loses
    assert longest_gap(times) < 0.11


@once
async def test_the_default_kinds_lose_no_write_without_an_fsync(sim):
    assert not await lost_writes(sim, "no")


@pytest.fixture
def prepared_at():
    """Wait in the ways in which fixtures do.  None of them may hang, although the clock is virtual."""
    asyncio.run(asyncio.sleep(0.001))
    with pytest.raises(queue.Empty):
        queue.Queue().get(timeout=0.001)
    while time.time() == AT_IMPORT:
        pass
    time.sleep(0.01)
    return datetime.now().timestamp()


@once
async def test_imports_fixtures_and_the_test_share_one_clock(sim, prepared_at):
    assert [round(each - AT_IMPORT, 3) for each in (prepared_at, time.time())] == [0.11, 0.11]
    await asyncio.sleep(120)
    assert time.clock_gettime(time.CLOCK_REALTIME) == time.time()
    earlier = uuid.uuid1()
    await asyncio.sleep(0.25)
    assert round((uuid.uuid1().time - earlier.time) / 1e7, 3) == 0.25
