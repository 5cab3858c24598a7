"""The version that clients are told, and the small additions of Redis 7.4, which work with every version."""

import pytest

from tests.miniredis.engine_fixtures import NOTHING, Redis


@pytest.mark.parametrize(
    ("settings", "number"), [({}, "8.2.0"), ({"redis_version": "7.4"}, "7.4.7"), ({"redis_version": "7.2"}, "7.2.4")]
)
def test_hello_info_and_scripts_report_the_same_version(settings, number):
    redis = Redis(**settings)
    redis.ask("SET k v")
    assert redis.ask("HELLO")[3] == redis.ask("EVAL", "return redis.REDIS_VERSION", "0") == number
    info = redis.ask("INFO")
    assert f"redis_version:{number}\r" in info
    assert ("subexpiry" in info) == ("expired_subkeys" in info) == (number != "7.2.4")


def test_a_payload_has_the_format_of_redis_7_0_although_8_2_is_reported():
    redis = Redis()
    redis.ask("SET k v")
    assert redis("DUMP", "k").startswith(b"$13\r\n\x00\x01v\x0a\x00")


def test_scripts_have_the_cpu_time_from_7_4_on():
    redis = Redis()
    redis.clock.spent_us = lambda: 1_500_001
    redis.ask("FUNCTION LOAD", "#!lua name=a\nredis.register_function('f', function() return tostring(os.clock()) end)")
    assert redis.ask("EVAL", "return tostring(os.clock(1))", "0") == redis.ask("FCALL f 0") == "1.500001"
    assert "nonexistent global variable 'os'" in Redis(redis_version="7.2").ask("EVAL", "return os.clock()", "0")


def test_the_library_os_has_only_clock_and_is_read_only():
    redis = Redis()
    program = "local found = {} for name, value in pairs(os) do found[#found + 1] = name .. ' ' .. type(value) end"
    assert redis.ask("EVAL", f"{program} return found", "0") == ["clock function"]
    assert "Attempt to modify a readonly table" in redis.ask("EVAL", "os.clock = 1", "0")
    assert "nonexistent global variable 'os'" in redis.ask("FUNCTION LOAD", "#!lua name=a\nos.clock()")


def test_a_reader_that_waits_for_the_last_entry_gets_only_the_last_of_several():
    redis = Redis()
    reader = redis.connect()
    assert redis.ask("XREAD BLOCK 0 STREAMS s +", client=reader) == NOTHING
    for line in ("MULTI", "XADD s 1 f first", "XADD s 2 f last", "EXEC"):
        redis.ask(line)
    assert redis.heard(reader) == [["s", [["2-0", ["f", "last"]]]]]


def test_maxage_kills_the_clients_that_are_at_least_so_old():
    redis = Redis()
    old = redis.connect()
    redis.advance(1000)
    young = redis.connect()
    redis.advance(9000)
    assert redis.ask("CLIENT KILL MAXAGE 10") == 1
    assert (bool(old.closing), bool(young.closing)) == (True, False)
