"""maxmemory: counting memory, each policy, and the error when no key may be evicted."""

from collections import Counter

import pytest

from miniredis.keyspace.sizes import size_of
from tests.miniredis.engine_fixtures import Redis

VALUE = "v" * 200


def filled(policy: str, **settings) -> Redis:
    return Redis(maxmemory=100_000, maxmemory_policy=policy, **settings)


def test_the_account_is_what_measuring_everything_anew_gives():
    redis = filled("noeviction")
    for number in range(50):
        redis("SET", f"k{number}", "x" * number)
    redis("APPEND", "k3", "y" * 1000)
    redis("DEL", "k4", "k5")
    redis("RENAME", "k6", "k7")
    redis("SET", "k8", "")
    database = redis.engine.databases[0]
    assert redis.engine.eviction.memory.total_bytes == sum(
        size_of(key, value) for key, value in database.values.items()
    )
    redis.engine.databases[0].clear()
    assert redis.engine.eviction.memory.total_bytes == 0


def test_without_a_policy_writes_are_refused_and_reads_and_deletions_are_not():
    redis = filled("noeviction")
    replies = [redis("SET", f"k{number}", VALUE) for number in range(1000)]
    assert replies[0] == b"+OK\r\n"
    assert replies[-1] == b"-OOM command not allowed when used memory > 'maxmemory'.\r\n"
    assert redis("GET", "k0") == b"$200\r\n" + VALUE.encode() + b"\r\n"
    for number in range(50):
        redis("DEL", f"k{number}")
    assert redis("SET", "k0", VALUE) == b"+OK\r\n"


@pytest.mark.heavy
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-random"])
def test_memory_stays_bounded_under_every_policy_for_all_keys(policy):
    redis = filled(policy)
    for number in range(3000):
        assert redis("SET", f"k{number}", VALUE) == b"+OK\r\n"
        assert redis.engine.eviction.used() < 101_000
    assert redis.engine.stats.evicted_keys == 3000 - len(redis.engine.databases[0])


@pytest.mark.heavy
@pytest.mark.parametrize("policy", ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"])
def test_a_volatile_policy_spares_keys_that_do_not_expire(policy):
    redis = filled(policy)
    redis("SET", "stays", VALUE)
    for number in range(1000):
        assert redis("SET", f"k{number}", VALUE, "EX", 1000 + number) == b"+OK\r\n"
    assert redis("EXISTS", "stays") == b":1\r\n"


def test_a_volatile_policy_without_such_keys_refuses():
    redis = filled("volatile-lru")
    replies = {redis("SET", f"k{number}", VALUE) for number in range(1000)}
    assert b"-OOM command not allowed when used memory > 'maxmemory'.\r\n" in replies


@pytest.mark.heavy
def test_lru_keeps_what_is_used():
    redis = filled("allkeys-lru", maxmemory_samples=10)
    for number in range(100):
        redis("SET", f"hot{number}", VALUE)
    for number in range(600):
        redis.advance(1000)
        redis("SET", f"cold{number}", VALUE)
        if number % 5 == 0:
            for hot in range(100):
                redis("GET", f"hot{hot}")
    kept = sum(redis("EXISTS", f"hot{number}") == b":1\r\n" for number in range(100))
    assert kept > 90


def test_ttl_policy_removes_the_nearest_end_first():
    redis = filled("volatile-ttl", maxmemory_samples=64)
    for number in range(150):
        redis("SET", f"late{number}", VALUE, "EX", 100_000)
    redis("SET", "soon", VALUE, "EX", 10)
    for number in range(150, 400):
        redis("SET", f"late{number}", VALUE, "EX", 100_000)
    assert redis("EXISTS", "soon") == b":0\r\n"


def write(redis, keys, *options):
    """Store `keys` in one pipeline, and return the set of replies."""
    redis.client.run([[b"SET", key.encode(), b"v", *options] for key in keys])
    return set(redis.said(redis.client).split())


def at_its_limit(policy, lasting, expiring=0, **settings):
    """Return a server whose keys fill `maxmemory` exactly."""
    redis = Redis(maxmemory=10**9, maxmemory_policy=policy, **settings)
    write(redis, [f"lasting:{number:05}" for number in range(lasting)])
    write(redis, [f"expires:{number:05}" for number in range(expiring)], b"EX", b"1000")
    redis("CONFIG", "SET", "maxmemory", redis.engine.eviction.used())
    return redis


@pytest.mark.heavy
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "volatile-ttl"])
def test_a_tie_is_broken_neither_by_the_name_nor_by_the_database(policy):
    redis = Redis(maxmemory=330_000, maxmemory_policy=policy)  # room for about 1,000 keys
    for batch in range(30):
        redis("SELECT", batch % 2)
        keys = [f"{kind}:{batch:02}{number:03}" for number in range(50) for kind in ("article", "session")]
        write(redis, keys, b"EX", b"1000")
    first, second, *_ = redis.engine.databases
    kept = Counter(key[:7] for key in [*first.values, *second.values])
    assert abs(kept[b"article"] - kept[b"session"]) < 100
    assert abs(len(first) - len(second)) < 300


