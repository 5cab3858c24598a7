"""Streams in files and payloads: each server reads what the other wrote, and corruption is refused."""

import json
from itertools import islice
from random import Random

import pytest

from miniredis.rdb.crc64 import crc64
from miniredis.rdb.dump import dump
from miniredis.rdb.writer import Encoding
from tests.miniredis.engine_fixtures import Redis, decoded
from tests.miniredis.persistence.persistent_engine import killed_and_started, new_disk, started
from tests.miniredis.rdb import old_encodings as old
from tests.oracles.generators import streams
from tests.oracles.real_redis import RawClient, real_redis
from tests.oracles.recordings import FOLDER
from tests.waiting import until
from tooling.processes.redis import mini_redis

SAMPLE = ["XADD s 1-1 a 1 b x", "XADD s 2-0 a 2 b y", "XADD s 3-0 other z", "XDEL s 2-0", "XGROUP CREATE s g 0",
          "XCLAIM s g bob 0 3-0 FORCE TIME 1000 RETRYCOUNT 4 LASTID 3-0", "XGROUP CREATECONSUMER s g idle"]  # fmt: skip
PAYLOADS = json.loads((FOLDER / "stream_payloads.json").read_text())
"""What DUMP answered after the commands of SAMPLE, in hexadecimal, by the version of Redis."""


def fill(call):
    for words in [*streams.OPENING, *islice(streams.requests(Random(4)), 1500)]:
        if b"BLOCK" not in words:
            call(*words)


def contents(call):
    """Return the streams of a server, as far as a log keeps them and both 7.0 and 7.2 show them."""
    call(b"HELLO", b"3")
    found = {}
    for key in decoded(call(b"SCAN", b"0", b"TYPE", b"stream", b"COUNT", b"100"))[1]:
        facts = decoded(call(b"XINFO", b"STREAM", key.encode(), b"FULL", b"COUNT", b"0"))
        groups = [
            (one["name"], one["last-delivered-id"], [row[:2] for row in one["pending"]]) for one in facts["groups"]
        ]
        found[key] = {name: fact for name, fact in facts.items() if not name.startswith("radix")} | {"groups": groups}
    assert any(pending for facts in found.values() for _, _, pending in facts["groups"])
    return found


@pytest.mark.processes
@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_the_real_server_opens_our_files(tmp_path, appendonly):
    with mini_redis("--dir", str(tmp_path), "--appendonly", appendonly) as peer:
        ours = RawClient(peer.port)
        fill(ours.call)
        ours.call(b"SAVE")
        expected = contents(ours.call)
    with real_redis("--appendonly", appendonly, "--sanitize-dump-payload", "yes", folder=tmp_path) as real:
        assert contents(real.call) == expected


@pytest.mark.processes
@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_we_open_the_files_of_the_real_server(tmp_path, appendonly):
    with real_redis("--appendonly", appendonly, folder=tmp_path) as real:
        fill(real.call)
        real.call(b"SAVE")
        expected = contents(real.call)
    with mini_redis("--dir", str(tmp_path), "--appendonly", appendonly) as peer:
        assert contents(RawClient(peer.port).call) == expected


@pytest.mark.processes
def test_we_open_a_log_that_the_real_server_has_rewritten_as_commands(tmp_path):
    options = ("--appendonly", "yes", "--aof-use-rdb-preamble", "no")
    with real_redis(*options, folder=tmp_path) as real:
        fill(real.call)
        real.call(b"XGROUP", b"CREATE", b"never used", b"g", b"0", b"MKSTREAM")
        real.call(b"BGREWRITEAOF")
        until(lambda: b"aof_rewrite_in_progress:0" in real.call(b"INFO"))
    with real_redis(*options, folder=tmp_path) as real:
        expected = contents(real.call)
    with mini_redis("--dir", str(tmp_path), *options) as peer:
        assert contents(RawClient(peer.port).call) == expected


@pytest.mark.processes
@pytest.mark.parametrize("max_entries", [b"100", b"0"])
def test_blocks_end_where_they_do_in_redis_and_have_the_same_bytes(max_entries):
    random, ours = Random(1), Redis()
    requests = [(b"CONFIG", b"SET", b"rdbcompression", b"no", b"stream-node-max-entries", max_entries)]
    for number in range(1, 3000):
        new_id = b"%d-%d" % (number**3, random.choice([0, 500, 2**64 - 1]))
        requests.append((b"XADD", b"s", new_id, random.choice([b"a"] * 9 + [b"b"]), random.choice(streams.VALUES)))
    with real_redis() as real:
        for request in [*requests, (b"DUMP", b"s")]:
            assert ours(*request) == real.call(*request)


