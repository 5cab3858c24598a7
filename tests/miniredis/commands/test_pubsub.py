"""SUBSCRIBE and its family, PUBLISH, PUBSUB."""

import sys
from unittest.mock import Mock

import pytest

from miniredis.keyspace.slots import key_slot
from tests.miniredis.engine_fixtures import Redis


def test_each_channel_is_confirmed_with_the_count_so_far():
    redis = Redis()
    assert redis("SUBSCRIBE", "a", "b", "a") == (
        b"*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\nb\r\n:2\r\n"
        b"*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:2\r\n"
    )
    assert redis("PSUBSCRIBE", "p*") == b"*3\r\n$10\r\npsubscribe\r\n$2\r\np*\r\n:3\r\n"
    assert redis("SSUBSCRIBE", "s") == b"*3\r\n$10\r\nssubscribe\r\n$1\r\ns\r\n:1\r\n"


def test_unsubscribe_without_subscriptions_names_no_channel():
    redis = Redis()
    assert redis("UNSUBSCRIBE") == b"*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n"
    redis("HELLO", 3)
    assert redis("PUNSUBSCRIBE") == b">3\r\n$12\r\npunsubscribe\r\n_\r\n:0\r\n"


def test_a_message_reaches_channels_and_patterns():
    redis = Redis()
    listener = redis.connect()
    redis("SUBSCRIBE", "news", client=listener)
    redis("PSUBSCRIBE", "n*", client=listener)
    assert redis("PUBLISH", "news", "hi") == b":2\r\n"
    assert redis.said(listener) == (
        b"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n*4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n$2\r\nhi\r\n"
    )


def test_a_pattern_must_match_the_whole_name_of_a_channel():
    redis = Redis()
    redis("PSUBSCRIBE", "n?w", client=redis.connect())
    assert [redis.ask(f"PUBLISH {channel} hi") for channel in ("new", "news", "anew")] == [1, 0, 0]


def test_subscribers_get_a_message_in_the_order_in_which_they_subscribed():
    pubsub = Redis().engine.pubsub
    clients = Mock()  # it records the calls of all its members in one list
    pubsub.patterns.add(b"n*", clients.ann)
    pubsub.patterns.add(b"*s", clients.bob)
    pubsub.channels.add(b"news", clients.cy)
    pubsub.channels.add(b"news", clients.dan)
    pubsub.publish(b"news", b"hi")
    sends = [name for name, _, _ in clients.method_calls if name.endswith("push_encoded")]
    assert sends == [f"{name}.push_encoded" for name in ("cy", "dan", "ann", "bob")]


def test_a_shard_channel_gets_only_the_messages_of_spublish():
    redis = Redis()
    listener = redis.connect()
    redis("SSUBSCRIBE", "c", client=listener)
    assert (redis("PUBLISH", "c", "x"), redis("SPUBLISH", "c", "y")) == (b":0\r\n", b":1\r\n")
    assert redis.said(listener) == b"*3\r\n$8\r\nsmessage\r\n$1\r\nc\r\n$1\r\ny\r\n"


def test_a_message_of_spublish_reaches_no_pattern_and_no_ordinary_channel():
    redis = Redis()
    redis("PSUBSCRIBE", "*", client=redis.connect())
    redis("SUBSCRIBE", "c", client=redis.connect())
    assert redis("SPUBLISH", "c", "x") == b":0\r\n"


def test_a_resp2_subscriber_cannot_run_ordinary_commands():
    redis = Redis()
    redis("SUBSCRIBE", "c")
    assert redis("GET", "k") == (
        b"-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this "
        b"context\r\n"
    )
    redis("UNSUBSCRIBE", "c")
    assert redis("GET", "k") == b"$-1\r\n"


def test_a_resp3_subscriber_goes_on_and_gets_its_own_message_behind_the_reply():
    redis = Redis()
    redis("HELLO", 3)
    redis("SUBSCRIBE", "c")
    assert redis("GET", "k") == b"_\r\n"
    assert redis("PUBLISH", "c", "x") == b":1\r\n>3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nx\r\n"


