"""The stream, string and bit commands of Redis 8 are logged as older commands, and these rebuild the same data."""

from itertools import islice
from random import Random

import pytest

from miniredis.keyspace.sizes import size_of
from tests.miniredis.commands.rig import data_of, replayed
from tests.miniredis.engine_fixtures import Redis
from tests.oracles.generators import streams_8, strings_8

WORDS_OF_8 = {b"KEEPREF", b"DELREF", b"ACKED", b"CLAIM"}


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("requests", "names"),
    [
        (strings_8.requests, "SET DEL SADD"),
        (lambda random: streams_8.requests(random, on_copies=False), "SET XADD XACK XCLAIM XDEL XGROUP XTRIM"),
    ],
    ids=["strings", "streams"],
)
def test_random_requests_are_logged_as_older_ones_and_are_measured_exactly(requests, names):
    redis = Redis(maxmemory=2**30, stream_node_max_entries=4)
    database = redis.client.database
    again = Redis()
    logged = []
    for words in islice(requests(Random(1)), 3000):
        redis(*words)
        redis.advance(1)
        assert database.sizes == {key: size_of(key, value) for key, value in database.values.items()}
        if redis.written:
            assert data_of(replayed(redis, into=again)) == data_of(redis), words
            logged += [request for unit in redis.written for _, request in unit]
            redis.written.clear()
    assert {request[0].decode() for request in logged} == set(names.split())
    assert WORDS_OF_8.isdisjoint(word.upper() for request in logged for word in request)


def test_the_log_gets_the_capped_counter_of_a_group():
    redis = Redis()
    redis.ask("XGROUP CREATE s g 0 ENTRIESREAD 9 MKSTREAM")
    redis.ask("XADD s 1 a 1")
    redis.ask("XGROUP SETID s g $ ENTRIESREAD 9")
    assert [b" ".join(request) for [(_, request)] in redis.written] == [
        b"XGROUP CREATE s g 0 MKSTREAM ENTRIESREAD 0",
        b"XADD s 1 a 1",
        b"XGROUP SETID s g $ ENTRIESREAD 1",
    ]