@pytest.mark.heavy
def test_the_headroom_takes_no_further_large_value():
    redis = at_its_limit("volatile-ttl", 0, 4000)
    redis("CONFIG", "SET", "maxmemory", 10**9)
    redis("SELECT", 1)
    for number in range(20):
        redis("SET", f"large:{number}", "v" * 100_000, "EX", 10)
    redis("CONFIG", "SET", "maxmemory", redis.engine.eviction.used() - 1)
    redis("GET", "large:0")
    assert len(redis.engine.databases[1]) == 19


@pytest.mark.heavy
def test_equal_scores_do_not_let_some_buckets_grow_long():
    redis = at_its_limit("allkeys-lfu", 1450)
    write(redis, [f"written:{number:05}" for number in range(6000)])
    assert max(map(len, redis.engine.databases[0].keys._buckets)) < 50


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("policy", "lasting", "expiring", "evicted"),
    [
        ("allkeys-lru", 150, 0, 1),
        ("allkeys-lru", 1000, 0, 6),
        ("allkeys-random", 1000, 0, 6),
        ("allkeys-lru", 8000, 0, 33),
        ("volatile-lru", 1000, 30, 1),
        ("volatile-lru", 1000, 1, 1),
    ],
)
def test_the_headroom_comes_only_above_the_limit_and_is_a_small_part_of_the_candidates(
    policy, lasting, expiring, evicted
):
    redis = at_its_limit(policy, lasting, expiring)
    redis.advance(1)
    assert (write(redis, ["written:00001"]), redis.engine.stats.evicted_keys) == ({b"+OK"}, 0)
    assert (write(redis, ["written:00001"]), redis.engine.stats.evicted_keys) == ({b"+OK"}, evicted)


def test_a_write_that_fits_is_accepted_although_no_key_is_left_for_the_headroom():
    redis = at_its_limit("volatile-lru", 1000, 400)
    redis("CONFIG", "SET", "maxmemory", at_its_limit("volatile-lru", 1000).engine.eviction.limit)
    assert (write(redis, ["written:00001"]), redis.engine.stats.evicted_keys) == ({b"+OK"}, 400)


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("samples", "fewest", "most"), [(1, 110, 165), (2, 165, 240), (5, 245, 299), (2**31 - 1, 300, 300)]
)
def test_more_samples_find_more_of_the_oldest_keys(samples, fewest, most):
    """Half of 600 keys are old, and 300 keys are evicted."""
    redis = at_its_limit("allkeys-lru", 600, maxmemory_samples=samples)
    redis.advance(10_000)
    write(redis, [f"lasting:{number:05}" for number in range(300)])
    write(redis, [f"written:{number:05}" for number in range(301)])
    old_keys_left = redis.ask("EXISTS", *(f"lasting:{number:05}" for number in range(300, 600)))
    assert fewest <= 300 - old_keys_left <= most


