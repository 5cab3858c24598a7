"""What random requests do not reach in functions: files, time limits, and full memory."""

from itertools import count

import pytest

from miniredis.rdb.dump import dump_libraries
from miniredis.rdb.writer import Encoding
from tests.miniredis.engine_fixtures import Redis, decoded
from tests.miniredis.persistence.persistent_engine import new_disk, started
from tests.oracles.real_redis import RawClient, real_redis
from tooling.processes.redis import mini_redis


def library(name="lib", function="f", body="return redis.call('incr', 'n')", flags="", before=""):
    arguments = f"function_name='{function}', callback=function() {body} end, flags={{{flags}}}"
    return f"#!lua name={name}\n{before} redis.register_function{{{arguments}}}".encode()


def let_time_race(redis):
    """Let a second pass whenever the server looks at its clock."""
    redis.clock.monotonic_us = count(redis.clock.us, 1_000_000).__next__


@pytest.mark.processes
@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_libraries_travel_to_the_real_server_and_back_in_its_files(tmp_path, appendonly):
    def visit(client, number):
        client.call(b"FUNCTION", b"LOAD", library(f"lib{number}", f"f{number}"))
        results = [decoded(client.call(b"FCALL", b"f%d" % earlier, b"0")) for earlier in range(number + 1)]
        client.call(b"SAVE")
        return results

    with mini_redis("--dir", str(tmp_path), "--appendonly", appendonly) as peer:
        assert visit(RawClient(peer.port), 0) == [1]
    with real_redis("--appendonly", appendonly, folder=tmp_path) as real:
        assert visit(real, 1) == [2, 3]
    with mini_redis("--dir", str(tmp_path), "--appendonly", appendonly) as peer:
        assert visit(RawClient(peer.port), 2) == [4, 5, 6]


@pytest.mark.processes
def test_the_payload_has_the_bytes_of_the_real_one():
    redis = Redis(rdbcompression=False)
    with real_redis("--rdbcompression", "no") as real:
        for request in ((b"FUNCTION", b"LOAD", library()), (b"FUNCTION", b"DUMP")):
            assert redis(*request) == real.call(*request)


@pytest.mark.parametrize("policy", ["FLUSH", "REPLACE"])
def test_a_restore_that_fails_half_way_changes_nothing(policy):
    redis = Redis()
    redis.ask("FUNCTION LOAD", library(body="return 'old'"))
    payload = dump_libraries([library(body="return 'new'"), library("other")], Encoding())
    assert redis.ask("FUNCTION RESTORE", payload, policy) == "ERR Function f already exists"
    assert (redis.ask("FCALL f 0"), len(redis.written)) == ("old", 1)


async def test_a_slow_library_is_refused_from_a_client_and_accepted_from_a_file():
    server = await started(new_disk(), appendonly=True, enable_debug_command="yes")
    slow = library(before="for i = 1, 1000000 do end")
    assert server.ask("FUNCTION LOAD", slow) == "lib"
    let_time_race(server)
    assert server.ask("FUNCTION LOAD REPLACE", slow) == "ERR Error registering functions: ERR FUNCTION LOAD timeout"
    lines = ("FCALL f 0", "DEBUG LOADAOF", "FCALL f 0", "DEBUG RELOAD", "FCALL f 0")
    assert [server.ask(line) for line in lines] == [1, "OK", 2, "OK", 3]


def test_an_endless_function_is_shown_and_ended_by_its_own_commands():
    redis, replies = Redis(), []
    other = redis.connect()
    redis.ask("FUNCTION LOAD", library(body="while true do end"))
    let_time_race(redis)
    lines = ("GET k", "SCRIPT KILL", "FUNCTION KILL", "FUNCTION STATS")
    redis.engine.serve_while_busy = lambda: replies.extend(redis.ask(line, client=other) for line in lines)
    assert redis.ask("FCALL f 0 x") == "ERR Script killed by user with SCRIPT KILL... script: f, on @user_function:2."
    busy = "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."
    assert (replies[:3], replies[3][1][:4]) == ([busy, busy, "OK"], ["name", "f", "command", ["fcall", "f", "0", "x"]])


@pytest.mark.parametrize(
    ("flags", "reply"),
    [("", "OOM command not allowed when used memory > 'maxmemory'."), ("'no-writes'", 1), ("'allow-oom'", 1)],
)
def test_the_flags_decide_whether_a_function_runs_when_memory_is_full(flags, reply):
    redis = Redis()
    redis.ask("FUNCTION LOAD", library(body="return 1", flags=flags))
    redis.ask("SET k v")
    redis.ask("CONFIG SET maxmemory 1")
    assert redis.ask("FCALL f 0") == reply
