"""Invalidations between several clients, and those that no command causes."""

import pytest

from tests.miniredis.engine_fixtures import NOTHING, Redis


@pytest.fixture
def redis():
    return Redis(maxmemory_policy="allkeys-random")


def tracking(redis, options="", protocol=3):
    """Return a client that tracks keys and has read `k`."""
    client = redis.connect()
    client.speak(protocol)
    assert redis.ask(f"CLIENT TRACKING ON {options}", client=client) == "OK"
    redis.ask("GET k", client=client)
    return client


@pytest.mark.parametrize("mode", ["", "BCAST", "NOLOOP"])
@pytest.mark.parametrize(
    ("line", "keys"),
    [
        ("SET k 2", ["k"]),
        ("MSET k 2", ["k"]),
        ("CONFIG SET maxmemory 1", ["k"]),
        ("FLUSHALL", None),
        ("SWAPDB 0 1", None),
    ],
)
def test_every_way_to_change_a_key_reaches_its_reader(redis, mode, line, keys):
    redis.ask("SET k 1")
    reader = tracking(redis, mode)
    redis.ask(line)
    redis.advance(1)
    assert redis.heard(reader) == ["invalidate", keys]


def test_an_expiry_is_told_even_to_the_noloop_client_that_notices_it(redis):
    redis.ask("SET k 1 PX 5")
    reader = tracking(redis, "NOLOOP")
    redis.advance(6)
    assert redis.ask("EXISTS k", client=reader) == (0, ["invalidate", ["k"]])


def test_a_noloop_client_hears_of_a_key_that_another_client_has_changed_in_the_same_turn(redis):
    reader = tracking(redis, "BCAST NOLOOP")
    redis.client.run([[b"INCR", b"k"]])
    assert redis.ask("MSET k 5 mine 1", client=reader) == ("OK", ["invalidate", ["k"]])


def test_a_woken_reader_tracks_what_it_was_given(redis):
    reader = tracking(redis)
    redis.ask("XREAD BLOCK 0 STREAMS s $", client=reader)
    redis.ask("XADD s 1 a 1")
    redis.said(reader)
    redis.ask("XADD s 2 a 1")
    assert redis.heard(reader) == ["invalidate", ["s"]]


def test_a_woken_command_is_answered_before_the_invalidation_that_it_causes(redis):
    reader = tracking(redis)
    redis.ask("BLMOVE jobs k LEFT LEFT 0", client=reader)
    redis.ask("RPUSH jobs wash")
    assert redis.heard(reader) == ("wash", ["invalidate", ["k"]])


def test_resp2_gets_invalidations_as_messages_on_another_connection(redis):
    listener = redis.connect()
    redis.ask("SUBSCRIBE __redis__:invalidate", client=listener)
    reader = tracking(redis, f"REDIRECT {listener.id}", protocol=2)
    redis.ask("SET k 1")
    assert (redis.heard(listener), redis.heard(reader)) == (["message", "__redis__:invalidate", ["k"]], NOTHING)


def test_a_client_is_told_when_its_invalidations_cannot_be_delivered(redis):
    listener = redis.connect()
    reader = tracking(redis, f"REDIRECT {listener.id}")
    listener.end()
    redis.ask("SET k 1")
    assert redis.heard(reader) == ["tracking-redir-broken", listener.id]
    assert " flags=tR " in redis.ask("CLIENT INFO", client=reader)


def test_a_full_table_invalidates_its_oldest_keys_after_the_reply():
    redis = Redis(tracking_table_max_keys=2)
    reader = tracking(redis)
    assert redis.ask("EXISTS a b c", client=reader) == (0, ["invalidate", ["k"]], ["invalidate", ["a"]])
    redis.ask("CONFIG SET tracking-table-max-keys 1")
    assert (redis.heard(reader), list(redis.engine.tracking.readers)) == (["invalidate", ["b"]], [b"c"])


def test_overlapping_prefixes_are_refused(redis):
    assert redis.ask("CLIENT TRACKING ON BCAST PREFIX abc PREFIX x PREFIX a").startswith(
        "ERR Prefix 'abc' overlaps with another provided prefix 'a'."
    )


def test_nothing_is_kept_of_clients_that_have_gone(redis):
    for client in [tracking(redis), tracking(redis, "BCAST PREFIX a")]:
        client.end()
    table = redis.engine.tracking
    assert (table.readers, table.listeners, table.keys_of, redis.engine.tracked) == ({}, {}, {}, False)


def test_a_broadcast_names_only_the_keys_that_the_user_may_read(redis):
    redis.ask("ACL SETUSER limited on nopass ~public:* %W~log:* (%R~shared:*) +@all")
    client = redis.connect()
    client.speak(3)
    redis.ask("AUTH limited any", client=client)
    redis.ask("CLIENT TRACKING ON BCAST", client=client)
    redis.ask("MSET public:1 a secret:1 a log:1 a shared:1 a")
    redis.advance(1)
    assert redis.heard(client) == ["invalidate", ["public:1", "shared:1"]]
