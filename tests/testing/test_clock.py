"""`advance` on Redis and the limiter, and what holds for every server.  test_clock_of_rabbit.py has RabbitMQ."""

import time
from datetime import timedelta

import pytest
import redis

from mini_infra.testing import RateLimiter, Redis, RedisWithSentinels, ServerError
from tests.testing.rig import RULES, http, pytest_in


def hours_ahead(client):
    return round((client.time()[0] - time.time()) / 3600)


def test_all_expired_keys_are_gone_and_announced_in_order_when_it_returns(mini_redis, redis_client):
    redis_client.config_set("notify-keyspace-events", "Ex")
    with redis_client.pipeline() as pipeline:  # so few of these expire that the active cycle would leave them
        for number in range(2000):
            pipeline.set(f"stays:{number}", 1, ex=86_400)
        pipeline.set("third", 1, ex=7200).set("first", 1, ex=60).set("second", 1, ex=3600).execute()
    with redis_client.pubsub() as events:
        events.subscribe("__keyevent@0__:expired")
        assert events.get_message(timeout=30)["type"] == "subscribe"
        mini_redis.advance(hours=2)
        assert redis_client.dbsize() == 2000
        assert [events.get_message(timeout=30)["data"] for _ in range(3)] == [b"first", b"second", b"third"]
    assert 79_000 < redis_client.ttl("stays:0") <= 79_200


def test_a_jump_that_ends_exactly_at_a_deadline_removes_the_key(mini_redis, redis_client):
    for _ in range(20):
        redis_client.set("key", 1, px=60_000)
        mini_redis.advance(timedelta(seconds=30), seconds=29.5, milliseconds=500)
        assert redis_client.dbsize() == 0


def test_fields_and_keys_expire_in_the_order_of_their_deadlines(mini_redis, redis_client):
    redis_client.config_set("notify-keyspace-events", "Exh")
    for key in ("emptied", "expired", "kept"):
        redis_client.hset(key, mapping={"a": 1, "b": 2})
    for key, seconds, fields in (
        ("emptied", 60, "ab"),
        ("expired", 120, "a"),
        ("expired", 240, "b"),
        ("kept", 300, "a"),
    ):
        redis_client.hexpire(key, seconds, *fields)
    redis_client.expire("emptied", 180)
    redis_client.expire("expired", 180)
    with redis_client.pubsub() as events:
        events.psubscribe("__keyevent@0__:*")
        assert events.get_message(timeout=30)["type"] == "psubscribe"
        mini_redis.advance(hours=1)
        assert (redis_client.dbsize(), redis_client.hlen("kept")) == (1, 1)
        told = [events.get_message(timeout=30) for _ in range(4)]
    names = [b"%b %b" % (each["channel"].partition(b":")[2], each["data"]) for each in told]
    assert names == [b"hexpired emptied", b"hexpired expired", b"expired expired", b"hexpired kept"]


def test_a_pending_entry_can_be_claimed_after_a_jump(mini_redis, redis_client):
    redis_client.xgroup_create("jobs", "workers", mkstream=True)
    job = redis_client.xadd("jobs", {"do": "it"})
    redis_client.xreadgroup("workers", "ann", {"jobs": ">"})
    assert redis_client.xclaim("jobs", "workers", "bob", 3_600_000, [job], justid=True) == []
    mini_redis.advance(hours=1)
    assert redis_client.xclaim("jobs", "workers", "bob", 3_600_000, [job], justid=True) == [job]


def test_idle_and_blocked_connections_do_not_notice(mini_redis, redis_client):
    redis_client.config_set("timeout", 600)
    idle, blocked = (redis.Connection(port=mini_redis.port, socket_timeout=30) for _ in range(2))
    idle.connect()
    blocked.send_command("BLPOP", "list", 600)
    mini_redis.advance(hours=2)
    clients = redis_client.client_list()
    assert [max(int(each["age"]), int(each["idle"])) < 600 for each in clients] == [True] * 3
    redis_client.rpush("list", "item")
    assert blocked.read_response() == [b"list", b"item"]