def test_pubsub_tells_who_listens():
    redis = Redis()
    listener = redis.connect()
    for line in ("SUBSCRIBE a ab", "PSUBSCRIBE x* y*", "SSUBSCRIBE s"):
        redis(*line.split(), client=listener)
    assert redis("PUBSUB", "CHANNELS") == b"*2\r\n$1\r\na\r\n$2\r\nab\r\n"
    assert redis("PUBSUB", "CHANNELS", "?") == b"*1\r\n$1\r\na\r\n"
    assert redis("PUBSUB", "NUMSUB", "a", "z") == b"*4\r\n$1\r\na\r\n:1\r\n$1\r\nz\r\n:0\r\n"
    assert redis("PUBSUB", "NUMPAT") == b":2\r\n"
    assert redis("PUBSUB", "SHARDCHANNELS") == b"*1\r\n$1\r\ns\r\n"
    assert redis("PUBSUB", "SHARDNUMSUB", "s") == b"*2\r\n$1\r\ns\r\n:1\r\n"
    assert redis("PUBSUB", "Channels", "a", "b") == (
        b"-ERR unknown subcommand or wrong number of arguments for 'Channels'. Try PUBSUB HELP.\r\n"
    )


@pytest.mark.parametrize("command", ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"])
def test_a_client_that_is_gone_listens_no_more(command):
    redis = Redis()
    gone = redis.connect()
    redis(command, "c", client=gone)
    gone.end()
    pubsub = redis.engine.pubsub
    assert (pubsub.channels, pubsub.patterns, pubsub.shard_channels) == ({}, {}, {})


def test_only_patterns_with_a_subscriber_stay_compiled():
    redis = Redis()
    redis("SUBSCRIBE", "channel")
    redis("PSUBSCRIBE", "kept*", "left*")
    redis("PUNSUBSCRIBE", "left*")
    assert list(redis.engine.pubsub.patterns.expressions) == [b"kept*"]


def test_a_shard_channel_is_found_by_its_slot_until_its_last_subscriber_leaves():
    redis = Redis()
    listeners = [redis.connect(), redis.connect()]
    for listener in listeners:
        redis("SSUBSCRIBE", "c", client=listener)
    for listener, found in zip(listeners, ([b"c"], []), strict=True):
        redis("SUNSUBSCRIBE", "c", client=listener)
        assert redis.engine.pubsub.shard_channels.by_slot.within(1 << key_slot(b"c")) == found


def test_subscriptions_that_end_give_their_memory_back():
    pubsub = Redis().engine.pubsub
    pubsub.channels.add(b"c", "a subscriber that stays")
    for change in ("add", "remove"):
        for subscriber in range(200):
            getattr(pubsub.channels, change)(b"c", subscriber)
            getattr(pubsub.patterns, change)(b"%d" % subscriber, subscriber)
    assert max(map(sys.getsizeof, [pubsub.channels[b"c"], pubsub.patterns, pubsub.patterns.expressions])) < 2000


def test_each_subscriber_gets_a_message_in_its_own_protocol():
    redis = Redis()
    listeners = [redis.connect(), redis.connect()]
    redis("HELLO", 3, client=listeners[1])
    for listener in listeners:
        redis("SUBSCRIBE", "c", client=listener)
    redis("PUBLISH", "c", "m")
    assert [redis.said(listener)[:2] for listener in listeners] == [b"*3", b">3"]


def test_a_message_is_encoded_once_for_subscribers_with_the_same_protocol():
    pubsub = Redis().engine.pubsub
    listeners = [Mock(protocol=2), Mock(protocol=2), Mock(protocol=3)]
    for listener in listeners:
        pubsub.channels.add(b"c", listener)
    pubsub.publish(b"c", b"m")
    assert [listener.encode.call_count for listener in listeners] == [1, 0, 1]