def test_an_eviction_is_written_down_as_a_deletion_of_its_own():
    redis = filled("allkeys-random")
    for number in range(400):
        redis("SET", f"k{number}", VALUE)
    deletions = [unit for unit in redis.written if unit[0][1][0] == b"DEL"]
    assert deletions and all(len(unit) == 1 for unit in deletions)


def test_a_transaction_and_a_script_are_evicted_for_before_they_begin_and_never_within():
    """Redis 7.2 server.c, processCommand: performEvictions comes before the command; script.c asks what it had found."""
    redis = filled("allkeys-lru")
    waiting = redis.connect()
    redis("BLPOP", "work", 0, client=waiting)
    for number in range(150):
        redis("SET", f"k{number}", VALUE)
    redis.written.clear()
    redis("MULTI")
    redis("RPUSH", "work", "job")
    redis("SETRANGE", "big", 200_000, "x")
    redis("EVAL", "redis.call('SET', 'of', 'script') return redis.call('DBSIZE')", 0)
    redis("LPOP", "work")
    keys = len(redis.engine.databases[0])
    assert redis("EXEC") == b"*4\r\n:1\r\n:200001\r\n:%d\r\n$3\r\njob\r\n" % (keys + 3)
    assert redis.said(waiting) == b""
    (unit,) = redis.written
    assert [request[0] for _, request in unit] == [b"RPUSH", b"SETRANGE", b"SET", b"LPOP"]
    redis("PING")
    assert redis.engine.eviction.used() < 100_000


def test_a_script_may_not_write_when_memory_was_full_as_it_began():
    redis = filled("noeviction")
    while redis("SET", redis.engine.dirty, VALUE) == b"+OK\r\n":
        pass
    assert redis("EVAL", "return redis.call('SET', 'k', 'v')", 0).startswith(b"-OOM command not allowed")
    assert redis("EVAL", "return redis.call('DEL', '0', '1') + redis.call('RPUSH', 'l', 'x')", 0) == b":3\r\n"


def test_less_memory_is_made_use_of_at_once():
    redis = Redis(maxmemory_policy="allkeys-random", notify_keyspace_events="Ee")
    listener = redis.connect()
    redis("SUBSCRIBE", "__keyevent@0__:evicted", client=listener)
    for number in range(5000):
        redis("SET", f"k{number}", VALUE)
    redis("CONFIG", "SET", "maxmemory", "100000")
    redis.advance(1)
    assert redis.engine.eviction.used() <= 100_000
    evicted = 5000 - len(redis.engine.databases[0])
    assert redis.said(listener).count(b"$7\r\nmessage\r\n") == evicted == redis.engine.stats.evicted_keys


def test_while_clients_are_paused_the_data_stands():
    redis = Redis(maxmemory_policy="allkeys-random")
    for number in range(500):
        redis("SET", f"k{number}", VALUE)
    redis("CLIENT", "PAUSE", 1500, "WRITE")
    redis("CONFIG", "SET", "maxmemory", "50000")
    redis.advance(1000)
    redis("GET", "k1")
    assert redis("DBSIZE") == b":500\r\n"
    redis.advance(1000)
    redis("GET", "k1")
    assert redis.engine.eviction.used() <= 50_000


def test_idle_time_and_frequency_can_be_asked_for():
    redis = Redis()
    redis("SET", "k", "v")
    redis.advance(5000)
    assert redis("OBJECT", "IDLETIME", "k") == b":5\r\n"
    redis("GET", "k")
    assert redis("OBJECT", "IDLETIME", "k") == b":0\r\n"
    assert redis("OBJECT", "FREQ", "k").startswith(b"-ERR An LFU maxmemory policy is not selected")
    redis = Redis(maxmemory_policy="allkeys-lfu")
    redis("SET", "k", "v")
    assert redis("OBJECT", "FREQ", "k") == b":5\r\n"
    for _ in range(1000):
        redis("GET", "k")
    often = int(redis("OBJECT", "FREQ", "k")[1:])
    assert 8 < often < 40
    redis.advance(3 * 60_000)
    assert int(redis("OBJECT", "FREQ", "k")[1:]) == often - 3
