"""XREADGROUP with CLAIM, where time matters.  tests/oracles/generators/streams_8.py compares the other replies."""

import pytest

from miniredis.commands.stream_reading import RETRY_MIN_MS
from tests.miniredis.commands.rig import groups_of, replayed
from tests.miniredis.engine_fixtures import NOTHING, Redis


@pytest.fixture
def redis():
    """A stream whose entry 1-0 has just been delivered to ann."""
    redis = Redis()
    for line in "XADD s 1 a 1", "XGROUP CREATE s g 0", "XREADGROUP GROUP g ann STREAMS s >":
        redis.ask(line)
    return redis


def waiting(redis, consumer, options="CLAIM 1000 BLOCK 0"):
    client = redis.connect()
    assert redis.ask(f"XREADGROUP GROUP g {consumer} {options} STREAMS s >", client=client) == NOTHING
    return client


def claimed(idle_ms, deliveries, entry_id="1-0"):
    return [["s", [[entry_id, ["a", "1"], idle_ms, deliveries]]]]


def running_timers(redis):
    return [handle for *_, handle in redis.timers.timers if not handle.cancelled]


def test_waiting_readers_get_an_idle_entry_in_the_order_of_their_arrival(redis):
    redis.advance(400)
    bob, cy = waiting(redis, "bob"), waiting(redis, "cy")
    redis.advance(599)
    assert redis.heard(bob) == NOTHING
    redis.advance(1)
    assert (redis.heard(bob), redis.heard(cy)) == (claimed(1000, 1), NOTHING)
    redis.advance(1000)
    assert redis.heard(cy) == claimed(1000, 2)
    assert groups_of(replayed(redis), b"s") == groups_of(redis, b"s")
    assert running_timers(redis) == []


def test_a_reader_also_claims_what_was_delivered_after_it_began_to_wait(redis):
    redis.ask("XACK s g 1")
    ann, bob = waiting(redis, "ann", "BLOCK 0"), waiting(redis, "bob")
    redis.advance(2500)
    redis.ask("XADD s 2 a 1")
    assert redis.heard(ann) == [["s", [["2-0", ["a", "1"]]]]]
    redis.advance(1000)
    assert redis.heard(bob) == claimed(1000, 1, "2-0")


def test_looking_for_idle_entries_neither_prolongs_the_timeout_nor_spins(redis):
    redis.ask("XACK s g 1")
    bob = waiting(redis, "bob", "CLAIM 0 BLOCK 1050")
    hits = redis.engine.keyspace_hits
    redis.advance(1049)
    assert redis.heard(bob) == NOTHING
    assert redis.engine.keyspace_hits - hits == 2 * (1049 // RETRY_MIN_MS)  # each try looks the key up twice
    redis.advance(1)
    assert (redis.heard(bob), running_timers(redis)) == (None, [])


def test_a_pause_holds_back_a_claim(redis):
    bob = waiting(redis, "bob")
    redis.ask("CLIENT PAUSE 3000 WRITE")
    redis.advance(2000)
    assert redis.heard(bob) == NOTHING
    redis.ask("CLIENT UNPAUSE")
    assert redis.heard(bob) == claimed(2000, 1)


def test_a_consumer_that_reads_its_entry_again_keeps_it_longer(redis):
    bob = waiting(redis, "bob")
    redis.advance(700)
    assert redis.ask("XREADGROUP GROUP g ann CLAIM 0 STREAMS s 0") == [["s", [["1-0", ["a", "1"]]]]]
    redis.advance(999)
    assert redis.heard(bob) == NOTHING
    redis.advance(1)
    assert redis.heard(bob) == claimed(1000, 2)


def test_a_deleted_entry_stays_pending_and_is_skipped_only_once(redis):
    claim = "XREADGROUP GROUP g bob CLAIM 0 STREAMS s >"
    redis.ask("XTRIM s MAXLEN 0")
    assert redis.ask(claim) is None
    assert redis.ask("XPENDING s g - + 9") == [["1-0", "ann", 0, 1]]
    assert list(redis.client.database.values[b"s"].groups[b"g"].time_index) == []

    redis.ask("XSETID s 0")
    redis.ask("XADD s 1 a 1")
    assert redis.ask(claim) == claimed(0, 1)


def test_a_consumer_may_be_named_like_an_option():
    assert Redis().ask("COMMAND GETKEYS XREADGROUP GROUP claim streams CLAIM 5 STREAMS s t > >") == ["s", "t"]
