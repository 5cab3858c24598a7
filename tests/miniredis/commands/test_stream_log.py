"""What a client has seen of a consumer group is there again when the log is replayed."""

from itertools import islice
from random import Random

import pytest

from miniredis.command import find
from miniredis.keyspace.sizes import size_of
from tests.miniredis.engine_fixtures import NOTHING, Redis
from tests.oracles.generators import streams


def replayed(redis, into=None):
    """Return a server, by default a new one, that has loaded the log of `redis`."""
    again = into or Redis()
    again.advance((redis.clock.us - again.clock.us) // 1000)
    again.engine.loading = True
    for unit in redis.written:
        for _, request in unit:
            again.engine.call(again.client, find(request, again.engine.commands), request)
    again.engine.loading = False
    return again


def groups_of(redis, key):
    """Return the groups at `key`, without the times at which their consumers were seen."""
    stream = redis.client.database.values[key]
    return {
        group.name: (
            group.last_id,
            group.entries_read,
            sorted(group.consumers),
            {entry_id: (one.consumer.name, one.at_ms, one.count) for entry_id, one in group.pending.items()},
        )
        for group in getattr(stream, "groups", {}).values()
    }


def test_every_delivery_of_an_entry_is_counted():
    redis = Redis()
    for line in ["XADD s 1 a 1", "XGROUP CREATE s g 0", *(f"XREADGROUP GROUP g c STREAMS s {at}" for at in ">00")]:
        redis.ask(line)
    assert replayed(redis).ask("XPENDING s g - + 9") == [["1-0", "c", 0, 3]]


@pytest.mark.parametrize(
    "line",
    [
        "XREADGROUP GROUP g c STREAMS s >",
        "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP g c STREAMS s 0",
        "XCLAIM s g c 0 1",
        "XAUTOCLAIM s g c 0 0",
    ],
)
def test_a_consumer_that_got_nothing_is_kept(line):
    redis = Redis()
    redis.ask("XGROUP CREATE s g 0 MKSTREAM")
    assert (redis.ask(line) == NOTHING) == ("BLOCK" in line)
    assert [consumer[1] for consumer in replayed(redis).ask("XINFO CONSUMERS s g")] == ["c"]


@pytest.mark.heavy
@pytest.mark.parametrize("seed", [1, 2, 7])
def test_random_requests_leave_the_same_groups_in_the_log_and_are_measured_exactly(seed):
    redis = Redis(maxmemory=2**30)
    for number, words in enumerate(islice(streams.requests(Random(seed)), 2000)):
        if b"BLOCK" not in words:
            redis(*words)
        database = redis.client.database
        assert database.sizes == {key: size_of(key, value) for key, value in database.values.items()}
        if number % 250 == 249:
            again = replayed(redis)
            assert [groups_of(again, key) for key in database.values] == [
                groups_of(redis, key) for key in database.values
            ]
