"""Ours with the files, payloads and stream of a real Redis 8: recorded, and running if `make real-redis-8` has fetched it."""

from contextlib import closing
from itertools import islice
from random import Random
from types import SimpleNamespace

import pytest

from miniredis.persistence.aof_reader import AofError
from miniredis.rdb.format import RdbRefused
from miniredis.replication.replica import REFUSAL_WAIT_S
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.persistence.rig import replay
from tests.miniredis.rdb.keyspaces import loaded
from tests.miniredis.replication.harness import Harness, commands, snapshot_of, with_length
from tests.oracles.comparer import compare, judge
from tests.oracles.files_of_8 import UNSUPPORTED, recorded, state
from tests.oracles.generators import everyday_8, streams_8, strings_8
from tests.oracles.real_redis import REDIS_8, RawClient, real_redis, request
from tests.oracles.recordings import FOLDER
from tests.oracles.replication import DIRECTIVES, replicate, usable_chapters
from tooling.processes.redis import mini_redis

RECORDINGS = {version: recorded(version) for version in ("8.6", "8.8")}
each_recording = pytest.mark.parametrize("real", RECORDINGS.values(), ids=RECORDINGS)
needs_redis_8 = pytest.mark.skipif(not REDIS_8.exists(), reason="`make real-redis-8` fetches Redis 8.8")
DEBUG = {"enable_debug_command": "yes"}


def raw(text):
    return text.encode("latin-1")


def state_of(redis):
    return state(SimpleNamespace(call=redis))


def as_log(units):
    return b"".join(request([b"SELECT", b"%d" % index]) + request(words) for unit in units for index, words in unit)


def test_a_snapshot_of_redis_8_12_is_loaded_whole():
    redis, _ = loaded((FOLDER / "8.12.rdb").read_bytes())
    expected = {
        "DBSIZE": 9,
        "MGET greeting code": ["hello", "4711"],
        "PEXPIRETIME code": 4_102_444_800_000,
        "LRANGE jobs 0 -1": ["a", "b", "c"],
        "HGETALL user": ["city", "paris", "name", "ann"],
        "HPEXPIRETIME user FIELDS 2 city name": [4_102_444_800_000, -1],
        "SORT tags ALPHA": ["green", "red"],
        "SMEMBERS numbers": ["1", "2", "3"],
        "ZRANGE scores 0 -1 WITHSCORES": ["ann", "1.5", "bob", "2"],
        "PFCOUNT visitors": 3,
        "XRANGE orders - +": [["1-1", ["item", "tea"]], ["2-1", ["item", "cake"]]],
        "XPENDING orders packers": [1, "1-1", "1-1", [["first", "1"]]],
    }
    assert {line: redis.ask(line) for line in expected} == expected


@each_recording
def test_a_snapshot_is_loaded_whole(real):
    assert state_of(loaded(raw(real["snapshot"]), into=Redis(**DEBUG))[0]) == real["state"]


@each_recording
@pytest.mark.parametrize("kind", ["increment", "preamble", "commands"])
def test_a_log_is_loaded_whole(real, kind, tmp_path):
    redis = replay(tmp_path, raw(real["logs"][kind]), **DEBUG)
    assert (state_of(redis), redis.loaded.errors) == (real["state"], 0)


@each_recording
def test_the_payloads_of_every_type_are_restored(real):
    redis = Redis(**DEBUG)
    for key, (payload, digest) in real["payloads"].items():
        assert (redis.ask(f"RESTORE {key} 0", raw(payload)), redis.ask(f"DEBUG DIGEST-VALUE {key}")) == ("OK", [digest])
    assert {redis.ask(f"TYPE {key}") for key in real["payloads"]} == {"string", "list", "set", "zset", "hash", "stream"}


@pytest.mark.heavy
@each_recording
def test_a_replica_has_the_masters_data_after_each_write(real):
    harness = Harness(**DEBUG)
    harness.clock.us = 1000 * real["now_ms"]
    harness.link()
    for line, stream, digest in real["stream"]:
        harness.replica.receive(raw(stream))
        assert harness.ask("DEBUG DIGEST") == digest, line
    assert (state_of(harness), harness.engine.stats.unexpected_errors) == (real["state"], 0)


