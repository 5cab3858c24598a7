"""What is freed later waits in one queue, which has a limit and shows in INFO."""

import re

import pytest

from miniredis.keyspace import lazy_free
from tests.miniredis.engine_fixtures import Redis

STEP = 20
FILL = {"set": "SADD", "hash": "HSET", "zset": "ZADD", "list": "RPUSH"}


@pytest.fixture
def redis(monkeypatch):
    """Return a server on which the keys `set`, `hash`, `zset`, `list` and `stream` count as large."""
    monkeypatch.setattr(lazy_free, "AT_ONCE_MAX", 50)
    monkeypatch.setattr(lazy_free, "STEP", STEP)
    redis = Redis(stream_node_max_entries=2, hash_max_listpack_entries=4)
    for key, command in FILL.items():
        redis(command, key, *range(200))
    redis("HEXPIRE", "hash", 100, "FIELDS", 100, *range(0, 200, 2))
    redis.ask("HSCAN hash 0")
    for _ in range(100):
        redis.ask("XADD stream * a b")
    for line in ("XGROUP CREATE stream g 0", "XREADGROUP GROUP g c STREAMS stream >", "SET small value"):
        redis.ask(line)
    return redis


def figures(redis):
    """Return `lazyfree_pending_objects` and `lazyfreed_objects`."""
    return tuple(map(int, re.findall(r"lazyfree\w+:(\d+)", redis.ask("INFO memory"))))


@pytest.mark.parametrize("line", ["UNLINK {0} {0}", "FLUSHALL ASYNC"])
@pytest.mark.parametrize("key", [*FILL, "stream"])
def test_a_large_value_is_freed_in_steps(redis, line, key):
    parts, steps = list(lazy_free._parts(redis.client.database.values[key.encode()])), []
    redis.engine.lazy_free.call_later = lambda _, step: steps.append(step)
    redis.ask(line.format(key))
    assert redis.ask("EXISTS", key) == 0
    for step in steps:
        before = sum(map(len, parts))
        step()
        assert before - sum(map(len, parts)) <= 2 * STEP
    assert not any(parts)


@pytest.mark.parametrize(("line", "count"), [("UNLINK set small list none", 2), ("FLUSHDB ASYNC", 6)])
def test_info_counts_large_values_and_flushed_keys(redis, line, count):
    redis.ask(line)
    assert figures(redis) == (count, 0)
    redis.advance(0)
    assert figures(redis) == (0, count)
    redis.ask("CONFIG RESETSTAT")
    assert figures(redis) == (0, 0)


@pytest.mark.parametrize("remove", ["UNLINK k", "FLUSHDB ASYNC"])
def test_a_full_queue_takes_nothing_until_it_has_room_again(redis, monkeypatch, remove):
    monkeypatch.setattr(lazy_free, "BACKLOG_MAX", 1000)
    for freed in (1, 2):
        for line in ["SELECT 0", "COPY set k DB 1", "SELECT 1", remove] * 5:
            redis.ask(line)
        assert (figures(redis)[0], len(redis.timers.timers)) == (1, 1)
        redis.advance(0)
        assert figures(redis) == (0, freed)


@pytest.mark.parametrize(("line", "count"), [("UNLINK set hash zset", 3), ("FLUSHALL ASYNC", 7)])
def test_the_limit_does_not_divide_what_one_command_removes(redis, monkeypatch, line, count):
    monkeypatch.setattr(lazy_free, "BACKLOG_MAX", 1000)
    redis.ask("COPY set k DB 1")
    redis.ask(line)
    assert figures(redis) == (count, 0)


SETTINGS = {
    "user-del": ["DEL set"],
    "user-flush": ["FLUSHDB", "FLUSHALL"],
    "expire": ["EXPIRE set 0", "PEXPIRE set 1; wait; EXISTS set", "PEXPIRE set 1; wait; cycle"],
    "eviction": ["EXPIRE set 100; CONFIG SET maxmemory-policy volatile-ttl maxmemory 1; PING"],
    "server-del": [
        *("SET set v", "MSET set v", "RENAME small set", "COPY small set REPLACE", "RESTORE set 0 payload REPLACE"),
        *("SUNIONSTORE list set", "SUNIONSTORE set none", "ZUNIONSTORE set 1 none", "BITOP NOT set none"),
        *("SORT none STORE set", "SPOP set 190", "SPOP set 200"),
    ],
}


@pytest.mark.heavy
@pytest.mark.parametrize(("name", "lines"), [(name, lines) for name in SETTINGS for lines in SETTINGS[name]])
@pytest.mark.parametrize("chosen", ["alone", "all others"])
def test_each_setting_makes_its_own_removals_lazy(redis, name, lines, chosen):
    for each in SETTINGS:
        redis("CONFIG", "SET", f"lazyfree-lazy-{each}", "yes" if (each == name) == (chosen == "alone") else "no")
    payload = redis.ask("DUMP small").encode("latin-1")
    special = {"wait": lambda: redis.advance(2), "cycle": lambda: redis.engine.expiry.run(100)}
    for line in lines.split("; "):
        if line in special:
            special[line]()
        else:
            assert redis(*(payload if word == "payload" else word for word in line.split()))[:1] != b"-"
    assert (figures(redis)[0] > 0) == (chosen == "alone")


@pytest.mark.parametrize("line", ["RENAME set k", "MOVE set 1", "SUNIONSTORE set set", "SWAPDB 0 1", "FLUSHDB bad"])
def test_a_value_that_lives_on_is_not_freed(redis, line):
    for name in SETTINGS:
        redis("CONFIG", "SET", f"lazyfree-lazy-{name}", "yes")
    redis.ask(line)
    redis.advance(0)
    assert sum(len(each.values.get(key, ())) for each in redis.engine.databases for key in (b"set", b"k")) == 200


def test_sync_overrides_the_setting(redis):
    redis.ask("CONFIG SET lazyfree-lazy-user-flush yes")
    redis.ask("FLUSHALL SYNC")
    assert figures(redis) == (0, 0)
