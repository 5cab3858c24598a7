"""Loading that is slow or fails: a server acknowledges nothing until it has all its data."""

import asyncio

import pytest

from miniredis.persistence import slices
from miniredis.persistence.starting import LoadFailed
from miniredis.process.host import ShutdownOptions
from tests.miniredis.persistence.persistent_engine import Server, killed_and_started, new_disk, started

LOADING = b"-LOADING Redis is loading the dataset in memory\r\n"


async def begun(server, **settings):
    """Restart `server`, and return it with its loading task while it is still loading."""
    server.disk.crash()
    again = Server(server.disk, **settings)
    loading = asyncio.ensure_future(again.persistence.start())
    await asyncio.sleep(0)
    assert again("GET", "0") == LOADING
    return again, loading


@pytest.mark.heavy
async def test_a_start_with_less_memory_evicts_only_when_all_is_read(monkeypatch):
    """Redis 7.2 evict.c, isSafeToPerformEvictions.  Otherwise the replay would restart evicted counters at 0."""
    monkeypatch.setattr(slices, "SLICE_STEPS", 1)
    server = await started(new_disk(), appendonly=True)
    for _ in range(3):
        for number in range(2000):
            server("INCR", number)
    again, loading = await begun(server, appendonly=True, maxmemory=200_000, maxmemory_policy="allkeys-random")
    while not loading.done():
        assert again("PING") in (LOADING, b"+PONG\r\n")
        await asyncio.sleep(0)
    again("PING")
    assert 0 < len(again.data()[0]) < 2000
    assert set(again.data()[0].values()) == {b"3"}
    once_more = await killed_and_started(again, appendonly=True)
    assert once_more.data() == again.data()


@pytest.mark.parametrize(
    ("path", "settings"),
    [("dump.rdb", {}), ("appendonlydir/appendonly.aof.1.incr.aof", {"appendonly": True, "appendfsync": "always"})],
)
async def test_after_a_failed_start_nobody_is_told_ok(path, settings):
    server = await started(new_disk(), **settings)
    server("SET", "a", 1)
    server("SAVE")
    server.disk.open(path, "w").append(b"REDIS9999nonsense\n")
    server.disk.crash()
    again = Server(server.disk, **settings)
    with pytest.raises(LoadFailed):
        await again.persistence.start()
    assert (again("PING"), again("SET", "order", 17)) == (LOADING, LOADING)


@pytest.mark.heavy
async def test_a_stop_in_the_middle_of_the_start_leaves_the_snapshot_as_it_is():
    server = await started(new_disk(), save=((3600, 1),))
    for number in range(30_000):
        server.engine.databases[0].store(b"%d" % number, b"x")
    server("SAVE")
    again, loading = await begun(server, save=((3600, 1),))
    loading.cancel()
    await asyncio.wait([loading])
    assert again.persistence.prepare_stop(ShutdownOptions())
    assert again.persistence.prepare_stop(ShutdownOptions(save=True))
    await again.persistence.stop()
    assert (await killed_and_started(again)).data() == server.data()
