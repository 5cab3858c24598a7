"""The cost of a request grows no faster than its job.  These tests count steps and bytes, and never time."""

import tracemalloc
from io import BytesIO
from unittest.mock import Mock

import pytest

from miniredis.keyspace import glob
from miniredis.persistence import aof
from miniredis.rdb import listpack, snapshots
from miniredis.rdb.reader import RdbReader
from miniredis.values import indexing
from miniredis.wire import requests
from miniredis.wire.before_auth import LimitedReader
from miniredis.wire.fast import FastReader
from tests.miniredis.engine_fixtures import Redis
from tests.oracles.real_redis import request

LARGE = 20


def spy(monkeypatch, owner, name):
    monkeypatch.setattr(owner, name, mock := Mock(wraps=getattr(owner, name)))
    return mock


def peak_bytes(function, *arguments):
    """Return the most memory that a function takes when it is called for the second time."""
    function(*arguments)
    tracemalloc.start()
    try:
        function(*arguments)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("kind", [requests.RequestReader, FastReader])
@pytest.mark.parametrize("piece", [1, 9, 100])
def test_a_long_request_is_parsed_once_and_all_its_bytes_count_as_buffered(monkeypatch, kind, piece):
    words, reader = [b"%03d" % number for number in range(100)], kind()
    data, parsed = request(words)[:-1], spy(monkeypatch, requests, "parse_integer")
    for _ in range(2):
        parsed.reset_mock()
        for start in range(0, len(data), piece):
            assert reader.receive(data[start : start + piece]) == []
            assert reader.buffered == min(start + piece, len(data))
        assert (reader.receive(b"\nPING\r\n"), reader.buffered) == ([words, [b"PING"]], 0)
        assert parsed.call_count < 3 * len(words)


@pytest.mark.parametrize("kind", [requests.RequestReader, FastReader])
def test_a_half_parsed_request_goes_on_after_authentication(kind):
    words, usual = [b"SET", b"k", bytes(20_000)], kind()
    reader = LimitedReader(usual)
    assert reader.receive(request(words)[:15]) == reader.receive(request(words)[15:]) == []
    assert reader.lift_limits() == (usual, [words])


@pytest.fixture
def redis(monkeypatch):
    """Return a server on which the keys `set`, `hash` and `zset` count as large."""
    monkeypatch.setattr(indexing, "UNINDEXED_MAX", LARGE)
    monkeypatch.setattr(indexing, "FILL_STEP", 7)
    redis = Redis(
        set_max_intset_entries=4, set_max_listpack_entries=4, hash_max_listpack_entries=4, zset_max_listpack_entries=4
    )
    for command in ("SADD set", "HSET hash", "ZADD zset"):
        redis(*command.split(), *range(200))
    return redis


def assert_indexed(redis, key):
    value = redis.client.database.values[key]
    assert sorted(one for bucket in value.index._buckets for one in bucket) == sorted(getattr(value, "scores", value))


@pytest.mark.parametrize(
    "line",
    [
        *("SADD k #", "SMOVE set k #", "HSET k # v", "HSETNX k # v", "HINCRBY k # 1", "HINCRBYFLOAT k # 1"),
        *("ZADD k 1 #", "ZADD k NX 1 #", "ZINCRBY k 1 #", "GEOADD k 1 1 #"),
        *("SUNIONSTORE k set", "ZUNIONSTORE k 1 zset", "ZRANGESTORE k zset 0 -1"),
    ],
)
def test_a_large_collection_has_its_index_before_the_first_scan(redis, line):
    for number in range(LARGE + 5 if "#" in line else 1):
        redis.ask(line.replace("#", str(number)))
    assert_indexed(redis, b"k")


def test_the_large_rest_of_a_set_has_an_index(redis):
    redis.ask("SPOP set 170")
    assert_indexed(redis, b"set")


@pytest.mark.parametrize(("key", "remove"), [(b"set", "SREM"), (b"hash", "HDEL"), (b"zset", "ZREM")])
def test_a_copied_restored_or_loaded_collection_has_an_index_of_its_own(redis, key, remove):
    redis("COPY", key, "copied")
    redis("RESTORE", "restored", 0, redis.ask("DUMP", key).encode("latin-1"))
    redis(remove, key, 0, 1)
    assert_indexed(redis, b"copied")
    assert_indexed(redis, b"restored")
    reader = RdbReader(BytesIO(b"".join(snapshots.snapshot(redis.engine))).read, redis.engine.settings)
    list(snapshots.Loading(redis.engine, reader, replace=True).steps())
    assert_indexed(redis, key)


@pytest.mark.parametrize("line", ["LREM list 1 head", "LREM list -1 tail", "SINTERCARD 2 set set LIMIT 1"])
def test_a_command_that_can_stop_early_does_not_copy_the_collection(line):
    redis = Redis()
    redis("RPUSH", "list", "head", "head", *range(5000), "tail", "tail")
    redis("SADD", "set", *range(5000))
    assert peak_bytes(redis, *line.split()) < 8 * 5000 / 2


def test_a_push_does_not_copy_the_line_of_blocked_clients():
    redis = Redis()
    for _ in range(2000):
        redis("BLPOP", "k", 0, client=redis.connect())
    assert peak_bytes(redis, "RPUSH", "k", "v") < 8 * 2000 / 2


def test_a_capped_list_is_not_measured_again_at_each_trim(monkeypatch):
    redis, measured = Redis(), spy(monkeypatch, listpack, "size_of")
    for number in range(100):
        redis("LPUSH", "k", number)
        redis("LTRIM", "k", 0, 9)
    assert measured.call_count <= 1


def test_watch_does_not_compare_a_key_with_all_watched_keys():
    class Key(bytes):
        __eq__, __hash__ = Mock(return_value=False), bytes.__hash__

    Redis()("WATCH", *(Key(b"%d" % number) for number in range(100)))
    assert Key.__eq__.call_count < 100


def test_a_long_request_is_encoded_for_the_log_without_a_second_copy():
    words = [bytes(100)] * 5000
    assert aof.encode(words) == request(words)
    assert peak_bytes(aof.encode, words) < 2 * len(request(words))


def test_the_first_publish_compiles_no_pattern(monkeypatch):
    redis = Redis()
    redis("PSUBSCRIBE", "a*", "b*", client=redis.connect())
    compiled = spy(monkeypatch, glob, "compiled")
    assert (redis.ask("PUBLISH a m"), compiled.call_count) == (1, 0)
