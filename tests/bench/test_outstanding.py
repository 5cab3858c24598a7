"""A load has as many requests outstanding as its title says.  The servers here withhold their replies to show that."""

import asyncio
from contextlib import asynccontextmanager
from unittest.mock import Mock

import pytest

from bench import fairness, raft
from bench.kv.load import VALUE, Load, versions_seen
from bench.lb import rows as lb
from bench.ratelimit import child, failover
from chaos.lb.wire import read_head
from chaos.redis.wire import Client
from raft.node import Node
from tests.waiting import eventually

FOREVER_S = 3600


@asynccontextmanager
async def withholding(read_request):
    """Run a server that reads one request of each connection and never replies.  Yield its port and the requests."""
    requests = []
    writers = []

    async def serve(reader, writer):
        writers.append(writer)
        requests.append(await read_request(reader, writer))

    async with await asyncio.start_server(serve, "127.0.0.1", 0, backlog=1000) as server:
        try:
            yield server.sockets[0].getsockname()[1], requests
        finally:
            for writer in writers:
                writer.close()


def read_command(reader, writer):
    return Client((reader, writer)).receive()


def read_http(reader, _):
    return read_head(reader)


@asynccontextmanager
async def in_background(coroutine):
    task = asyncio.create_task(coroutine)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@pytest.mark.parametrize("pace", ["flat out", "at a rate"])
async def test_the_stores_load_has_a_request_on_each_connection_and_spreads_them_over_the_nodes(pace):
    async with withholding(read_command) as (first, at_first), withholding(read_command) as (second, at_second):
        load = Load([first, second], 50)
        async with in_background(load.flat_out(FOREVER_S) if pace == "flat out" else load.at_rate(5000, FOREVER_S)):
            await eventually(lambda: len(at_first) + len(at_second) == 50)
    assert (len(at_first), len(at_second)) == (25, 25)
    assert {(name, *value) for name, _, *value in at_first + at_second} == {(b"GET",), (b"SET", VALUE)}


async def test_the_shoppers_of_the_store_read_at_once():
    async with withholding(read_command) as (port, requests), in_background(versions_seen([port], 10, FOREVER_S)):
        await eventually(lambda: len(requests) == 10)
    assert [name for name, _ in requests] == [b"KV.GET"] * 10


async def test_the_load_beside_a_slow_backend_has_a_request_on_each_connection():
    async with withholding(read_http) as (port, requests), in_background(lb.latencies(port, 32, FOREVER_S)):
        await eventually(lambda: len(requests) == 32)
    assert [words for words, _ in requests] == [["GET", "/small", "HTTP/1.1"]] * 32


def test_the_callers_of_a_limiter_all_wait_at_once(monkeypatch):
    monkeypatch.setattr(child, "WARM_UP", 64)
    waiting = []
    most = 0

    async def hit(key):
        nonlocal most
        waiting.append(key)
        most = max(most, len(set(waiting)))
        await asyncio.sleep(0)
        waiting.remove(key)

    child.callers(hit, {"who": "gcra", "hits": 128, "callers": 64})
    assert most == 64


def test_a_batch_of_a_limiter_has_64_different_keys(monkeypatch):
    monkeypatch.setattr(child, "WARM_UP", 0)
    sizes = []

    async def hit_each(keys):
        sizes.append(len(set(keys)))

    child.batches(hit_each, {"who": "gcra", "hits": 128})
    assert sizes == [64, 64]


@pytest.mark.heavy
def test_an_attack_has_as_many_new_keys_as_it_reports():
    keys = []

    def hit(key):
        keys.append(key)
        return Mock(allowed=False)

    figures = child.attack(hit, {"keys": 2000})
    new_keys = [key for key in keys if not key.startswith("debtor:")]
    assert len(set(new_keys)) == len(new_keys) == figures["keys"] == 2000


async def test_the_crowd_of_a_failover_has_64_hits_outstanding(monkeypatch):
    hits = []

    async def withhold(_, asks):
        hits.append(asks)
        await asyncio.Event().wait()

    monkeypatch.setattr(failover.RedisStore, "hit", withhold)
    crowd = failover.Crowd(port=1)  # it never connects
    await eventually(lambda: len(hits) >= 64)
    await crowd.leave()
    assert hits == [failover.ASKS] * 64


def test_a_flood_sends_new_keys_without_waiting_for_a_reply():
    connection = Mock(spec=["sendall"])
    connection.sendall.side_effect = [None, BrokenPipeError]
    fairness.send_forever(connection, fairness.RESP.flood)
    sent = b"".join(call.args[0] for call in connection.sendall.call_args_list)
    requests = sent.split(b"*3\r\n")[1:]
    assert len(set(requests)) == len(requests) == 2 * (fairness.FLOOD_BYTES // len(fairness.RESP.flood))


def test_proposals_that_are_made_at_once_reach_each_follower_in_one_message(monkeypatch):
    sizes = []
    step = Node.step

    def counting(node, message):
        if entries := getattr(message, "entries", None):
            sizes.append(len(entries))
        step(node, message)

    monkeypatch.setattr(Node, "step", counting)
    monkeypatch.setattr(raft, "READIES", 2)
    raft.measure(3, 100)
    after_the_election = [1, 1]
    assert sizes == [*after_the_election, 100, 100, 100, 100]
