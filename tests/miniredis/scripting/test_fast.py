"""With and without the fast path, `redis.call` gives the same replies, logs the same changes and counts the same calls."""

from importlib import import_module
from itertools import islice
from random import Random
from unittest.mock import Mock

import pytest

from tests.miniredis.engine_fixtures import Redis
from tests.oracles.comparer import requests_of

# Each argument that spells a number is passed as one.
RELAY = """
redis.setresp(KEYS[1])
for index, word in ipairs(ARGV) do ARGV[index] = tostring(tonumber(word)) == word and tonumber(word) or word end
return {redis.pcall(unpack(ARGV))}
"""
WRITE = "return {redis.pcall('GET', 'k'), redis.pcall('SET', 'k', 1), redis.pcall('INCR', 'other')}"


def outcome(requests, fast_paths):
    """Return all that can be seen after `requests`, and how many calls of scripts were checked."""
    redis = Redis(fast_paths=fast_paths)
    engine, replies = redis.engine, []
    engine.scripts._check = Mock(wraps=engine.scripts._check)
    for words in requests:
        replies.append((words(engine) if callable(words) else redis(*words), engine.scripts.wrote))
        redis.advance(2)
    log = [[(database, list(words)) for database, words in unit] for unit in redis.written]
    counts = {name: (each.calls, each.failed, each.rejected) for name, each in engine.stats.commands.items()}
    return (replies, log, counts, engine.stats.errors, len(engine.slowlog.entries)), engine.scripts._check.call_count


@pytest.mark.heavy
@pytest.mark.parametrize("subject", ["strings", "lists", "hashes", "sets", "sorted_sets", "streams", "keys", "expiry"])
def test_random_calls_have_the_same_outcome(subject):
    random = Random(subject)
    calls = islice(requests_of(import_module(f"tests.oracles.generators.{subject}"), random), 200)
    requests = [(random.choice(["EVAL"] * 5 + ["EVAL_RO"]), RELAY, 1, random.choice("23"), *words) for words in calls]
    (fast, checked_if_fast), (plain, checked_if_plain) = outcome(requests, True), outcome(requests, False)
    assert fast == plain
    assert checked_if_fast < checked_if_plain


STATES = {
    "a forbidden key": [("ACL", "SETUSER", "default", "resetkeys", "~k")],
    "a forbidden command": [("ACL", "SETUSER", "default", "-incr")],
    "full memory": [("CONFIG", "SET", "maxmemory", 1)],
    "a failed disk": [lambda engine: setattr(engine, "write_error", "MISCONF the disk is full")],
    "too few replicas": [("CONFIG", "SET", "min-replicas-to-write", 1)],
    "a replica": [("REPLICAOF", "127.0.0.1", 1)],
    "tracking": [("HELLO", 3), ("CLIENT", "TRACKING", "on"), ("GET", "k")],
    "a slow log of everything": [("CONFIG", "SET", "slowlog-log-slower-than", 0)],
}


@pytest.mark.parametrize("state", STATES)
def test_a_state_of_the_server_has_the_same_effect(state):
    requests = [("EVAL", WRITE, 0), *STATES[state], ("EVAL", WRITE, 0), ("SET", "k", 2)]
    assert outcome(requests, True)[0] == outcome(requests, False)[0]


@pytest.mark.parametrize(
    "program",
    [
        f"redis.set_repl(redis.REPL_NONE) {WRITE}",
        f"redis.call('SELECT', 1) {WRITE}",
        f"#!lua flags=no-writes\n{WRITE}",
        "return {redis.pcall(), redis.pcall({}), redis.pcall(1), redis.pcall(nil), redis.pcall('GET')}",
        "redis.call('SET', 'k', 1) return {redis.pcall('SET', 'k', true), redis.pcall('SET', 'k', cjson.null)}",
        "return {redis.pcall('SET', 'k', nil), redis.pcall('SET', 'k', type), redis.pcall('SET', 'k', {})}",
        "return {redis.pcall('BLPOP', 'k', 0), redis.pcall('SAVE'), redis.pcall('OBJECT', 'ENCODING', 'k')}",
    ],
)
def test_an_unusual_script_has_the_same_outcome(program):
    requests = [("EVAL", program, 0), ("EVAL", WRITE, 0)]
    fast, plain = outcome(requests, True)[0], outcome(requests, False)[0]
    assert fast == plain
    assert b"userdata" not in fast[0][0][0]


@pytest.mark.parametrize("count", [30, 31, 3998, 3999, 4000])
def test_many_arguments_arrive_in_order(count):
    redis = Redis()
    redis("EVAL", "local t = {} for i = 1, ARGV[1] do t[i] = i end redis.call('RPUSH', 'k', unpack(t))", 0, count)
    assert redis.ask("LRANGE k 0 -1") == [str(number) for number in range(1, count + 1)]
