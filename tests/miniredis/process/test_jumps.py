"""What Redis does when a test has moved its clock."""

from types import SimpleNamespace

from miniredis.process.jumps import Follower
from tests.miniredis.engine_fixtures import Redis


def test_an_expiry_cycle_right_after_a_jump_keeps_the_order_of_the_deadlines():
    redis = Redis(redis_version="7.4")
    jumps = SimpleNamespace(ahead_ms=lambda: 0)
    Follower(redis.engine, redis.turn, jumps)
    for command in ("HSET h a 1 b 2", "HEXPIRE h 60 FIELDS 1 a", "EXPIRE h 120"):
        redis.ask(command)
    redis.written.clear()

    jumps.ahead_ms = lambda: 3_600_000
    redis.advance(3_600_000)
    redis.engine.expiry.run(100)
    redis.turn()
    assert [request[0] for unit in redis.written for _, request in unit] == [b"HDEL", b"DEL"]
