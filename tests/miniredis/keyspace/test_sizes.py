"""With `maxmemory`, `used_memory` follows the real size of the data, however much its elements differ."""

import gc
import re
from random import Random
from sys import getsizeof

import pytest

from miniredis.commands.lists import LONG
from miniredis.keyspace import memory, sizes
from miniredis.rdb.snapshots import snapshot
from miniredis.values.hashes import Hash
from tests.effort import THOROUGH
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.rdb.keyspaces import loaded

LIMIT = 2**30

# In a request, `key` is one of two keys, `new` a new text, `old` a recent one, and `n` a small number.
# The first request of each type is drawn most often, so that the values grow.
WRITES = {
    "string": "APPEND key new, SET key new, SETRANGE key n new, MSET new new, DEL old",
    "list": "RPUSH key new old new, LPUSH key new, LPOP key, RPOP key n, LSET key n new, LREM key 0 old, "
    "LINSERT key BEFORE old new, LTRIM key n -3, LMOVE key key LEFT RIGHT, SORT key ALPHA STORE key",
    "set": "SADD key new old old n, SREM key old n, SPOP key, SPOP key n, SMOVE key key old, SUNIONSTORE key key key",
    "hash": "HSET key new new n new n old, HSET key old new, HDEL key old n, HINCRBY key sum n, HINCRBYFLOAT key sum n, "
    "HPEXPIRE key n FIELDS 2 n n, HPERSIST key FIELDS 1 n, HRANDFIELD key, HGET key n",
    "zset": "ZADD key n new n old n new, ZINCRBY key n old, ZREM key old, ZPOPMIN key, ZPOPMAX key n, "
    "ZREMRANGEBYRANK key n n, ZUNIONSTORE key 2 key key, ZRANGESTORE key key n -1",
    "stream": "XADD key * field new, XADD key * new n, XTRIM key MAXLEN 50, XTRIM key MAXLEN ~ 20",
    "group": "XGROUP CREATECONSUMER key g new, XGROUP CREATE key g 0 MKSTREAM, XGROUP CREATE key new 0, XADD key * n n, "
    "XREADGROUP GROUP g old STREAMS key >, XGROUP DELCONSUMER key g old, XGROUP DESTROY key old",
}


def skewed_writes(kind, random, count):
    """Yield requests in which one text of twenty is about a thousand times as long as the others."""
    lines, texts = [*WRITES[kind].split(", "), "COPY key key REPLACE"], [b""]

    def new():
        texts.append(random.randbytes(random.randrange(60_000 if random.random() < 0.05 else 60)))
        return texts[-1]

    draw = {"key": lambda: random.choice("ab"), "new": new, "n": lambda: random.randrange(6)}
    draw["old"] = lambda: bytes(bytearray(random.choice(texts[-9:])))  # another object, as from a socket
    for line in random.choices(lines + lines[:1] * 5, k=count):
        yield [draw[word]() if word in draw else word for word in line.split()]


def true_bytes(database):
    """Return the size of all Python objects that hold the data.  An object that two keys share counts for each."""
    total = sum(map(getsizeof, (database.values, database.touched, database.sizes)))
    for item in database.values.items():
        seen, left = set(), list(item)
        while left:
            one = left.pop()
            if id(one) not in seen and not isinstance(one, type | str):
                seen.add(id(one))
                total += getsizeof(one)
                left += gc.get_referents(one)
    return total


def used_memory(redis):
    return int(re.search(r"used_memory:(\d+)", redis.ask("INFO memory"))[1])


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(20 if THOROUGH else 1))
@pytest.mark.parametrize("limited", ["from the start", "by CONFIG SET", "before a load"])
@pytest.mark.parametrize("kind", WRITES)
def test_used_memory_is_within_a_factor_of_two_under_skewed_writes(kind, limited, seed):
    redis = Redis(maxmemory=LIMIT if limited == "from the start" else 0)
    for number, words in enumerate(skewed_writes(kind, Random(f"{limited} {seed}"), 301)):
        redis(*words)
        redis.advance(1)
        if number == 100 and limited == "by CONFIG SET":
            redis("CONFIG", "SET", "maxmemory", LIMIT)
        if number == 100 and limited == "before a load":
            redis, _ = loaded(b"".join(snapshot(redis.engine)), into=Redis(maxmemory=LIMIT))
        if number < 100:
            continue
        database = redis.client.database
        for key, value in database.values.items():
            assert database.sizes[key] == sizes.size_of(key, value), words[0]
            if hasattr(value, "element_bytes"):
                texts = [*getattr(value, "scores", value), *(value.values() if type(value) is Hash else ())]
                assert value.element_bytes == sum(map(len, texts)), words[0]
        if number % 50 == 0:
            assert 0.5 < used_memory(redis) / true_bytes(database) < 2


def test_one_large_job_in_a_long_queue_counts_once_and_evicts_nothing():
    redis = Redis(maxmemory=2**28, maxmemory_policy="allkeys-lru")
    redis("RPUSH", "jobs", *[b"j" * 100] * LONG)
    before = used_memory(redis)
    redis("LPUSH", "jobs", b"j" * 200_000)
    assert used_memory(redis) - before == pytest.approx(200_000, abs=1000)
    redis("LPOP", "jobs")
    assert used_memory(redis) == pytest.approx(before, abs=1000)


def test_without_a_limit_a_small_server_counts_one_long_queue_once_in_every_report():
    redis = Redis()
    for number in range(999):
        redis("SET", number, "v")
    before = used_memory(redis)
    redis("RPUSH", "jobs", *[b"j" * 1000] * 1000)
    assert [used_memory(redis) - before for _ in range(5)] == pytest.approx([1_000_000] * 5, rel=0.1)
    redis("DEL", "jobs")
    assert used_memory(redis) == before


def test_small_first_fields_do_not_switch_the_limit_off():
    redis = Redis(maxmemory=1_000_000)
    redis.ask("HSET pages a 1 b 1 c 1 d 1 e 1")
    assert [redis("HSET", "pages", number, b"p" * 100_000) for number in range(20)].count(b":1\r\n") == 10


def test_the_field_names_of_compressed_stream_entries_are_counted():
    redis = Redis(maxmemory=LIMIT)
    for number in range(10):
        redis("XADD", "s", "*", str(number) * 100_000, "v")
    assert 0.5 < used_memory(redis) / true_bytes(redis.client.database) < 2


def test_a_write_does_not_iterate_over_its_hash(monkeypatch):
    """To reach the first field, an iterator would have to skip the slots of all removed fields."""
    redis = Redis(maxmemory=LIMIT)
    redis.ask("HSET h a 1")
    monkeypatch.setattr(Hash, "__iter__", None)
    assert (redis.ask("HSET h b 2"), redis.ask("HDEL h a")) == (1, 1)


def test_a_new_limit_measures_only_one_large_collection_in_a_turn(monkeypatch):
    monkeypatch.setattr(memory, "MEASUREMENTS_MAX", 10)
    redis = Redis()
    for key in "abc":
        redis("RPUSH", key, *range(1000))
    redis("CONFIG", "SET", "maxmemory", LIMIT)
    assert len(redis.client.database.sizes) == 1
    redis.advance(1)
    assert len(redis.client.database.sizes) == 3
