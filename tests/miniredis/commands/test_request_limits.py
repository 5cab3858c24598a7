"""The limits of LCS and of repeated picks, and what they must not refuse."""

import pytest

from tests.miniredis.engine_fixtures import Redis

OUTPUT_LIMIT = {"normal": (1000, 0, 0), "slave": (0, 0, 0), "pubsub": (0, 0, 0)}
LONG = "x" * 1_000_000


def test_a_small_lcs_is_answered_under_a_low_bulk_limit():
    redis = Redis(proto_max_bulk_len=2**20)
    redis("SET", "k", "x" * 1000)
    assert redis("LCS", "k", "k", "LEN") == b":1000\r\n"


def test_lcs_refuses_millions_of_rows():
    redis = Redis()
    redis("MSET", "long", LONG * 3, "short", "x")
    assert redis("LCS", "long", "short") == b"-ERR String too long for LCS\r\n"


@pytest.mark.parametrize(
    ("add", "pick"),
    [
        (("SADD", "k", LONG), "SRANDMEMBER k {}"),
        (("ZADD", "k", "1", LONG), "ZRANDMEMBER k {}"),
        (("HSET", "k", LONG, "v"), "HRANDFIELD k {}"),
        (("HSET", "k", "f", LONG), "HRANDFIELD k {} WITHVALUES"),
    ],
)
def test_too_many_or_too_long_picks_are_refused(add, pick):
    redis = Redis()
    redis(*add)
    assert redis(*pick.format(-600).split()).endswith(b"the reply would exceed 536870912 bytes\r\n")
    assert redis(*pick.format(-4_000_001).split()).endswith(b"must be at least -4000000\r\n")


def test_picks_that_are_not_sent_do_not_count_for_the_output_limit():
    redis = Redis(client_output_buffer_limit=OUTPUT_LIMIT)
    redis("SADD", "k", "a")
    assert redis("EVAL", "return #redis.call('SRANDMEMBER', 'k', -5000)", "0") == b":5000\r\n"
    redis("CLIENT", "REPLY", "SKIP")
    redis("SRANDMEMBER", "k", "-5000")
    assert redis("PING") == b"+PONG\r\n"


def test_a_transaction_is_finished_although_its_picks_close_the_client():
    redis = Redis(client_output_buffer_limit=OUTPUT_LIMIT)
    for command in ("SADD k a", "MULTI", "SRANDMEMBER k -5000", "SADD k b"):
        redis(*command.split())
    assert (redis("EXEC"), redis.client.closing) == (b"", "output buffer limit")
    assert redis("SCARD", "k", client=redis.connect()) == b":2\r\n"
