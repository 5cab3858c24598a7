"""Glob patterns match correctly, and none of them takes too long."""

import pytest

from miniredis.keyspace.glob import compiled, matches
from tests.miniredis.engine_fixtures import Redis


@pytest.mark.parametrize(
    ("pattern", "text", "expected"),
    [
        (b"*", b"", True), (b"h?llo", b"hello", True), (b"h?llo", b"hllo", False), (b"h*llo", b"heeeello", True),
        (b"h[ae]llo", b"hello", True), (b"h[^e]llo", b"hello", False), (b"h[a-c]llo", b"hbllo", True),
        (b"h[c-a]llo", b"hbllo", True), (b"\\*", b"*", True), (b"\\*", b"x", False), (b"[abc", b"c", True),
        (b"[\\]]", b"]", True), (b"*abc", b"abcabc", True), (b"a*b*c", b"axxbyyc", True), (b"a*b*c", b"axxbyy", False),
        (b"**", b"x", True), (b"\n?", b"\n\n", True), (b"[]", b"x", False), (b"[^]", b"x", True), (b"", b"", True),
    ],
)  # fmt: skip
def test_a_pattern_matches_as_in_redis(pattern, text, expected):
    assert matches(pattern, text) is expected


def test_a_pattern_made_to_backtrack_is_answered_at_once():
    assert not matches(b"a*" * 40 + b"b", b"a" * 20_000)


def test_case_can_be_ignored():
    assert matches(b"MAX*", b"maxmemory", ignore_case=True)


@pytest.mark.parametrize(
    ("setup", "line"), [("PSUBSCRIBE", "PUBLISH other x"), ("ACL SETUSER default resetkeys", "GET other")]
)
def test_more_patterns_than_the_cache_holds_are_compiled_only_once(setup, line):
    redis = Redis()
    prefix = "~" * setup.startswith("ACL")
    redis.ask(setup, *(f"{prefix}user:{number}:*" for number in range(600)), client=redis.connect())
    first = redis.ask(line)
    misses = compiled.cache_info().misses
    assert (redis.ask(line), compiled.cache_info().misses) == (first, misses)


def test_a_pattern_is_forgotten_with_its_last_subscriber():
    redis = Redis()
    one, other = redis.connect(), redis.connect()
    for client in (one, other):
        redis.ask("PSUBSCRIBE a*", client=client)
    redis.ask("PUNSUBSCRIBE", client=one)
    assert (redis.ask("PUBLISH ab x"), list(redis.engine.pubsub.patterns.expressions)) == (1, [b"a*"])
    redis.ask("RESET", client=other)
    assert not redis.engine.pubsub.patterns.expressions
