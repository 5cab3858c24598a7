"""The store over a live Redis: scripts, keys, TTLs, several asks, and what it says when Redis refuses."""

import asyncio
import socket
from contextlib import asynccontextmanager
from random import Random
from unittest.mock import patch

import pytest
import redis

from ratelimit import Ask, AsyncLimiter, CostTooHigh, Decision, Limit, MemoryStore
from ratelimit.algorithms import ALGORITHMS, algorithm
from ratelimit.limit import DAY_MS, EXACT
from ratelimit.stores.redis import RedisStore
from ratelimit.stores.redis_link import RedisLink, StoreUnavailable
from ratelimit.stores.redis_script import CLIENT_SLACK_MS, tag_of
from ratelimit.stores.sync_redis import SyncRedisStore
from tests.ratelimit.traces import START_MS, random_limit, random_trace
from tooling.processes.child import free_port

MINUTE = Limit(3, 60_000)
HOUR = Limit(5, 3_600_000)
TEN = Limit(10, 3_600_000)


@asynccontextmanager
async def live_store(port, **options):
    link = RedisLink(f"redis://127.0.0.1:{port}", timeout_ms=10_000)
    try:
        yield RedisStore(link, **options)
    finally:
        await link.close()


async def test_the_limit_of_a_key_is_kept_by_the_servers_clock(redis_port):
    async with live_store(redis_port) as store:
        decisions = [(await store.hit([Ask(MINUTE, "user:7")]))[0] for _ in range(4)]
        assert [decision.allowed for decision in decisions] == [True, True, True, False]
        assert 0 < decisions[3].retry_after_ms <= 20_000


async def test_the_servers_clock_is_read_to_the_millisecond(redis_port):
    async def servers_time_ms():
        seconds, microseconds = await store.link.call("TIME")
        return int(seconds) * 1000 + int(microseconds) // 1000

    async with live_store(redis_port) as store:
        before_ms = await servers_time_ms()
        await store.hit([Ask(Limit(3, 60_000, algorithm="token_bucket"), "k")])
        after_ms = await servers_time_ms()
        [key] = await store.link.call("KEYS", "*")
        last_hit_ms, _credit = (await store.link.call("GET", key)).split(b":")
        assert before_ms <= int(last_hit_ms) <= after_ms


async def test_peek_changes_nothing(redis_port):
    async with live_store(redis_port) as store:
        expected = [Decision(True, 3, 0, 0)]
        assert [await store.peek([Ask(MINUTE, "k", 2)], START_MS) for _ in range(5)] == [expected] * 5
        await store.peek([Ask(Limit(3, 60_000, start_full=False), "k")], START_MS)  # a denied hit would store this one
        assert await store.link.call("DBSIZE") == 0


async def test_a_reset_forgets_the_hits_of_a_key(redis_port):
    async with live_store(redis_port) as store:
        await store.hit([Ask(MINUTE, "k", 3)])
        assert [await store.reset(MINUTE, "k"), await store.reset(MINUTE, "k")] == [True, False]
        assert (await store.hit([Ask(MINUTE, "k", 3)]))[0].allowed


@pytest.mark.parametrize("key", ["user:7", "{user:7}:login", "ключ", "a b\r\nc", "{", "}", "{}", ""])
async def test_any_text_is_a_key(redis_port, key):
    async with live_store(redis_port) as store:
        assert [(await store.hit([Ask(MINUTE, key)], START_MS))[0].remaining for _ in range(3)] == [2, 1, 0]


async def test_a_key_has_the_caller_as_its_hash_tag_and_the_fingerprint_of_its_limit(redis_port):
    async with live_store(redis_port) as store:
        await store.hit([Ask(MINUTE, "user:7"), Ask(HOUR, "{user:7}:login")])
        assert sorted(await store.link.call("KEYS", "*")) == [
            b"ratelimit:{user:7}:gcra:3/60000:3",
            b"ratelimit:{user:7}:login:gcra:5/3600000:5",
        ]
    assert tag_of("user:7") == tag_of("{user:7}:login") == "user:7"


async def test_a_changed_limit_starts_afresh(redis_port):
    async with live_store(redis_port) as store:
        await store.hit([Ask(MINUTE, "k", 3)])
        assert (await store.hit([Ask(Limit(4, 60_000), "k")]))[0].remaining == 3


