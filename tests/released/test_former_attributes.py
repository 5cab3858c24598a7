"""The attributes of the releases up to 0.3.0 that are properties today tell what they told."""

from ratelimit.algorithms.plain import SlidingWindowCounter
from tests.miniredis.live_server import live_server
from tests.waiting import eventually


def test_a_counter_has_the_number_of_its_window():
    counter = SlidingWindowCounter(1, 1000)
    counter.admits(3500)
    assert counter.window == 3


async def test_a_redis_shows_its_lua_the_unheard_bytes_and_whether_it_has_saved(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with live_server() as live:
        connection = await live.dial()
        connection.send(b"EVAL return(1) 0\r\nBLPOP jobs 0\r\n")
        assert await connection.receive(b":1\r\n") == b":1\r\n"
        assert live.server.engine.scripts.lua.eval("1 + 1") == 2

        (client,) = live.server.connections
        await eventually(lambda: client.held)
        connection.send(b"PING\r\n")
        await eventually(lambda: client.unheard == [b"PING\r\n"])
        assert not live.server.saved
    assert live.server.saved
