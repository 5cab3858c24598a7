"""A client that has the server to itself gets its replies at once, unless something must happen before them."""

from unittest.mock import Mock

import pytest

from tests.miniredis.live_server import live_server


@pytest.fixture(autouse=True)
def in_a_folder_of_its_own(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


async def waits_for_the_turn(live, client, *words):
    """Send a request, and return whether its reply of one line has waited for the end of the turn."""
    live.server._end_turn = Mock(wraps=live.server._end_turn)
    client.call(*words)
    await client.line()
    return live.server._end_turn.called


async def test_replies_leave_at_once_until_another_client_comes():
    async with live_server(appendonly=False) as live:
        first = await live.dial()
        second = await live.dial()
        clients = [first, first, first, second, first]
        waited = [await waits_for_the_turn(live, client, "PING") for client in clients]
        assert waited == [True, False, False, True, True]


@pytest.mark.parametrize("settings", [{"appendonly": True}, {"appendonly": False, "fast_paths": False}])
async def test_with_a_log_or_without_fast_paths_each_reply_waits(settings):
    async with live_server(**settings) as live:
        client = await live.dial()
        assert [await waits_for_the_turn(live, client, "SET", "k", "v") for _ in range(3)] == [True] * 3


async def test_replies_wait_again_as_soon_as_the_log_is_switched_on():
    async with live_server(appendonly=False) as live:
        client = await live.dial()
        await waits_for_the_turn(live, client, "PING")
        assert await waits_for_the_turn(live, client, "CONFIG", "SET", "appendonly", "yes")
        assert await waits_for_the_turn(live, client, "SET", "k", "v")
        await waits_for_the_turn(live, client, "CONFIG", "SET", "appendonly", "no")  # or the server could not stop yet


async def test_replies_wait_while_a_replica_needs_the_changes():
    async with live_server(appendonly=False) as live:
        replica = await live.dial()
        replica.call("PSYNC", "?", -1)
        await replica.line()
        client = await live.dial()
        assert [await waits_for_the_turn(live, client, "SET", "k", "v") for _ in range(3)] == [True] * 3