def test_the_everyday_commands_are_logged_as_older_ones_with_the_same_effect(tmp_path):
    redis = Redis(**DEBUG)
    for words in islice(everyday_8.requests(Random(1)), 1500):
        redis(*words)
        redis.advance(1)
        if words[0] == b"HPEXPIRETIME" and len(redis.written) % 50 == 0:
            copy = replay(tmp_path, as_log(redis.written), **DEBUG)
            copy.advance((redis.clock.us - copy.clock.us) // 1000)
            assert copy(*words) == redis(*words) and copy("HGETALL", words[1]) == redis("HGETALL", words[1])
    logged = [words for unit in redis.written for _, words in unit]
    assert {words[0] for words in logged} == {
        b"SET",
        b"DEL",
        b"PEXPIREAT",
        b"HSET",
        b"HDEL",
        b"HPEXPIREAT",
        b"HPERSIST",
    }
    assert not [words for words in logged if b" IF" in b" ".join(words).upper()]


# What this server lacks


def refused_writes():
    """Yield the bytes of each write that must be refused, with the words that name it."""
    yield pytest.param(commands("CLUSTER SYNCSLOTS CONF SLOT-INFO 0:49:24"), "CLUSTER SYNCSLOTS", id="SYNCSLOTS")
    for line, (in_stream, in_file) in UNSUPPORTED.items():
        stream, _, payload = RECORDINGS["8.8"]["unsupported"][line]
        yield pytest.param(raw(stream), in_stream, id=line)
        if in_file:
            yield pytest.param(request([b"RESTORE", b"k", b"0", raw(payload)]), in_file, id=f"RESTORE after {line}")


@pytest.mark.parametrize(("write", "name"), list(refused_writes()))
def test_a_replica_and_a_log_stop_before_an_unsupported_write(write, name, tmp_path, caplog):
    before = commands("INCR n", "MULTI", "INCR n", "EXEC")
    stream = before + write + commands("INCR n", "REPLCONF GETACK *")
    harness = Harness()
    harness.link(offset=100)
    session = harness.replica.session
    harness.replica.receive(stream + b"*2\r\n$4\r\nIN")
    assert (harness.ask("GET n"), harness.history.offset, harness.said(session)) == ("2", 100 + len(before), b"")
    info = dict(line.split(":", 1) for line in harness.ask("INFO replication").splitlines()[1:])
    assert info["master_link_status"] == "down" and name in info["master_link_refusal"] and name in caplog.text
    with pytest.raises(AofError, match=name):
        replay(tmp_path, stream)


@pytest.mark.parametrize("line", UNSUPPORTED)
def test_a_file_is_refused_only_if_it_holds_unsupported_data(line):
    (_, name), (_, snapshot, payload) = UNSUPPORTED[line], RECORDINGS["8.8"]["unsupported"][line]
    assert (name or "OK") in Redis().ask("RESTORE k 0", raw(payload))
    if name is None:
        assert loaded(raw(snapshot))[0].ask("EXISTS k") == 1
    else:
        with pytest.raises(RdbRefused, match=f"key b'k'.*{name}"):
            loaded(raw(snapshot))


def test_after_each_refusal_a_replica_waits_and_then_asks_for_a_full_resync():
    harness, (stream, snapshot, _) = Harness(), RECORDINGS["8.8"]["unsupported"]["ARSET k 0 a"]
    harness.link()
    harness.replica.receive(raw(stream))
    for answer in (raw(snapshot), snapshot_of("SET k 1")):
        harness.tick(1000 * REFUSAL_WAIT_S - 1)
        assert harness.replica.state == "connect" and "master_link_refusal" in harness.ask("INFO")
        assert harness.shake_hands()[-1] == "PSYNC ? -1"
        harness.replica.receive(b"+FULLRESYNC %b 900\r\n%b" % (b"a" * 40, with_length(answer)))
    assert harness.ask("GET k") == "1" and "master_link_refusal" not in harness.ask("INFO")


# Beside a running server


@pytest.mark.processes
@needs_redis_8
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("chapter", [everyday_8, strings_8, streams_8], ids=["everyday", "strings", "streams"])
def test_ours_answers_as_the_real_server_does(chapter, protocol):
    with judge(chapter) as real:
        compare(chapter, 10 + protocol, 1500, real, protocol)


@pytest.mark.processes
@needs_redis_8
def test_random_commands_leave_master_and_replica_alike():
    with (
        real_redis(*DIRECTIVES, program=REDIS_8) as real,
        mini_redis(*DIRECTIVES) as peer,
        closing(RawClient(peer.port)) as ours,
    ):
        replicate(usable_chapters(real), 1, 150, real, ours)
        replicate([everyday_8, strings_8, streams_8], 2, 600, ours, real)