@pytest.mark.parametrize("name", ALGORITHMS)
async def test_the_ttl_of_a_key_ends_when_its_state_expires(redis_port, name):
    limit = Limit(3, 10_000, algorithm=name)
    rule = algorithm(limit)
    async with live_store(redis_port) as store:
        for now in (START_MS + 4321, None):
            await store.link.call("FLUSHALL")
            [decision] = await store.hit([Ask(limit, "k", 2)], now)
            [key] = await store.link.call("KEYS", "*")
            left_ms = await store.link.call("PTTL", key)
            if now is None:
                assert decision.reset_ms - 5000 < left_ms <= decision.reset_ms + 1
            else:
                state, _ = rule.take(None, now, 2)
                assert -5000 < left_ms - (rule.expires_ms(state) - now + CLIENT_SLACK_MS) <= 0


@pytest.mark.parametrize("name", ALGORITHMS)
async def test_a_state_from_the_future_does_not_live_for_ever(redis_port, name):
    limit = Limit(3, 10_000, algorithm=name)
    async with live_store(redis_port) as store:
        for now in (START_MS + 10_000, START_MS, START_MS - 1, START_MS - DAY_MS):
            await store.hit([Ask(limit, "k")], now)
        [key] = await store.link.call("KEYS", "*")
        assert 0 < await store.link.call("PTTL", key) <= CLIENT_SLACK_MS + 30_000


async def test_a_server_that_forgot_the_script_gets_it_again(redis_port):
    async with live_store(redis_port) as store:
        await store.hit([Ask(MINUTE, "k")], START_MS)
        await store.link.call("SCRIPT", "FLUSH")
        hits = await asyncio.gather(*[store.hit([Ask(MINUTE, "k")], START_MS) for _ in range(3)])
        assert [decision.remaining for [decision] in hits] == [1, 0, 0]


async def test_a_request_consumes_from_all_its_limits_or_from_none(redis_port):
    async with live_store(redis_port) as store:
        both = [Ask(MINUTE, "user:7"), Ask(HOUR, "user:7")]
        allowed = []
        for _ in range(5):
            decisions = await store.hit(both, START_MS)
            allowed.append([decision.allowed for decision in decisions])
        assert allowed == [[True, True]] * 3 + [[False, True]] * 2
        assert (await store.peek([both[1]], START_MS))[0].remaining == 2


async def test_several_asks_are_decided_as_in_memory(redis_port):
    """Random limits over few keys, all or none; every decision and every later one is the same."""
    dice, memory = Random(5), MemoryStore(now_ms=lambda: 0)
    limits = [random_limit(name, dice) for name in ALGORITHMS for _ in range(2)]
    async with live_store(redis_port) as store:
        now = START_MS
        for turn in range(300):
            now += dice.choice((0, 0, 1, 7, 100))
            asks = [Ask(limit, dice.choice("ab"), 1) for limit in dice.sample(limits, dice.randint(1, 4))]
            operation = dice.choice(("hit", "hit", "hit", "peek"))
            expected = getattr(memory, operation)(asks, now)
            assert (turn, operation, asks, await getattr(store, operation)(asks, now)) == (
                turn,
                operation,
                asks,
                expected,
            )


async def test_a_batch_is_decided_one_by_one(redis_port):
    async with live_store(redis_port) as store:
        batch = [[Ask(MINUTE, "k")], [Ask(MINUTE, "k"), Ask(HOUR, "k")], [Ask(MINUTE, "k", 2)], [Ask(HOUR, "k")]]
        closed = [[Ask(Limit(0, 5), "k")]]
        for hits, expected in ((batch, [[2], [1, 4], [1], [3]]), (batch[2:] + closed, [[1], [2], [0]])):
            decided = await store.hit_each(hits, START_MS)
            assert [[decision.remaining for decision in decisions] for decisions in decided] == expected


async def test_a_large_batch_is_decided_in_pieces_and_in_order(redis_port):
    """Each hit is decided as if it had come alone.  The limits are random, and the keys are few."""
    dice, memory = Random(6), MemoryStore(now_ms=lambda: 0)
    limits = [random_limit(name, dice) for name in ALGORITHMS for _ in range(2)]
    async with live_store(redis_port) as store:
        for turn in range(3):
            now = START_MS + 100 * turn
            batch = [[Ask(dice.choice(limits), dice.choice("ab"), 1)] for _ in range(170)]
            assert await store.hit_each(batch, now) == [memory.hit(asks, now) for asks in batch]


