"""INCREX as time passes.  tests/oracles/generators/strings_8.py compares its other replies."""

from tests.miniredis.engine_fixtures import Redis


def test_a_refused_call_does_not_prolong_the_window():
    redis = Redis()
    replies = []
    for _ in range(5):
        replies.append(redis.ask("INCREX calls UBOUND 2 EX 60 ENX"))
        redis.advance(19_000)
    assert replies == [[1, 1], [2, 1], [2, 0], [2, 0], [1, 1]]
