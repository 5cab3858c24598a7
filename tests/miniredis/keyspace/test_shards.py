"""A database that is split into shards behaves like one that is not, and none of its dicts grows large."""

import os
import subprocess
import sys
from random import Random

import pytest
from xxhash import xxh3_64_digest

import miniredis.database
from miniredis.keyspace.memory import MEASUREMENTS_MAX
from miniredis.keyspace.shards import SPLIT_KEYS
from miniredis.keyspace.sizes import size_of
from miniredis.rdb.snapshots import snapshot
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.keyspace.rig import LINES
from tests.miniredis.rdb.keyspaces import contents, loaded


@pytest.fixture
def split_early(monkeypatch):
    monkeypatch.setattr(miniredis.database, "SPLIT_KEYS", 3)


def history(seed: int) -> tuple[Redis, list[object]]:
    """Run random commands, and return the server and its replies."""
    random, redis, replies = Random(seed), Redis(enable_debug_command="yes"), []
    for step in range(1500):
        line = random.choice(LINES).format(random.randrange(60), random.randrange(60))
        replies.append(redis.ask("FLUSHALL" if step == 700 else line))
        redis.advance(random.randrange(3))
        if step % 50 == 0:
            redis.engine.expiry.run(100)
            replies.append((sorted(redis.ask("KEYS *")), redis.ask("SCAN 0"), redis.ask("RANDOMKEY")))
            replies.append(redis.engine.eviction.memory.total_bytes)
    return redis, replies


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(3))
def test_replies_and_log_are_the_same_with_and_without_shards(seed, request):
    whole, expected = history(seed)
    request.getfixturevalue("split_early")
    split, replies = history(seed)
    assert split.client.database.shards and not whole.client.database.shards
    assert replies == expected
    assert split.written == whole.written
    for name in ("values", "expires", "touched", "sizes"):
        assert sorted(getattr(split.client.database, name)) == sorted(getattr(whole.client.database, name))


def test_a_snapshot_of_shards_loads_into_shards(split_early):
    redis = Redis()
    for number in range(500):
        redis.ask(f"SET {number} {number}" + " EX 100" * (number % 2))
    again, _ = loaded(b"".join(snapshot(redis.engine)))
    assert again.client.database.shards
    assert contents(again) == contents(redis)
    assert len(contents(again)) == 500


@pytest.mark.heavy
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "volatile-ttl", "volatile-random"])
def test_keys_are_evicted_from_shards(split_early, policy):
    redis = Redis(maxmemory=50_000, maxmemory_policy=policy)
    assert {redis.ask(f"SET {number} value EX 100") for number in range(500)} == {"OK"}
    database = redis.client.database
    assert database.shards
    assert 100 < len(database) == len(database.values) == len(database.expires) == len(database.touched) < 200
    assert redis.engine.eviction.memory.total_bytes == sum(
        size_of(key, value) for key, value in database.values.items()
    )
    redis.ask("FLUSHALL")
    assert (redis.engine.eviction.memory.total_bytes, database.shards, database.values) == (0, None, {})


def test_counted_keys_fill_the_shards_about_evenly_but_not_in_step():
    """If all shards had the same size, all their dicts would grow in the same turn."""
    redis = Redis()
    redis("MSET", *(word for number in range(SPLIT_KEYS + 1) for word in (f"key:{number:012}", "value")))
    sizes = [len(shard.values) for shard in redis.client.database.all_shards]
    assert max(sizes) < SPLIT_KEYS / 100
    assert len(set(sizes)) > 20


def test_an_asynchronous_flush_frees_the_keys_over_many_turns(split_early):
    redis = Redis()
    redis("MSET", *range(4000))
    shards, buckets = redis.client.database.shards, redis.client.database.keys._buckets
    assert (redis.ask("FLUSHALL ASYNC"), redis.ask("DBSIZE"), redis.ask("SET 0 new")) == ("OK", 0, "OK")
    assert sum(len(shard.values) for shard in shards) == 2000
    redis.timers.timers.pop()[2]()
    assert 0 < sum(len(shard.values) for shard in shards) < 2000
    redis.advance(0)
    assert (any(shard.values for shard in shards), buckets, redis.ask("GET 0")) == (False, [], "new")


@pytest.mark.heavy
@pytest.mark.parametrize("meanwhile", ["SWAPDB 0 1", "FLUSHALL", "DEL 0 3998", "SET new 1", "CONFIG SET maxmemory 0"])
def test_the_keys_are_measured_rightly_whatever_happens_between_two_turns(split_early, meanwhile):
    at_once, in_turns = Redis(maxmemory=1 << 30), Redis()
    for redis in (at_once, in_turns):
        redis("MSET", *range(3 * MEASUREMENTS_MAX))
        redis.ask("CONFIG SET maxmemory 1gb")
        redis.ask(meanwhile)
        redis.advance(0)
    held = sum(size_of(key, value) for each in at_once.engine.databases for key, value in each.values.items())
    expected = 0 if meanwhile == "CONFIG SET maxmemory 0" else held
    assert [redis.engine.eviction.memory.total_bytes for redis in (at_once, in_turns)] == [expected, expected]


@pytest.mark.processes
def test_the_order_of_keys_does_not_depend_on_the_hash_seed():
    program = (
        "from miniredis.keyspace.shards import SHARDS, ShardedDict;"
        "print(list(ShardedDict([{} for _ in range(SHARDS)], {b'%d' % n: n for n in range(50)})))"
    )
    command = [sys.executable, "-c", program]
    by_shard = sorted((b"%d" % number for number in range(50)), key=lambda key: xxh3_64_digest(key)[0])
    printed = [subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": seed}, text=True) for seed in "12"]
    assert printed == [f"{by_shard}\n"] * 2