def in_a_script(commandstats):
    return int(commandstats["cmdstat_evalsha"]["calls"])


async def test_hits_of_one_turn_share_a_script_and_are_decided_one_by_one(redis_port):
    """Each hit is decided in order, as if it had come alone.  A hit on an idle link is not batched."""
    dice, memory = Random(7), MemoryStore(now_ms=lambda: START_MS)
    limits = [random_limit(name, dice) for name in ALGORITHMS]
    with redis.Redis(port=redis_port) as other:
        store = RedisStore(RedisLink(f"redis://127.0.0.1:{redis_port}", timeout_ms=10_000), now_ms=lambda: START_MS)
        await store.hit([Ask(MINUTE, "alone")])
        asks = [[Ask(dice.choice(limits), dice.choice("ab"), 1)] for _ in range(120)]
        other.config_resetstat()
        hits = await asyncio.gather(*[store.hit(asked) for asked in asks])
        assert hits == [memory.hit(asked) for asked in asks]
        assert in_a_script(other.info("commandstats")) == 1 + 4  # alone, and then at most 32 together
        assert store.asking == 0
        await store.link.close()


async def test_a_key_that_is_not_ours_fails_nobody_else_of_its_turn(redis_port):
    async with live_store(redis_port) as store:
        await store.link.call("LPUSH", "ratelimit:{bad}:gcra:3/60000:3", "not ours")
        hits = await asyncio.gather(
            *[store.hit([Ask(MINUTE, key)]) for key in ("a", "bad", "a", "bad")], return_exceptions=True
        )
        assert [decision.remaining for [decision] in hits[::2]] == [2, 1]
        assert all(isinstance(hit, StoreUnavailable) and "WRONGTYPE" in str(hit) for hit in hits[1::2])
        with pytest.raises(StoreUnavailable, match="WRONGTYPE"):
            await store.hit_each([[Ask(MINUTE, "a")], [Ask(MINUTE, "bad")]])
        assert not (await store.hit([Ask(MINUTE, "a")]))[0].allowed


async def test_a_turn_whose_script_is_not_known_gets_it_once(redis_port):
    async with live_store(redis_port) as store:
        for remaining in ([2, 1, 0], [0, 0, 0]):
            await store.link.call("SCRIPT", "FLUSH")
            hits = await asyncio.gather(*[store.hit([Ask(MINUTE, "k")]) for _ in range(3)])
            assert [decision.remaining for [decision] in hits] == remaining


async def test_callers_who_give_up_leave_their_turn_to_the_others(redis_port):
    async with live_store(redis_port) as store:
        await store.link.connect()
        waiting = [asyncio.ensure_future(store.hit([Ask(TEN, "k")])) for _ in range(3)]
        await asyncio.sleep(0)
        waiting[1].cancel()
        hits = await asyncio.gather(*waiting, return_exceptions=True)
        assert [type(hit) for hit in hits] == [list, asyncio.CancelledError, list]
        waiting = [asyncio.ensure_future(store.hit([Ask(TEN, "k")])) for _ in range(3)]
        await asyncio.sleep(0)
        for task in waiting:
            task.cancel()
        await asyncio.gather(*waiting, return_exceptions=True)
        assert (await store.hit([Ask(TEN, "k")]))[
            0
        ].remaining == 10 - 2 - 1 - 1  # of each three, the first had left at once
        assert store.asking == 0


async def test_hits_that_wait_are_bounded_and_fail_together_with_their_connection():
    with socket.create_server(("127.0.0.1", 0)) as silent:  # accepts, and never says a word
        link = RedisLink(f"redis://127.0.0.1:{silent.getsockname()[1]}", timeout_ms=50, waiting_max=100)
        store = RedisStore(link)
        hits = await asyncio.gather(*[store.hit([Ask(MINUTE, "k")]) for _ in range(130)], return_exceptions=True)
        assert all(isinstance(hit, StoreUnavailable) and not hit.sent for hit in hits)
        assert ["wait already" in str(hit) for hit in hits] == [False] * 100 + [True] * 30
        assert store.asking == 0
        await link.close()


