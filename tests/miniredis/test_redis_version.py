"""The version that clients are told, the answers that depend on it, and the small additions of Redis 7.4."""

import pytest

from tests.miniredis.engine_fixtures import NOTHING, Redis


@pytest.mark.parametrize(
    ("settings", "number"), [({}, "8.2.13"), ({"redis_version": "7.4"}, "7.4.7"), ({"redis_version": "7.2"}, "7.2.4")]
)
def test_hello_info_and_scripts_report_the_same_version(settings, number):
    redis = Redis(**settings)
    redis.ask("SET k v")
    assert redis.ask("HELLO")[3] == redis.ask("EVAL", "return redis.REDIS_VERSION", "0") == number
    info = redis.ask("INFO")
    assert f"redis_version:{number}\r" in info
    assert ("subexpiry" in info) == ("expired_subkeys" in info) == (number != "7.2.4")


NO_INTEGER = "ERR value is not an integer or out of range"
SYNTAX = "ERR syntax error"
WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value"


@pytest.mark.parametrize(
    ("line", "in_7_2", "later"),
    [
        ("BITCOUNT missing a b", 0, NO_INTEGER),
        ("BITCOUNT missing 0", 0, SYNTAX),
        ("BITCOUNT missing 0 1 x", 0, SYNTAX),
        ("BITCOUNT missing 0 1 BIT", 0, 0),
        ("BITCOUNT text -1 -2 x", 0, SYNTAX),
        ("BITCOUNT list a b", WRONG_TYPE, NO_INTEGER),
        ("BITPOS missing 0 a b", 0, NO_INTEGER),
        ("BITPOS missing 0 0 b x", 0, SYNTAX),
        ("BITPOS missing 1 0 1 BIT x", -1, SYNTAX),
        ("BITPOS missing 1 0 1 BIT", -1, -1),
        ("BITPOS list 0 a", WRONG_TYPE, NO_INTEGER),
    ],
)
def test_a_range_of_bits_is_checked_before_the_key_from_7_4_on(line, in_7_2, later):
    """The answers are those of Redis 7.2.4, 7.4.7 and 8.8.0, as in the next three tests."""
    for version, answer in {"7.2": in_7_2, "7.4": later, "8.2": later}.items():
        redis = Redis(redis_version=version)
        redis.ask("SET text foobar")
        redis.ask("RPUSH list a")
        assert redis.ask(line) == answer


@pytest.mark.parametrize(
    ("version", "choices"), [("7.2", "an ID or '$'"), ("7.4", "an ID or '$'"), ("8.2", "an ID, '+', or '$'")]
)
def test_the_error_for_a_missing_id_names_the_plus_from_8_on(version, choices):
    redis = Redis(redis_version=version)
    assert redis.ask("XREAD STREAMS a b 0").endswith(f"key {choices} must be specified.")
    assert redis.ask("XREADGROUP GROUP g c STREAMS a b 0").endswith("key an ID or '>' must be specified.")


def test_waitaof_in_a_script_answers_at_once_from_7_4_on():
    program = "return redis.call('waitaof', 0, 1, 0)"
    for version in ("7.4", "8.2"):
        redis = Redis(redis_version=version)
        assert redis.ask("EVAL", program, "0") == [0, 0]
        assert "blocked_clients:0" in redis.ask("INFO clients")
    assert "not allowed from script" in Redis(redis_version="7.2").ask("EVAL", program, "0")


@pytest.mark.parametrize("words", ["'get'", "'get', 'a', 'b'", "'config'", "'config', 'get'"])
def test_acl_check_cmd_counts_the_arguments_from_8_on(words):
    program = f"return redis.acl_check_cmd({words})"
    assert Redis().ask("EVAL", program, "0").startswith("ERR Wrong number of args for redis.acl_check_cmd()")
    for version in ("7.2", "7.4"):
        assert Redis(redis_version=version).ask("EVAL", program, "0") == 1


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
