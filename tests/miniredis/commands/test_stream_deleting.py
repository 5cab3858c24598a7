"""Where the policies of Redis 8.2 differ from it on purpose.  tests/oracles/generators/streams_8.py compares the rest."""

from miniredis.commands.stream_deleting import LOGGED_IDS_MAX
from tests.miniredis.commands.rig import data_of, replayed
from tests.miniredis.engine_fixtures import Redis


def with_pending(count):
    """Return a server with a stream of `count` entries, which are all pending."""
    redis = Redis()
    for number in range(1, count + 1):
        redis.ask(f"XADD s {number} a 1")
    redis.ask("XGROUP CREATE s g 0")
    redis.ask("XREADGROUP GROUP g ann STREAMS s >")
    return redis


def test_forgetting_the_id_of_a_deleted_entry_is_logged():
    redis = with_pending(1)
    redis.ask("XDEL s 1")
    assert redis.ask("XDELEX s DELREF IDS 1 1") == [-1]
    assert replayed(redis).ask("XPENDING s g - + 9") == []


def test_only_a_trim_that_leaves_a_gap_moves_the_greatest_deleted_id():
    redis = with_pending(4)
    stream = redis.client.database.values[b"s"]
    redis.ask("XACK s g 1")
    assert (redis.ask("XTRIM s MAXLEN 0 ACKED"), stream.max_deleted_id) == (1, 0)
    redis.ask("XACK s g 4")
    assert (redis.ask("XTRIM s MINID ~ 9 ACKED"), stream.max_deleted_id) == (1, stream.last_id)
    assert data_of(replayed(redis)) == data_of(redis)


def test_a_trim_with_acked_goes_on_behind_a_block_of_needed_entries():
    """Redis 8.12 leaves 100 entries too.  8.8 stops after the first block, and leaves 140."""
    redis = with_pending(150)
    redis("XACK", "s", "g", *range(91, 151))
    assert (redis.ask("XTRIM s MAXLEN 100 ACKED"), redis.ask("XLEN s")) == (50, 100)
    assert data_of(replayed(redis)) == data_of(redis)


def test_a_large_trim_is_logged_in_requests_of_bounded_size():
    redis = with_pending(LOGGED_IDS_MAX + 1)
    assert redis.ask("XTRIM s MAXLEN 0 DELREF") == LOGGED_IDS_MAX + 1
    assert [(request[0], len(request)) for _, request in redis.written[-1]] == [
        (b"XACK", 3 + LOGGED_IDS_MAX),
        (b"XACK", 3 + 1),
        (b"XTRIM", 4),
    ]
