"""A table that has lost most of its entries becomes small again, however it has lost them."""

from sys import getsizeof

import pytest

from miniredis import database
from miniredis.keyspace.shards import SHARDS
from miniredis.keyspace.shrinking import shrink_tables
from miniredis.values.sets import Set
from serving import shrinking
from tests.miniredis.engine_fixtures import Redis

COUNT, LEFT = 1000, 10
SMALL = 7000  # bytes; the table of COUNT entries has more than 30,000
ALL, MOST = range(1, COUNT + 1), range(LEFT + 1, COUNT + 1)


def run(redis, lines, numbers):
    """Send each line.  % stands for all numbers.  A line with # for the number, or with ! at its end, is sent for each."""
    for line in lines.split("; "):
        if line == "wait":
            redis.advance(2)
        elif line == "cycle":
            redis.engine.expiry.run(100)
        else:
            line = line.replace("%", " ".join(map(str, numbers)))
            for number in numbers if "#" in line or "!" in line else [0]:
                assert redis(*line.replace("#", str(number)).rstrip("!").split())[:1] != b"-"


def tables_at_k(redis):
    value = redis.client.database.values[b"k"]
    return [getattr(value, "scores", value), getattr(value, "deadlines", None)]


EXPIRING = f"HSET k # v; HEXPIRE k 100 FIELDS {COUNT} %"
FIELDS = f"k 1 FIELDS {len(MOST)} %"
REMOVALS = {
    "SADD k m %": ["SREM k %", "SMOVE k other #", "SPOP k!", f"SPOP k {len(MOST)}"],
    "HSET k # v": ["HDEL k %", f"HPEXPIREAT {FIELDS}", f"HPEXPIRE {FIELDS}; wait; HMGET k %"],
    EXPIRING: ["HDEL k %", f"HPEXPIRE {FIELDS}; wait; cycle"],
    "ZADD k # #": [
        *("ZREM k %", "ZPOPMAX k!", f"ZPOPMIN k {len(MOST)}", "BZPOPMIN k #", f"ZMPOP 1 k MAX COUNT {len(MOST)}"),
        *(f"ZREMRANGEBYRANK k {LEFT} -1", "ZREMRANGEBYSCORE k # #"),
    ],
    "ZADD k 0 #": ["ZREMRANGEBYLEX k (107 +"],
}


@pytest.mark.heavy
@pytest.mark.parametrize(("fill", "remove"), [(fill, remove) for fill in REMOVALS for remove in REMOVALS[fill]])
def test_a_collection_shrinks_and_counts_less_for_maxmemory(fill, remove):
    redis = Redis(maxmemory=1 << 30)
    run(redis, fill, ALL)
    run(redis, remove, MOST)
    assert max(map(getsizeof, tables_at_k(redis))) < SMALL
    assert redis.client.database.sizes[b"k"] < 2 * SMALL


def test_the_deadlines_of_a_hash_shrink_while_its_fields_stay():
    redis = Redis()
    run(redis, EXPIRING, ALL)
    run(redis, f"HPERSIST k FIELDS {len(MOST)} %", MOST)
    assert getsizeof(tables_at_k(redis)[1]) < SMALL


def stream(redis):
    return redis.client.database.values[b"k"]


def pending(redis):
    return [stream(redis).groups[b"g"].pending]


GROUP = "XGROUP CREATE k g 0 MKSTREAM"
PENDING = f"{GROUP}; XADD k # a b; XREADGROUP GROUP g c STREAMS k >"
# fmt: off
OTHER_TABLES = {
    "XACK": (PENDING, "XACK k g %", pending),
    "XAUTOCLAIM": (PENDING, f"XTRIM k MAXLEN 1; XAUTOCLAIM k g c 0 0 COUNT {COUNT}", pending),
    "pending entries of a consumer": (PENDING, "XGROUP DELCONSUMER k g c", pending),
    "consumers": (f"{GROUP}; XGROUP CREATECONSUMER k g #", "XGROUP DELCONSUMER k g #",
                  lambda redis: [stream(redis).groups[b"g"].consumers]),
    "groups": ("XGROUP CREATE k # 0 MKSTREAM", "XGROUP DESTROY k #", lambda redis: [stream(redis).groups]),
    "hashes that expire": ("HSET # f v; HEXPIRE # 9 FIELDS 1 f", "DEL %",
                           lambda redis: [redis.client.database.expiring_hashes]),
    "keys": ("SET # v EX 9", "DEL %",
             lambda redis: [getattr(redis.client.database, name) for name in ("values", "expires", "touched", "sizes")]),
    "watched keys": ("WATCH %", "UNWATCH", lambda redis: [redis.client.database.watchers]),
    "blocked keys": ("BLPOP % 0.001", "wait", lambda redis: [redis.client.database.blocked]),
    "channels": ("SUBSCRIBE %", "UNSUBSCRIBE %", lambda redis: [redis.engine.pubsub.channels, redis.client.channels]),
    "tracked keys": ("CLIENT TRACKING ON; MGET %", "SET # v",
                     lambda redis: [redis.engine.tracking.readers, redis.engine.tracking.keys_of[redis.client]]),
}
# fmt: on


@pytest.mark.heavy
@pytest.mark.parametrize(("fill", "remove", "tables_of"), OTHER_TABLES.values(), ids=OTHER_TABLES)
def test_any_other_table_has_shrunk_after_a_round_of_ticks(fill, remove, tables_of):
    redis = Redis(maxmemory=1 << 30)
    run(redis, fill, ALL)
    assert min(map(getsizeof, tables_of(redis))) > 4 * SMALL
    run(redis, remove, MOST)
    for tick in range(len(redis.engine.databases)):
        shrink_tables(redis.engine, tick)
    assert max(map(getsizeof, tables_of(redis))) < SMALL


def test_every_shard_has_shrunk_after_a_round_of_ticks(monkeypatch):
    monkeypatch.setattr(database, "SPLIT_KEYS", 100)
    redis = Redis()
    run(redis, "SELECT 3; MSET %; DEL %", range(20_000))
    for tick in range(SHARDS):
        shrink_tables(redis.engine, tick)
    assert max(getsizeof(shard.values) for shard in redis.client.database.shards) < 500


def test_a_scan_returns_the_members_that_stay_while_the_table_shrinks():
    redis = Redis()
    run(redis, "SADD k %", ALL)
    cursor, found = redis.ask("SSCAN k 0")
    run(redis, "SREM k %", MOST)
    while cursor != "0":
        cursor, more = redis.ask("SSCAN k", cursor)
        found += more
    assert {*map(int, found)} >= {*ALL} - {*MOST}


def test_rebuilding_keeps_the_order_and_moves_few_entries():
    moved = []

    class Counting(Set):
        def clear(self):
            moved.append(len(self))
            super().clear()

    members = [b"%d" % number for number in range(20_000)]
    stored = Counting(members)
    for member in members[LEFT:]:
        stored.remove(member)
        shrinking.shrink(stored)  # a second look must not rebuild it again
    assert list(stored) == members[:LEFT]
    assert 0 < sum(moved) < len(members) / 8
