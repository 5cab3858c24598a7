"""The deadlines of a hash's fields in snapshots, payloads and the log.  tests/oracles/test_redis_7_4.py asks the real 7.4."""

import pytest

from miniredis.rdb import listpack
from miniredis.rdb.crc64 import crc64
from miniredis.rdb.snapshots import snapshot
from miniredis.rdb.strings import string
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.persistence.persistent_engine import killed_and_started, new_disk, started
from tests.miniredis.rdb.keyspaces import loaded
from tests.oracles.files_of_7_4 import SNAPSHOT, contents, fill


def new():
    return Redis(enable_debug_command="yes")


def saved(redis):
    return b"".join(snapshot(redis.engine))


def test_a_snapshot_of_the_real_server_and_one_of_ours_hold_what_the_commands_have_made():
    redis = new()
    fill(redis)
    for data in (SNAPSHOT.read_bytes(), saved(redis)):
        assert data.startswith(b"REDIS0012")
        copy, _ = loaded(data, into=new())
        assert contents(copy) == contents(redis)
        assert copy.engine.databases[0].expiring_hashes == {b"packed": 4102444800000, b"table": 4102444800000}


def test_the_sizes_of_slots_in_the_snapshot_of_a_cluster_node_are_skipped():
    redis, _ = loaded(b"REDIS0012\xfe\x00\xf4\x45\x00\x01\x00\x00\x01k\x01v\xff" + bytes(8))
    assert redis.ask("GET k") == "v"


@pytest.mark.parametrize(
    "line",
    ["HPERSIST h FIELDS 1 a", "HSET h a 2", "HDEL h a", "HEXPIRE h 0 FIELDS 1 a", "SET h 1", "MSET h 1", "DEL h",
     "RENAME other h", "COPY other h REPLACE", "SUNIONSTORE h none", "FLUSHALL", "PEXPIREAT h 1"],
)  # fmt: skip
def test_the_format_of_7_4_is_written_only_while_a_field_expires(line):
    redis = new()
    for first in ("HSET other a 1", "HSET h a 1 b 2", "HEXPIRE h 100 FIELDS 1 a"):
        redis.ask(first)
    assert saved(redis).startswith(b"REDIS0012")
    assert [redis.ask(f"DUMP {key}")[-10] for key in ("h", "other")] == ["\x0c", "\x0a"]
    redis.ask(line)
    assert saved(redis).startswith(b"REDIS0010")
    assert loaded(saved(redis), into=new())[0].ask("DEBUG DIGEST") == redis.ask("DEBUG DIGEST")


def packed(*items):
    return b"\x19" + bytes(8) + string(listpack.encode(items))


@pytest.mark.parametrize(
    "body",
    [
        packed(),
        packed(b"a", b"1"),
        packed(b"a", b"1", b"soon"),
        packed(b"a", b"1", b"-5"),
        packed(b"a", b"1", b"%d" % 2**46),
        packed(b"a", b"1", b"5", b"a", b"2", b"6"),
        b"\x18" + b"\xff" * 8 + b"\x01\x01\x01a\x01b",
        b"\x18" + bytes(8) + b"\x80\xff\xff\xff\xff\x01\x01a\x01b",
    ],
)
def test_a_corrupt_payload_is_refused(body):
    payload = body + b"\x0c\x00"
    assert new().ask("RESTORE h 0", payload + crc64(payload).to_bytes(8, "little")) == "ERR Bad data format"


@pytest.mark.parametrize("rewritten", [False, True])
async def test_a_restart_neither_extends_nor_shortens_the_life_of_a_field(rewritten):
    settings = {"appendonly": True, "appendfsync": "always"}
    server = await started(new_disk(), **settings)
    for line in ("HSET h gone 1 kept 1 sum 1", "HEXPIRE h 10 FIELDS 2 gone kept", "HEXPIRE h 100 FIELDS 1 sum"):
        server.ask(line)
    if rewritten:
        server.ask("BGREWRITEAOF")
        await server.child_ends()
    server.ask("HINCRBYFLOAT h sum 0.5")
    server.ask("HPERSIST h FIELDS 1 kept")

    server.disk.crash()
    later = type(server)(server.disk, **settings)
    later.advance(60_000)
    await later.persistence.start()
    assert later.ask("HTTL h FIELDS 3 gone kept sum") == [-2, -1, 40]
    later.engine.expiry.run(100)
    assert later.ask("HGETALL h") == ["sum", "1.5", "kept", "1"]
    assert (await killed_and_started(later, **settings)).ask("HLEN h") == 2
