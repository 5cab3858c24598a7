"""What random requests do not reach in streams: the clock, waiting clients, and memory."""

import tracemalloc

import pytest

from miniredis.values.stream_groups import Group
from tests.miniredis.engine_fixtures import NOTHING, Redis
from tests.oracles.real_redis import real_redis

NO_GROUP = "NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option"
WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value"


@pytest.fixture
def redis():
    redis = Redis()
    redis.ask("XGROUP CREATE s g $ MKSTREAM")
    return redis


def waiting(redis, line):
    client = redis.connect()
    assert redis.ask(line, client=client) == NOTHING
    return client


def logged(redis):
    return [b" ".join(request).decode() for _, request in redis.written[-1]]


def test_ids_grow_while_the_clock_stands_or_goes_back(redis):
    ids = []
    for step_ms in (0, 0, -5000, 5001):
        redis.advance(step_ms)
        ids.append(redis.ask("XADD s * a 1"))
    assert ids == ["1700000000000-0", "1700000000000-1", "1700000000000-2", "1700000000001-0"]


def test_the_log_gets_the_chosen_id_and_an_exact_length(redis):
    for _ in range(250):
        redis.ask("XADD s MAXLEN ~ 120 * a 1")
    assert logged(redis) == ["XADD s MAXLEN = 150 1700000000000-249 a 1"]


def test_every_waiting_reader_gets_the_entry_after_its_position(redis):
    redis.ask("XADD s 1 a 1")
    readers = [waiting(redis, f"XREAD BLOCK 0 STREAMS other s $ {position}") for position in ("$", "1", "5")]
    redis.ask("XADD s 2 a 2")
    news = [["s", [["2-0", ["a", "2"]]]]]
    assert [redis.heard(reader) for reader in readers] == [news, news, NOTHING]


def test_the_consumer_that_has_waited_longest_gets_the_entry(redis):
    consumers = [waiting(redis, f"XREADGROUP GROUP g {name} BLOCK 0 STREAMS s >") for name in "cab"]
    redis.ask("XADD s 1 a 1")
    redis.ask("XADD s 2 a 2")
    assert [redis.heard(one) for one in consumers] == [
        [["s", [["1-0", ["a", "1"]]]]],
        [["s", [["2-0", ["a", "2"]]]]],
        NOTHING,
    ]
    assert logged(redis) == ["XCLAIM s g a 0 2-0 TIME 1700000000000 RETRYCOUNT 1 FORCE JUSTID LASTID 2-0"]


def test_an_entry_that_is_not_for_a_reader_does_not_prolong_its_timeout(redis):
    reader = waiting(redis, "XREAD BLOCK 100 STREAMS s 9")
    redis.advance(60)
    redis.ask("XADD s 1 a 1")
    redis.advance(40)
    assert redis.said(reader) == b"*-1\r\n"


