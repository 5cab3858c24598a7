"""A client that has the reply to its write finds the caches of the other clients invalidated."""

import pytest

from miniredis.client import Client
from tests.miniredis.live_server import live_server

INVALIDATION = b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"
OK = b"+OK\r\n"


@pytest.mark.parametrize("fast_paths", [True, False])
@pytest.mark.parametrize("log", [{}, {"appendonly": True, "appendfsync": "always"}], ids=["no log", "a log"])
async def test_an_invalidation_is_sent_before_the_reply_to_the_write(tmp_path, monkeypatch, fast_paths, log):
    monkeypatch.chdir(tmp_path)
    sent = []
    send_replies = Client.send_replies

    def record(client, data):
        sent.append(bytes(data))
        send_replies(client, data)

    monkeypatch.setattr(Client, "send_replies", record)
    async with live_server(fast_paths=fast_paths, **log) as live:
        reader = await live.dial()
        reader.send(b"HELLO 3\r\nCLIENT TRACKING ON\r\nGET k\r\n")
        while await reader.line() != b"_\r\n":
            pass
        sent.clear()

        writer = await live.dial()
        writer.call("SET", "k", "new")
        assert await writer.receive(OK) == OK
        assert await reader.receive(INVALIDATION) == INVALIDATION
    assert sent == [INVALIDATION, OK]
