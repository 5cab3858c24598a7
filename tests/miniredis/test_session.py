"""One client: the order of its replies, the checks before a command, and what ends it."""

from itertools import count
from random import Random

import pytest

from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.keyspace.rig import LINES


def test_a_pipeline_is_answered_in_order():
    redis = Redis()
    redis.client.run([[b"SET", b"k", b"1"], [b"INCR", b"k"], [b"GET", b"k"], [b"NOSUCH"], [b"GET"]])
    assert redis.said(redis.client) == (
        b"+OK\r\n:2\r\n$1\r\n2\r\n"
        b"-ERR unknown command 'NOSUCH', with args beginning with: \r\n"
        b"-ERR wrong number of arguments for 'get' command\r\n"
    )


def test_the_fast_path_replies_and_logs_as_the_plain_path_does():
    random, fast, general = Random(1), Redis(), Redis()
    general.engine.guards.add("test")  # any guard sends every request down the plain path
    lines = [line for line in LINES if "maxmemory" not in line] + ["GET", "NOSUCH", "INCRBYFLOAT {} 0.1", "EXISTS {}"]
    for _ in range(1500):
        words = random.choice(lines).format(random.randrange(20), random.randrange(20)).split()
        assert fast(*words) == general(*words), words
        fast.advance(2)
        general.advance(2)
    assert fast.client.fast_commands and not fast.engine.guards
    assert fast.written == general.written != []


def test_an_unknown_command_is_shown_with_its_first_128_bytes():
    redis = Redis()
    reply = redis("no\0such", "a" * 200, "b")
    assert reply == b"-ERR unknown command 'no', with args beginning with: '%b' \r\n" % (b"a" * 128)


def test_nothing_is_run_after_quit():
    redis = Redis()
    redis.client.run([[b"QUIT"], [b"SET", b"k", b"1"]])
    assert redis.said(redis.client) == b"+OK\r\n"
    assert redis.client.closing == "QUIT"
    assert redis("EXISTS", "k", client=redis.connect()) == b":0\r\n"


def test_an_unauthenticated_client_is_asked_for_the_password():
    redis = Redis(requirepass="secret")
    assert redis("GET", "k") == b"-NOAUTH Authentication required.\r\n"


def test_a_fault_of_ours_is_an_error_reply_and_the_server_lives_on(monkeypatch):
    redis = Redis()

    def broken(*_):
        raise KeyError("planted")

    monkeypatch.setattr(redis.engine.databases[0].__class__, "string", broken)
    assert redis("GET", "k") == b"-ERR internal error in 'get' command\r\n"
    assert redis.engine.stats.unexpected_errors == 1
    assert redis("PING") == b"+PONG\r\n"


def test_calls_and_errors_are_counted():
    redis = Redis()
    redis("SET", "k", "x")
    redis("INCR", "k")
    redis("GET")
    counters = redis.engine.stats.commands
    assert (counters["set"].calls, counters["set"].failed) == (1, 0)
    assert (counters["incr"].calls, counters["incr"].failed) == (1, 1)
    assert (counters["get"].calls, counters["get"].rejected) == (0, 1)
    assert redis.engine.stats.errors == {"ERR": 2}


def test_only_changes_are_written_down_and_lasting_times_as_moments():
    redis = Redis()
    redis("GET", "k")
    redis("SET", "k", "v", "EX", 10)
    redis("DEL", "nothing")
    assert redis.written == [[(0, (b"SET", b"k", b"v", b"PXAT", b"1700000010000"))]]


def test_a_reply_past_the_output_limit_is_not_sent_and_nothing_is_run_after_it():
    redis = Redis(client_output_buffer_limit={"normal": (100_000, 0, 0), "slave": (0, 0, 0), "pubsub": (0, 0, 0)})
    redis("SET", "k", "x" * 99_000)
    assert len(redis("GET", "k")) > 99_000
    redis.client.run([[b"GET", b"k"], [b"GET", b"k"], [b"SET", b"k", b"1"]])
    assert (redis.said(redis.client), redis.client.closing) == (b"", "output buffer limit")
    assert redis("STRLEN", "k", client=redis.connect()) == b":99000\r\n"


def test_a_subscriber_is_closed_when_messages_pile_up_within_one_turn():
    redis = Redis(client_output_buffer_limit={"normal": (0, 0, 0), "slave": (0, 0, 0), "pubsub": (100_000, 0, 0)})
    listener = redis.connect()
    redis("SUBSCRIBE", "news", client=listener)
    redis.said(listener)
    redis.client.run([[b"PUBLISH", b"news", b"x" * 30_000]] * 5)
    assert (redis.said(listener), listener.closing) == (b"", "output buffer limit")


def test_blocked_subscribed_and_monitoring_clients_have_no_idle_timeout():
    redis = Redis()
    assert not redis.client.waits_by_right
    for request in (["BLPOP", "k", 0], ["SUBSCRIBE", "news"], ["MONITOR"]):
        session = redis.connect()
        redis(*request, client=session)
        assert session.waits_by_right


def test_assigning_a_user_switches_to_its_permissions():
    redis = Redis()
    redis.ask("ACL SETUSER reader on ~* +get")
    redis.client.user = "reader"
    assert redis.ask("GET k") is None
    assert redis.ask("SET k v").startswith("NOPERM User reader")
    with pytest.raises(KeyError):
        redis.client.user = "nobody"
    assert redis.client.user == "reader"
    redis.client.user = "default"
    assert redis.ask("SET k v") == "OK"


@pytest.mark.parametrize("fast_paths", [True, False])
def test_the_first_five_commands_of_each_pipeline_run_together_on_a_busy_machine(fast_paths):
    redis = Redis(fast_paths=fast_paths)
    redis.clock.monotonic_us = count(redis.clock.us, 20_000).__next__
    session = redis.client
    session.connection = object()  # without one, a session never gives way
    for _ in range(2):
        session.run([[b"PING"]] * 7)
        turns = [redis.said(session)]
        while session.queue:
            session.go_on()
            turns.append(redis.said(session))
        assert [replies.count(b"PONG") for replies in turns] == [5, 1, 1]
