"""What a client has seen of a consumer group is there again when the log is replayed."""

from itertools import islice
from random import Random

import pytest

from miniredis.keyspace.sizes import size_of
from tests.miniredis.commands.rig import groups_of, replayed
from tests.miniredis.engine_fixtures import NOTHING, Redis
from tests.oracles.generators import streams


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
