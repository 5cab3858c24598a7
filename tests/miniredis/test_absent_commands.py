"""A command that is switched off or missing says so."""

import pytest

from miniredis import absent_commands
from miniredis.command import COMMANDS, commands_of, named
from tests.miniredis.engine_fixtures import Redis


@pytest.mark.parametrize("line", ["CLUSTER INFO", "cluster slots", "READONLY", "READWRITE", "ASKING"])
def test_cluster_commands_get_the_reply_of_a_lone_redis(line):
    redis, reply = Redis(), b"-ERR This instance has cluster support disabled\r\n"
    assert redis(*line.split()) == redis("EVAL", "return redis.pcall(unpack(ARGV))", 0, *line.split()) == reply


@pytest.mark.parametrize("line", ["FAILOVER TO a 1", "PSYNC a 1 FAILOVER", "MODULE LOAD x"])
def test_a_missing_command_does_not_look_like_a_typing_mistake(line):
    reply = Redis()(*line.split())
    assert reply.startswith(b"-ERR ") and b"miniredis" in reply


@pytest.mark.parametrize(
    ("name", "home"),
    [("JSON.SET", "RedisJSON"), ("ft.search", "RediSearch"), ("BF.ADD", "RedisBloom"), ("TS.ADD", "RedisTimeSeries"),
     ("XNACK", "Redis 8")],
)  # fmt: skip
def test_a_command_of_a_module_or_of_redis_8_is_unknown_and_its_error_says_where_it_is(name, home):
    reply = Redis().ask(f"{name} key")
    assert reply.startswith(f"ERR unknown command '{name}'") and home in reply


def test_no_command_that_exists_is_listed_as_absent():
    present = sorted(name.decode() for name in absent_commands.NAMES if named(name))
    assert not present, f"Remove {present} from miniredis/absent_commands.py, and from docs/miniredis-differences.md."


def test_a_file_may_take_away_a_command_that_is_missing_anyway():
    assert commands_of([("VADD", ""), ("failover", "secret")]) == COMMANDS
