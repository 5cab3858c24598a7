"""A worker in Ruby, on a list of one Redis."""

from pathlib import Path


def test_each_payment_counts_once(variant, mini_redis, redis_client, mini_chaos):
    env = {"VARIANT": variant, "REDIS_URL": mini_chaos.via(mini_redis)}
    mini_chaos.start("worker", ["ruby", Path(__file__).with_name("redis_worker.rb")], env=env)
    with mini_chaos.faults():
        redis_client.rpush("payments", *range(60))
    mini_chaos.eventually(lambda: len(set(redis_client.hvals("ledger"))) == 60, timeout_s=10)
    assert redis_client.hlen("ledger") == 60