async def test_an_empty_bucket_begins_to_fill_although_another_limit_denies(redis_port):
    slow = Limit(1, 1000, start_full=False)
    memory = MemoryStore(now_ms=lambda: 0)
    for cluster in (False, True):
        async with live_store(redis_port, cluster=cluster) as store:
            asks = [Ask(slow, f"a, {cluster}"), Ask(MINUTE, "b")]
            for now in (0, 500, 1000, 1500):
                allowed = [decision.allowed for decision in await store.hit(asks, START_MS + now)]
                assert (now, allowed) == (now, [now == 1000, True])
                if not cluster:
                    assert [decision.allowed for decision in memory.hit(asks, START_MS + now)] == allowed


async def test_a_closed_route_needs_no_redis_and_lets_nothing_be_consumed(redis_port):
    async with live_store(redis_port) as store:
        decisions = await store.hit([Ask(MINUTE, "k"), Ask(Limit(0, 1000), "k")])
        assert [decision.allowed for decision in decisions] == [True, False]
        assert await store.link.call("DBSIZE") == 0


async def test_what_no_store_can_decide_is_an_error(redis_port):
    async with live_store(redis_port) as store:
        for cost in (4, 0, -1):
            with pytest.raises(CostTooHigh):
                await store.hit([Ask(MINUTE, "k", cost)])
        with pytest.raises(ValueError, match="two asks about the same"):
            await store.hit([Ask(MINUTE, "k"), Ask(MINUTE, "k", 2)])


async def test_an_error_of_redis_reaches_the_caller(redis_port):
    async with live_store(redis_port) as store:
        await store.link.call("LPUSH", "ratelimit:{k}:gcra:3/60000:3", "not ours")
        with pytest.raises(StoreUnavailable, match="WRONGTYPE"):
            await store.hit([Ask(MINUTE, "k")])


async def test_a_demoted_master_is_dialled_again(redis_port):
    store = RedisStore(RedisLink(f"redis://127.0.0.1:{redis_port}", timeout_ms=10_000))
    await store.hit([Ask(MINUTE, "k")])
    dials = store.link.dials
    await store.link.call("REPLICAOF", "127.0.0.1", "1")
    with pytest.raises(StoreUnavailable, match="READONLY"):
        await store.hit([Ask(MINUTE, "k")])
    await store.link.call("REPLICAOF", "NO", "ONE")
    assert (await store.hit([Ask(MINUTE, "k")]))[0].allowed
    assert store.link.dials == dials + 1
    await store.link.close()