@pytest.mark.parametrize(("leave", "come_back"), [("kill", "restart"), ("pause", "resume")])
def test_a_jump_lasts_over_a_restart_and_reaches_a_server_that_is_away(mini_redis, leave, come_back):
    assert mini_redis.ahead == timedelta()  # the other case has moved the clock of the same object
    client = redis.from_url(mini_redis.url)
    mini_redis.advance(hours=1)
    client.set("short", 1, ex=3600)
    client.set("long", 1, ex=86_400)
    getattr(mini_redis, leave)()
    mini_redis.advance(hours=2)
    getattr(mini_redis, come_back)()
    assert (client.dbsize(), hours_ahead(client), mini_redis.ahead) == (1, 3, timedelta(hours=3))
    mini_redis.reset()
    assert hours_ahead(client) == 0


def test_a_master_and_its_replicas_jump_together_and_the_sentinels_do_not_notice(mini_redis_ha):
    ha = mini_redis_ha
    master, near, away = (redis.from_url(node.url) for node in ha.nodes[:3])
    master.set("key", 1, ex=3600)
    assert master.execute_command("WAIT", 2, 30_000) == 2
    ha.kill("ha-3")
    ha.slow("ha-2", delay_ms=100)
    ha.nodes[-1].advance(hours=2)  # any node moves the cluster
    assert (master.dbsize(), near.dbsize()) == (0, 0)
    ha.start()
    assert ([hours_ahead(each) for each in (master, near, away)], away.get("key")) == ([2, 2, 2], None)
    assert ha.leader_of() is ha.nodes[0]
    assert "+tilt" not in ha.log and "+try-failover" not in ha.log


@pytest.mark.parametrize("algorithm", ["sliding_window_log", "token_bucket", "gcra"])
def test_the_limiter_admits_again_when_its_window_has_passed(mini_ratelimit, algorithm):
    def statuses():
        return [http(mini_ratelimit.url, "GET", "/auth")[0] for _ in range(3)]

    mini_ratelimit.rules = RULES.replace("sliding_window_log", algorithm)
    mini_ratelimit.restart()
    assert statuses() == [200, 200, 429]
    mini_ratelimit.advance(hours=11)
    assert statuses() == [429, 429, 429]
    mini_ratelimit.advance(hours=14)
    assert statuses() == [200, 200, 429]


def test_a_limiter_that_counts_in_redis_refuses_and_follows_that_server(mini_redis):
    with RateLimiter({"store": mini_redis.url, "store-timeout-ms": 10_000}, rules=RULES) as limiter:
        assert [http(limiter.url, "GET", "/auth")[0] for _ in range(3)] == [200, 200, 429]
        with pytest.raises(ServerError, match="its store is a Redis"):
            limiter.advance(days=2)
        assert limiter.ahead == timedelta()
        mini_redis.advance(days=2)
        assert http(limiter.url, "GET", "/auth")[0] == 200


@pytest.mark.parametrize(
    ("arguments", "units", "error", "text"),
    [
        ((), {}, TypeError, "needs a timedelta or a number with its unit"),
        ((60,), {}, TypeError, r"as in advance\(seconds=90\)"),
        ((), {"hours": "2"}, TypeError, "needs a number of hours, but got '2'"),
        ((), {"hours": 1, "minutes": -1}, ValueError, "only forward, but advance.. got minutes=-1"),
        ((timedelta(seconds=-1),), {}, ValueError, "only forward"),
        ((), {"seconds": float("nan")}, ValueError, "only forward"),
        ((), {"days": float("inf")}, ValueError, "100 years at most"),
        ((), {"days": 40_000}, ValueError, "100 years at most"),
        ((), {"days": 1}, ServerError, "start it with `with`"),
    ],
)
@pytest.mark.parametrize("kind", [Redis, RedisWithSentinels])
def test_a_jump_that_cannot_be_made_is_refused(kind, arguments, units, error, text):
    with pytest.raises(error, match=text):
        kind().advance(*arguments, **units)


SHARED = """
import time

def test_first(mini_redis_session):
    mini_redis_session.advance(hours=2)

def test_a_server_of_its_own_has_the_true_time(redis_client):
    assert abs(redis_client.time()[0] - time.time()) < 600

def test_later(redis_client_session):
    redis_client_session.set("key", 1, exat=int(time.time()) + 3600)
    assert redis_client_session.get("key")
"""


def test_a_test_that_fails_on_a_session_server_is_told_of_earlier_jumps(tmp_path):
    (tmp_path / "test_it.py").write_text(SHARED)
    said = pytest_in(tmp_path).stdout
    assert "1 failed, 2 passed" in said, said
    assert "advance() has moved it 2:00:00 ahead.  A session server keeps the jumps of earlier tests." in said
