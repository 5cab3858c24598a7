"""A worker on a Redis list, with one fault at a time at each of its steps, and with a fault by hand."""

import sys
from pathlib import Path

import pytest

WRONG = pytest.mark.xfail(raises=AssertionError, reason="this variant has a bug; --runxfail shows it")


@pytest.mark.parametrize("variant", [pytest.param("wrong", marks=WRONG), "fixed"])
def test_each_payment_counts_once(variant, mini_redis, redis_client, mini_chaos):
    env = {"VARIANT": variant, "REDIS_URL": mini_chaos.via(mini_redis)}
    mini_chaos.start("worker", [sys.executable, Path(__file__).with_name("payments.py")], env=env)
    mini_chaos.explore(
        send=lambda number: redis_client.rpush("payments", number),
        done=lambda: redis_client.lrange("paid", 0, -1),
        strict=True,
    )


def test_the_worker_survives_a_crash_of_redis(mini_redis, redis_client, mini_chaos):
    env = {"VARIANT": "fixed", "REDIS_URL": mini_chaos.via(mini_redis)}
    mini_chaos.start("worker", [sys.executable, Path(__file__).with_name("payments.py")], env=env)
    redis_client.rpush("payments", 1)
    mini_chaos.eventually(lambda: redis_client.exists("seen:1"))
    mini_chaos.kill("redis")
    mini_chaos.start("redis")
    redis_client.rpush("payments", 2)
    mini_chaos.eventually(lambda: redis_client.exists("seen:2"))