@pytest.mark.parametrize("version", PAYLOADS)
def test_a_stream_of_every_version_is_restored(version):
    redis = Redis()
    assert redis.ask("RESTORE s 0", bytes.fromhex(PAYLOADS[version])) == "OK"
    assert redis.ask("XRANGE s - +") == [["1-1", ["a", "1", "b", "x"]], ["3-0", ["other", "z"]]]
    assert redis.ask("XPENDING s g - + 9") == [["3-0", "bob", redis.engine.now_ms - 1000, 4]]
    assert [consumer[1] for consumer in redis.ask("XINFO CONSUMERS s g")] == ["bob", "idle"]


def test_version_11_keeps_everything_that_xinfo_shows():
    redis = Redis()
    for line in SAMPLE:
        redis.ask(line)
    redis.ask("RESTORE copy 0", dump(redis.client.database.values[b"s"], Encoding(version=11)))
    assert redis.ask("XINFO STREAM copy FULL") == redis.ask("XINFO STREAM s FULL")


def test_a_saved_group_has_not_read_more_entries_than_were_added():
    """Redis 8.12 would refuse the whole file."""
    redis = Redis()
    for number in range(1, 6):
        redis.ask(f"XADD s {number} a 1")
    for line in ("XGROUP CREATE s g 0 ENTRIESREAD 5", "XTRIM s MAXLEN 1", "XSETID s 5-0 ENTRIESADDED 1"):
        redis.ask(line)
    values = redis.client.database.values
    redis.ask("RESTORE copy 0", dump(values[b"s"]))
    assert [values[key].groups[b"g"].entries_read for key in (b"s", b"copy")] == [5, 1]


@pytest.mark.heavy
def test_a_corrupt_payload_is_refused_or_gives_a_stream_that_works_and_can_be_saved():
    redis, random, outcomes = Redis(), Random(1), set()
    for _ in range(3000):
        payload = bytearray.fromhex(random.choice(list(PAYLOADS.values())))[:-8]
        payload[random.randrange(1, len(payload) - 2)] = random.choice([0, 1, 2, 3, 127, 129, random.randrange(256)])
        outcome = redis.ask("RESTORE s 0", bytes(payload) + crc64(bytes(payload)).to_bytes(8, "little"), "REPLACE")
        outcomes.add(outcome)
        if outcome == "OK":
            for line in ("XINFO STREAM s FULL", "XADD s * a 1", "XAUTOCLAIM s g c 0 0", "XTRIM s MAXLEN 2"):
                redis(*line.split())
            assert redis.ask("RESTORE copy 0", dump(redis.client.database.values[b"s"]), "REPLACE") == "OK"
    assert (outcomes, redis.engine.stats.unexpected_errors) == ({"OK", "ERR Bad data format"}, 0)


@pytest.mark.parametrize("rewrite", [False, True])
async def test_a_crash_keeps_the_lag_of_a_group_and_the_last_id_of_an_empty_stream(rewrite):
    server = await started(new_disk(), appendonly=True)
    for line in ["XADD s * a 1"] * 5 + ["XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 3 STREAMS s >"]:
        server.ask(line)
    server.ask("XADD empty MAXLEN 0 7-7 a 1")
    before = server.ask("XINFO STREAM s FULL")
    if rewrite:
        server.ask("BGREWRITEAOF")
        await server.child_ends()
    server = await killed_and_started(server, appendonly=True)
    assert (server.ask("XINFO STREAM s FULL"), server.ask("XADD empty 7-* a 1")) == (before, "7-8")


@pytest.mark.processes
def test_a_snapshot_that_misstates_the_length_of_a_stream_is_loaded_with_a_warning(tmp_path):
    redis = Redis()
    for line in SAMPLE:
        redis.ask(line)
    stream = redis.client.database.values[b"s"]
    stream.length += 2
    payload = dump(stream)
    assert redis.ask("RESTORE copy 0", payload) == "ERR Bad data format"
    (tmp_path / "dump.rdb").write_bytes(old.file(10, old.key(payload[0], b"events", payload[1:-10])))
    with mini_redis("--dir", str(tmp_path)) as peer:
        assert RawClient(peer.port).call(b"XLEN", b"events") == b":2\r\n"
        assert "key b'events': the stream states a length of 4" in peer.child.last_lines()
