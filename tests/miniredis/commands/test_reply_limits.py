"""A reply may be as large as the data, but may not repeat a value without limit."""

from unittest.mock import Mock

import pytest

from miniredis.commands import reply_limits, sorting
from tests.miniredis.engine_fixtures import Redis

VALUE = "x" * 100


@pytest.fixture
def redis(monkeypatch):
    monkeypatch.setattr(reply_limits, "PICKED_BYTES_MAX", 1000)
    redis = Redis(redis_version="8.8")
    for number in range(20):
        redis("SET", number, VALUE)
        redis("HSET", "h", number, VALUE)
        redis("RPUSH", "ones", 1)
    return redis


@pytest.mark.parametrize("command", ["MGET", "HMGET h", "HGETEX h FIELDS 20"])
def test_only_repeated_values_count(redis, command):
    assert redis(*command.split(), *range(20)).count(VALUE.encode()) == 20
    assert redis(*command.split(), *[1] * 20).startswith(b"-ERR the reply would repeat")


@pytest.mark.parametrize("options", ["BY * ALPHA", "BY * ALPHA DESC", "BY h->* ALPHA", "BY * ALPHA GET #"])
def test_the_values_that_sort_only_compares_do_not_count(redis, options):
    assert redis.ask(f"SORT ones {options} LIMIT 0 1") == ["1"]


def test_sort_parses_a_repeated_weight_once_but_counts_each_hit(redis, monkeypatch):
    monkeypatch.setattr(sorting, "score", Mock(return_value=0.0))
    assert redis.ask("SORT ones BY *") == ["1"] * 20
    assert (sorting.score.call_count, redis.engine.keyspace_hits) == (1, 21)


def test_sort_has_a_limit_unless_it_comes_from_the_log(redis, monkeypatch):
    request = ["SORT", "ones", "GET", "*", "STORE", "sorted"]
    assert redis(*request).startswith(b"-ERR SORT would look up")
    assert redis.ask("EXISTS sorted") == 0
    monkeypatch.setattr(type(redis.engine), "replaying", True)
    assert redis(*request) == b":20\r\n"