@pytest.mark.parametrize("with_log", [True, False])
@pytest.mark.parametrize(
    "line",
    ["DEL s", "FLUSHALL", "SWAPDB 0 1", "RENAME s t", "MOVE s 1", "XGROUP DESTROY s g", "PEXPIRE s 1", "SET s v"],
)
def test_a_consumer_is_told_when_its_group_goes_away_and_a_plain_reader_waits_on(redis, line, with_log):
    if not with_log:
        redis.engine.propagate_to = None
    reader = waiting(redis, "XREAD BLOCK 0 STREAMS s $")
    consumer = waiting(redis, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
    redis.ask(line)
    redis.advance(2)
    redis.ask("EXISTS s")
    assert (redis.heard(consumer), redis.heard(reader)) == (WRONG_TYPE if line == "SET s v" else NO_GROUP, NOTHING)
    assert not redis.engine.blocked_clients.needed_keys


def test_a_write_is_logged_after_a_read_that_delivered_nothing_in_the_same_pipeline(redis):
    read = b"XREADGROUP GROUP g c STREAMS s >".split()
    redis.client.run([read, read, [b"SET", b"k", b"v"]])
    assert logged(redis) == ["SET k v"]


def test_only_the_first_of_two_claims_gets_an_idle_entry(redis):
    redis.ask("XADD s 1 a 1")
    redis.ask("XREADGROUP GROUP g dead STREAMS s >")
    redis.advance(999)
    assert redis.ask("XCLAIM s g early 1000 1") == []
    redis.advance(1)
    assert [redis.ask(f"XCLAIM s g {name} 1000 1") for name in ("first", "second")] == [[["1-0", ["a", "1"]]], []]
    redis.advance(7)
    assert redis.ask("XPENDING s g - + 9") == [["1-0", "first", 7, 2]]


def test_a_consumer_is_idle_since_it_asked_and_inactive_since_it_got_something(redis):
    redis.ask("XADD s 1 a 1")
    for _ in range(2):
        redis.ask("XREADGROUP GROUP g c STREAMS s >")
        redis.advance(10)
    assert redis.ask("XINFO CONSUMERS s g") == [["name", "c", "pending", 1, "idle", 10, "inactive", 20]]


@pytest.mark.parametrize(("line", "outcome"), [("XADD s 2 a 1", None), ("XREADGROUP GROUP g c STREAMS s >", [])])
def test_entries_break_a_watch_and_deliveries_do_not(redis, line, outcome):
    for step in ("XADD s 1 a 1", "WATCH s", line, "MULTI"):
        redis.ask(step)
    assert redis.ask("EXEC") == outcome


def test_the_keys_are_found_although_a_consumer_is_called_streams(redis):
    assert redis.ask("COMMAND GETKEYS XREADGROUP COUNT 1 GROUP g streams STREAMS a b > >") == ["a", "b"]


@pytest.mark.heavy
def test_entries_and_deliveries_take_little_memory_and_maxmemory_counts_it(redis):
    """The limits are twice what redis-server takes: 26 bytes for such an entry, 148 for a pending one."""
    count = 20_000
    redis.engine.propagate_to = None
    redis.ask("CONFIG SET maxmemory 1gb")
    tracemalloc.start()
    try:
        for number in range(count):
            redis("XADD", "s", "*", "sensor", number, "value", number % 997 / 10)
        entries, total_bytes = tracemalloc.get_traced_memory()[0], redis.engine.eviction.used()
        redis("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
        both = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert entries / count < 52 and (both - entries) / count < 296
    assert (total_bytes, redis.engine.eviction.used()) == pytest.approx((entries, both), rel=0.3)
    redis.ask("XTRIM s MAXLEN 0")
    redis.ask("XGROUP DESTROY s g")
    assert redis.engine.eviction.used() < 1000


def test_a_second_delivery_counts_only_for_the_entries_that_it_returns(redis):
    for number in (1, 2):
        redis.ask(f"XADD s {number} a b")
    redis.ask("XREADGROUP GROUP g c STREAMS s >")
    redis.ask("XREADGROUP GROUP g c COUNT 1 STREAMS s 0")
    assert [row[3] for row in redis.ask("XPENDING s g - + 9")] == [2, 1]


@pytest.mark.processes
@pytest.mark.parametrize("protocol", [b"2", b"3"])
@pytest.mark.parametrize(("key", "count"), [(b"s", b"1"), (b"s", b"7"), (b"s", b"1024"), (b"s" * 400, b"100")])
def test_a_consumer_that_repeats_its_request_gets_what_redis_gives(protocol, key, count):
    """A repeated request takes the fast path of XREADGROUP.  Deletions and trims move the blocks under it."""
    requests = [(b"XGROUP", b"CREATE", key, b"g", b"0", b"MKSTREAM")]
    requests += [(b"XADD", key, b"%d" % number, b"a", b"x" * (number % 1100)) for number in range(1, 2200)]
    for number in range(1, 250):
        requests.append((b"XREADGROUP", b"GROUP", b"g", b"c", b"COUNT", count, b"STREAMS", key, b">"))
        requests += [(b"XDEL", key, b"%d" % (number * 9)), (b"XTRIM", key, b"MINID", b"%d" % number)]
        requests.append((b"XACK", key, b"g", b"%d-0" % (number * 3 // 2)))
    ours = Redis()
    with real_redis() as real:
        ours(b"HELLO", protocol), real.call(b"HELLO", protocol)
        for request in [*requests, (b"XPENDING", key, b"g")]:
            assert ours(*request) == real.call(*request)


def lag(redis):
    return redis.ask("XINFO GROUPS s")[0][-1]


def test_the_lag_of_a_group_behind_a_capped_stream_counts_only_the_entries_that_are_left(redis):
    redis.ask("XADD s * a 1")
    redis.ask("XREADGROUP GROUP g c STREAMS s >")
    for _ in range(1000):
        redis.ask("XADD s MAXLEN 100 * a 1")
    lags = [lag(redis)]
    for count in (30, 70):
        redis.ask(f"XREADGROUP GROUP g c COUNT {count} STREAMS s >")
        lags.append(lag(redis))
    assert lags == [100, 70, 0]


def test_an_entry_that_was_deleted_unread_leaves_no_lag(redis):
    for line in ("XADD s 1 a 1", "XREADGROUP GROUP g c STREAMS s >", "XADD s 2 a 1", "XADD s 3 a 1", "XDEL s 2"):
        redis.ask(line)
    assert lag(redis) is None
    redis.ask("XREADGROUP GROUP g c STREAMS s >")
    assert lag(redis) == 0


def test_with_maxmemory_a_request_measures_only_the_group_that_it_changes(redis, monkeypatch):
    redis.ask("CONFIG SET maxmemory 1gb")
    redis.ask("XGROUP CREATE s other 0")
    measured = set()
    monkeypatch.setattr(Group, "size", property(lambda group: measured.add(group.name) or 0))
    for line in ("XADD s 1 a 1", "XREADGROUP GROUP g c STREAMS s >", "XCLAIM s g d 0 1", "XACK s g 1"):
        redis.ask(line)
    assert measured == {b"g"}