@pytest.mark.heavy
@pytest.mark.parametrize("name", ALGORITHMS)
async def test_the_largest_numbers_are_exact(redis_port, name):
    """Limits just below 2^53, where a double begins to round; half-spent, so that remainders are long."""
    dice = Random(name)
    async with live_store(redis_port) as store:
        for _ in range(20):
            per = dice.choice((DAY_MS, 7 * DAY_MS + 1, 999_999_937, 3))
            rate = min((EXACT - 2 * per - 1) // (2 * per + 1), 10**9 if name != "sliding_window_log" else 200)
            limit = Limit(rate - dice.randrange(min(100, rate)), per, algorithm=name)
            rule, state, now, key = algorithm(limit), None, START_MS, str(dice.random())
            for _ in range(20):
                now += dice.choice((0, 1, 3, 12_345, per // 3, per))
                cost = min(limit.capacity, dice.choice((1, 2, limit.rate // 3 + 1, 100)))
                state, decision = rule.take(state, now, cost)
                assert (limit, now, await store.hit([Ask(limit, key, cost)], now)) == (limit, now, [decision])


async def test_a_user_with_few_rights_is_enough(redis_port):
    """Hits and resets need only commands that redis_store.py lists."""
    rights = "+ping +evalsha +eval +del +time +get +set +lindex +llen +rpush +ltrim +pexpire"
    with redis.Redis(port=redis_port) as admin:
        admin.execute_command("ACL", "SETUSER", "limiter", "on", ">secret", "~ratelimit:*", *rights.split())
    store = RedisStore(RedisLink(f"redis://limiter:secret@127.0.0.1:{redis_port}", timeout_ms=10_000))
    for name in ALGORITHMS:
        limit = Limit(20, 1000, algorithm=name)
        for now in (None, START_MS, START_MS + 5, START_MS + 1004, START_MS - 5000):
            assert (await store.hit([Ask(limit, "k", 19)], now))[0] is not None
        assert await store.reset(limit, "k")
    await store.link.close()


async def test_an_async_limiter_works_over_redis(redis_port):
    async with live_store(redis_port) as store:
        limiter = AsyncLimiter("2 per hour", store)
        assert [(await limiter.hit("k")).allowed for _ in range(3)] == [True, True, False]
        assert (await limiter.reset("k"), (await limiter.peek("k")).remaining) == (True, 2)


async def test_tags_of_a_cluster_go_in_two_steps_and_consume_nothing_when_one_denies(redis_port):
    async with live_store(redis_port, cluster=True) as store:
        asks = [Ask(MINUTE, "user:7"), Ask(HOUR, "group:1"), Ask(HOUR, "user:7")]
        counts = [[decision.remaining for decision in await store.hit(asks, START_MS)] for _ in range(4)]
        assert counts == [[2, 4, 4], [1, 3, 3], [0, 2, 2], [0, 2, 2]]
        assert [decision.remaining for decision in await store.peek(asks, START_MS)] == [0, 2, 2]


def test_the_sync_store_has_the_same_operations(redis_port):
    store = SyncRedisStore.from_url(f"redis://127.0.0.1:{redis_port}", timeout_ms=10_000)
    for name in ALGORITHMS:
        limit, dice = Limit(5, 1000, algorithm=name), Random(name)
        rule, state = algorithm(limit), None
        for now, cost in random_trace(limit, dice, hits=20):
            state, decision = rule.take(state, now, cost)
            assert store.hit([Ask(limit, name, cost)], now) == [decision]
    asks = [Ask(MINUTE, "k"), Ask(Limit(0, 1000), "k")]
    assert [decision.allowed for decision in store.hit(asks)] == [True, False]
    assert (store.reset(MINUTE, "k"), store.hit([asks[0]])[0].remaining, store.reset(MINUTE, "k")) == (
        False,
        2,
        True,
    )
    store.client.close()


def test_the_sync_fast_path_shares_its_count_and_survives_lost_scripts_and_connections(redis_port):
    fast = SyncRedisStore.from_url(f"redis://127.0.0.1:{redis_port}", timeout_ms=10_000, now_ms=lambda: START_MS)
    plain = SyncRedisStore(fast.client, now_ms=lambda: START_MS)
    asks = [Ask(Limit(9, 60_000, algorithm="fixed_window"), "zoë")]
    with fast.client as client, patch.object(client, "parse_response", wraps=client.parse_response) as parsed:
        plain.hit(asks)  # this loads the script
        parsed.reset_mock()
        assert [store.hit(asks)[0].remaining for store in (fast, fast, plain)] == [7, 6, 5]
        assert parsed.call_count == (1 if redis.VERSION >= (5, 3) else 3)  # older versions get no fast path
        client.script_flush()
        assert fast.hit(asks)[0].remaining == 4
        client.connection_pool.disconnect()
        assert fast.hit(asks)[0].remaining == 3
        with patch.object(
            redis.Redis, "execute_command", autospec=True, side_effect=redis.Redis.execute_command
        ) as traced:
            assert (fast.hit(asks)[0].remaining, traced.call_count) == (2, 1)


def test_the_sync_store_says_that_redis_is_gone():
    store = SyncRedisStore.from_url(f"redis://127.0.0.1:{free_port()}", timeout_ms=200)
    with pytest.raises(StoreUnavailable, match="refused"):
        store.hit([Ask(MINUTE, "k")])


def test_the_sync_store_sends_no_hit_twice():
    """redis-py tries again by itself unless it is told not to."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        store = SyncRedisStore.from_url(f"redis://127.0.0.1:{silent.getsockname()[1]}", timeout_ms=100)
        with pytest.raises(StoreUnavailable, match="Timeout"):
            store.hit([Ask(MINUTE, "k")])
        silent.settimeout(5.0)
        connection, _ = silent.accept()
        heard = connection.recv(2**16)
        silent.settimeout(0.05)
        with pytest.raises(TimeoutError):
            silent.accept()
        connection.close()
        assert heard.count(b"EVALSHA") <= 1


async def test_a_denied_hit_is_logged_beside_another_limit(redis_port):
    asks = [Ask(Limit(1, 60_000, algorithm="sliding_window_log", log_denied=True), "a"), Ask(Limit(9, 60_000), "a")]
    async with live_store(redis_port) as store:
        assert [(await store.hit(asks, START_MS + ms))[0].allowed for ms in (0, 30_000, 61_000)] == [True, False, False]
