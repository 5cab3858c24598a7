"""What a script may do, depending on its declared flags and on the command that runs it."""

import pytest

from miniredis.commands.scripting import NOT_DEBUGGED
from tests.miniredis.engine_fixtures import Redis


@pytest.fixture
def redis() -> Redis:
    return Redis()


@pytest.mark.parametrize(
    ("call", "reply"),
    [
        ("'BLPOP', 'full', 'empty', 0", b"*2\r\n$4\r\nfull\r\n$1\r\na\r\n"),
        ("'BRPOP', 'empty', 0", b"$-1\r\n"),
        ("'BLMOVE', 'full', 'other', 'LEFT', 'RIGHT', 0", b"$1\r\na\r\n"),
        ("'BRPOPLPUSH', 'empty', 'other', 0", b"$-1\r\n"),
        ("'BLMPOP', 0, 1, 'empty', 'LEFT'", b"$-1\r\n"),
        ("'BZPOPMIN', 'empty', 0", b"$-1\r\n"),
        ("'BZPOPMAX', 'empty', 0", b"$-1\r\n"),
        ("'BZMPOP', 0, 1, 'empty', 'MIN'", b"$-1\r\n"),
        ("'WAIT', 1, 0", b":0\r\n"),
    ],
)
def test_a_command_that_would_wait_takes_what_there_is(redis, call, reply):
    """Redis 7.2 allows them (redis/redis#11568)."""
    redis("RPUSH", "full", "a", "b")
    assert redis("EVAL", f"return redis.call({call})", 0) == reply


@pytest.mark.parametrize(
    "call", ["'PUBLISH', 'a', 'b'", "'SPUBLISH', 'a', 'b'", "'PFCOUNT', 'a'", "'SORT', 'a'", "'GETEX', 'a'"]
)
def test_a_read_only_script_may_call_nothing_that_could_write(redis, call):
    for name, first_line in (("EVAL_RO", ""), ("EVAL", "#!lua flags=no-writes\n")):
        reply = redis(name, f"{first_line}return redis.call({call})", 0)
        assert reply.startswith(b"-ERR Write commands are not allowed from read-only scripts.")


@pytest.mark.parametrize(
    ("first_line", "reply"),
    [
        ("#!lua", b"-ERR Can not execute a script with write flag using *_ro command.\r\n"),
        ("#!lua flags=no-writes", b":1\r\n"),
        ("#!lua flags=no-writes,", b"-ERR Unexpected flag in script shebang: \r\n"),
        ("#!lua flags=x", b"-ERR Unexpected flag in script shebang: x\r\n"),
        ("#!lua name=x", b"-ERR Unknown lua shebang option: name=x\r\n"),
        ("#!python", b"-ERR Unexpected engine in script shebang: #!python\r\n"),
    ],
)
def test_the_declared_flags_of_a_script_are_enforced(redis, first_line, reply):
    assert redis("EVAL_RO", f"{first_line}\nreturn 1", 0) == reply


def test_a_script_that_does_not_write_runs_during_a_pause_of_writes(redis):
    other = redis.connect()
    redis("CLIENT", "PAUSE", 1500, "WRITE")
    program = "#!lua flags=no-writes\nreturn redis.call('EXISTS', 'k')"
    sha = redis("EVAL_RO", f"return redis.sha1hex({program!r})", 0).split(b"\r\n")[1]
    assert redis("EVAL", program, 0, client=other) == b":0\r\n"
    assert redis("EVALSHA", sha, 0, client=other) == b":0\r\n"
    assert redis("EVAL", "return 1", 0, client=other) == b""
    redis.advance(1500)
    assert redis.said(other) == b":1\r\n"


def test_memory_counts_as_it_was_when_the_script_began(redis):
    redis("SET", "big", b"x" * 100_000)
    redis("CONFIG", "SET", "maxmemory", 50_000)
    write = "redis.call('SET', 'a', 1)"
    assert redis("EVAL", write, 0).startswith(b"-OOM command not allowed when used memory > 'maxmemory'.")
    assert redis("EVAL", f"redis.call('DEL', 'nothing') return {write}", 0) == b"+OK\r\n"
    assert redis("EVAL", f"#!lua flags=allow-oom\nreturn {write}", 0) == b"+OK\r\n"
    assert redis("EVAL", f"#!lua\nreturn {write}", 0).startswith(b"-OOM ")
    redis("DEL", "big")
    assert redis("EVAL", f"redis.call('SET', 'big', ('x'):rep(100000)) return {write}", 0) == b"+OK\r\n"


def test_a_monitor_sees_the_script_before_what_it_calls(redis):
    monitor = redis.connect()
    redis("MONITOR", client=monitor)
    redis("EVAL", "return redis.call('GET', KEYS[1])", 1, "k")
    lines = [line.split(b"] ")[1] for line in redis.said(monitor).split(b"\r\n") if line]
    assert lines == [b'''"EVAL" "return redis.call('GET', KEYS[1])" "1" "k"''', b'"GET" "k"']


def test_a_short_sha_is_unknown_before_the_number_of_keys_is_looked_at(redis):
    assert redis("EVALSHA", "abc", "x") == b"-NOSCRIPT No matching script. Please use EVAL.\r\n"
    assert redis("EVALSHA", "0" * 40, "x") == b"-ERR value is not an integer or out of range\r\n"


def test_the_memory_of_lua_is_known(redis):
    before = redis.engine.scripts.lua_bytes()
    assert before > 10_000
    redis("SCRIPT", "LOAD", f"local kept = '{'x' * 1_000_000}' return #kept")
    assert redis.engine.scripts.lua_bytes() > before + 1_000_000


DELETING = "return redis.call('DEL', 'important')"


@pytest.mark.parametrize("mode", ["YES", "sync"])
def test_no_script_runs_for_a_client_that_has_asked_for_the_debugger(redis, mode):
    """`redis-cli --ldb` ignores the reply to SCRIPT DEBUG."""
    redis("SET", "important", 1)
    sha = redis.ask("SCRIPT LOAD", DELETING)
    assert redis.ask(f"SCRIPT DEBUG {mode}") == "ERR The Lua debugger is not available"
    replies = [redis.ask("EVAL", DELETING, "0"), redis.ask("EVAL", DELETING, "0"), redis.ask(f"EVALSHA {sha} 0")]
    assert replies == [NOT_DEBUGGED] * 3
    assert redis.ask("EVAL", DELETING, "0", client=redis.connect()) == 1


@pytest.mark.parametrize("line", ["SCRIPT DEBUG NO", "RESET"])
def test_scripts_run_again_when_the_client_gives_up_the_debugger(redis, line):
    redis.ask("SCRIPT DEBUG YES")
    redis.ask(line)
    assert redis.ask("EVAL", "return 7", "0") == 7
