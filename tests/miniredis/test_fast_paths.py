"""With and without `fast-paths`, a server sends the same bytes, logs the same changes and counts the same calls."""

from importlib import import_module
from itertools import islice, pairwise
from random import Random
from unittest.mock import Mock

import pytest

from miniredis.engine import Engine
from miniredis.wire.fast import FastReader
from miniredis.wire.requests import RequestReader
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.live_server import live_server, request
from tests.oracles.comparer import requests_of

SUBJECTS = ("strings", "lists", "hashes", "sets", "sorted_sets", "streams", "keys", "expiry", "transactions", "scripts")
ODD = (b"PING\r\n", b"get 'k0'\n", b"\r\n", b"*0\r\n", request("SET", "k0", "a\r\nb"), request("SET", "k1", "v" * 5000))
ENDINGS = (b"*2\r\n$3\r\nGET\r\n:1\r\n", b"*x\r\n", b"*1\r\n$-1\r\n", b'get "k\r\n', b"QUIT\r\nPING\r\n")
SHORT = b"".join([*[request("INCR", "n")] * 4, *ODD[:5], request("GET", "k0"), request("INCR", "k0"), request("GET")])


def outcome(pieces, fast_paths, **settings):
    """Send `pieces` as one client.  Return all that can be seen afterwards, and how many commands `Engine.call` has run."""
    redis = Redis(fast_paths=fast_paths, **settings)
    engine, session, replies = redis.engine, redis.client, []
    reader = FastReader() if fast_paths else RequestReader()
    engine.call = Mock(wraps=engine.call)
    for piece in pieces:
        if not session.closing:
            session.run(reader.receive(piece))
        redis.advance(2)
        while session.blocked:
            engine.blocked_clients.time_out(session)
            redis.turn()
        replies.append((redis.said(session), session.last_command, reader.buffered))
        if engine.eviction.limit:
            replies.append((engine.eviction.used(), engine.eviction.full, engine.stats.evicted_keys))
    log = [[(database, list(words)) for database, words in unit] for unit in redis.written]
    counts = {name: (each.calls, each.failed, each.rejected) for name, each in engine.stats.commands.items()}
    return (replies, repr(reader.error), log, counts, engine.stats.errors), engine.call.call_count


def assert_same_both_ways(pieces, **settings):
    """Return the outcome, which must be the same although some requests have taken the fast path."""
    fast, calls_if_fast = outcome(pieces, True, **settings)
    plain, calls_if_plain = outcome(pieces, False, **settings)
    assert fast == plain
    assert calls_if_fast < calls_if_plain
    return fast


@pytest.mark.heavy
@pytest.mark.parametrize("subject", SUBJECTS)
def test_random_requests_in_random_pieces_have_the_same_outcome(subject):
    random = Random(subject)
    requests = islice(requests_of(import_module(f"tests.oracles.generators.{subject}"), random), 500)
    parts = [random.choice(ODD) if random.random() < 0.02 else request(*words) for words in requests]
    stream = SHORT + b"".join(parts[100:]) + random.choice(ENDINGS)
    edges = [0, *sorted(random.sample(range(1, len(stream)), 100)), len(stream)]
    assert_same_both_ways([*parts[:100], *(stream[start:end] for start, end in pairwise(edges))])


def cache_request(random):
    """Return a request that adds, frees or reads data.  Keys live so long that only the limit removes them."""
    key = f"k{random.randrange(60)}"
    value = "v" * random.randrange(600)
    choices = [
        request("SET", key, value),
        request("SET", key, value, "EX", "1000"),
        request("HSET", f"hash:{key}", value[:3], value),
        request("EXPIRE", key, "1000"),
        request("GET", key),
        request("DEL", key, f"hash:{key}"),
        request("SELECT", random.choice(["0", "15"])),
        request("EVAL", "return redis.call('INCR', 'n')", "0"),
        request("MULTI") + request("APPEND", key, value) + request("EXEC"),
    ]
    return random.choice(choices)


@pytest.mark.heavy
@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-ttl"])
def test_pipelines_around_a_memory_limit_are_refused_and_evicted_for_alike(policy):
    random = Random(policy)
    pipelines = [b"".join(cache_request(random) for _ in range(10)) for _ in range(80)]
    replies, _, _, _, errors = assert_same_both_ways(pipelines, maxmemory=20_000, maxmemory_policy=policy)
    _, _, evicted_keys = replies[-1]
    assert errors["OOM"] if policy == "noeviction" else evicted_keys


@pytest.mark.parametrize(("limit", "plain_calls"), [(3000, 0), (1000, 1)])
def test_only_a_request_that_finds_too_much_data_takes_the_plain_path(limit, plain_calls):
    pipeline = request("SET", "large", "v" * 2000) + request("GET", "large")
    _, calls = outcome([pipeline], True, maxmemory=limit)
    assert calls == plain_calls


def test_a_script_may_write_again_as_soon_as_a_deletion_has_made_room():
    fill = request("SET", "large", "v" * 2000)
    script = request("EVAL", "return redis.call('INCR', 'n')", "0")
    replies, *_ = assert_same_both_ways([fill + request("DEL", "large") + script], maxmemory=1000)
    assert replies[0][0] == b"+OK\r\n:1\r\n:1\r\n"


def test_a_limit_that_is_not_reached_does_not_hide_another_guard():
    redis = Redis(maxmemory=1_000_000)
    monitor = redis.connect()
    redis("MONITOR", client=monitor)
    redis("GET", "k")
    assert b'"GET" "k"' in redis.said(monitor)


@pytest.mark.heavy
def test_the_outcome_is_the_same_wherever_the_stream_is_cut():
    for cut in range(len(SHORT)):
        assert_same_both_ways([SHORT[:cut], SHORT[cut:] + ENDINGS[cut % len(ENDINGS)]])


@pytest.mark.parametrize(("fast_paths", "plain_steps"), [(True, 0), (False, 1)])
async def test_the_setting_decides_whether_an_incr_takes_the_plain_path(monkeypatch, tmp_path, fast_paths, plain_steps):
    steps = {}
    for owner, name in ((RequestReader, "_read_array"), (Engine, "call")):
        steps[name] = spy = Mock(wraps=getattr(owner, name))
        monkeypatch.setattr(owner, name, lambda *arguments, spy=spy: spy(*arguments))
    async with live_server(fast_paths=fast_paths, dir=str(tmp_path)) as live:
        client = await live.dial()
        client.call("INCR", "visits")
        assert await client.line() == b":1\r\n"
    assert [spy.call_count for spy in steps.values()] == [plain_steps, plain_steps]


@pytest.mark.parametrize("fast_paths", [True, False])
def test_keys_expire_by_a_clock_that_has_replaced_the_first_one(fast_paths):
    redis, later = Redis(fast_paths=fast_paths), Redis()
    later.advance(60_000)
    redis.engine.clock = later.engine.clock
    redis.client.run([[b"SET", b"k", b"v", b"PX", b"20"]])
    later.advance(1000)
    redis.client.run([[b"GET", b"k"]])
    assert b"".join(redis.client.out) == b"+OK\r\n$-1\r\n"
