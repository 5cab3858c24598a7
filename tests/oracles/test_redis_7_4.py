"""Ours beside a running Redis 7.4: random requests, files in both directions, and replication.

Without that server, test_comparison.py still replays its recorded answers, and test_field_deadlines.py reads its snapshot.
"""

from contextlib import closing

import pytest

from miniredis.rdb.snapshots import snapshot
from miniredis.settings.options import OPTIONS
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.rdb.keyspaces import loaded
from tests.oracles.comparer import compare, judge
from tests.oracles.files_of_7_4 import KEYS, contents, fill
from tests.oracles.generators import hash_expiry
from tests.oracles.real_redis import REDIS_7_4, RawClient, real_redis
from tests.oracles.replication import DIRECTIVES, ask, field, replicate
from tests.oracles.rig import COMMANDS_OF_7_4, by_name, parsed
from tests.waiting import until
from tooling.processes.redis import mini_redis

pytestmark = [
    pytest.mark.processes,
    pytest.mark.skipif(not REDIS_7_4.exists(), reason="`make real-redis` fetches Redis 7.4"),
]


def redis_7_4(*options, folder=None):
    return real_redis(*DIRECTIVES, *options, folder=folder, program=REDIS_7_4)


def ours():
    return Redis(enable_debug_command="yes")


@pytest.mark.parametrize("protocol", [2, 3])
def test_ours_answers_as_the_real_server_does(protocol):
    with judge(hash_expiry) as real:
        compare(hash_expiry, 10 + protocol, 1500, real, protocol)


def test_the_new_rows_of_the_command_table_are_as_the_real_ones():
    request = [b"COMMAND", b"INFO", b"cluster", b"asking", *map(str.encode, sorted(COMMANDS_OF_7_4))]
    with redis_7_4() as real:
        assert by_name(parsed(ours()(*request))) == by_name(parsed(real.call(*request)))


def test_every_directive_of_the_real_server_is_known():
    with redis_7_4() as real:
        names = parsed(real.call(b"CONFIG", b"GET", b"*"))[::2]
    assert "maxmemory" in names
    assert set(names) - set(OPTIONS.named) == set()


def test_the_real_server_opens_our_snapshot_and_we_open_the_one_that_it_then_writes(tmp_path):
    redis, file = ours(), tmp_path / "dump.rdb"
    fill(redis)
    file.write_bytes(b"".join(snapshot(redis.engine)))
    with redis_7_4("--sanitize-dump-payload", "yes", folder=tmp_path) as real:
        assert contents(real.call) == contents(redis)
        assert ask(real, "SAVE") == b"OK"
    assert contents(loaded(file.read_bytes(), into=ours())[0]) == contents(redis)


def test_each_server_restores_the_payloads_of_the_other():
    redis = ours()
    fill(redis)
    before = contents(redis)
    with redis_7_4("--sanitize-dump-payload", "yes") as real:
        for source, target in ((redis, real.call), (real.call, redis)):
            for key in KEYS:
                payload = source(b"DUMP", key).partition(b"\r\n")[2][:-2]
                at_ms = b"%d" % max(0, int(source(b"PEXPIRETIME", key)[1:]))
                assert target(b"RESTORE", key, at_ms, payload, b"REPLACE", b"ABSTTL") == b"+OK\r\n"
            assert contents(target) == before


def test_each_server_starts_from_the_log_of_the_other(tmp_path):
    def change_and_read(server, number):
        """Leave fields that expire both in the base of the log and in its commands."""
        fill(server.call)
        ask(server, "BGREWRITEAOF")
        until(lambda: field(server, "aof_rewrites") == "1" and field(server, "aof_rewrite_in_progress") == "0")
        for line in (f"HEXPIRE plain {number}000 FIELDS 1 a", "HINCRBYFLOAT packed a 0.5", "DEL stream"):
            ask(server, line)
        return contents(server.call)

    with redis_7_4("--appendonly", "yes", folder=tmp_path) as real:
        written = change_and_read(real, 1)
    with (
        mini_redis(*DIRECTIVES, "--appendonly", "yes", "--dir", str(tmp_path)) as peer,
        closing(RawClient(peer.port)) as client,
    ):
        assert contents(client.call) == written
        written = change_and_read(client, 2)
    with redis_7_4("--appendonly", "yes", folder=tmp_path) as real:
        assert contents(real.call) == written


def test_random_commands_leave_master_and_replica_alike():
    with redis_7_4() as real, mini_redis(*DIRECTIVES) as peer, closing(RawClient(peer.port)) as client:
        replicate([hash_expiry], 1, 1500, client, real)
        replicate([hash_expiry], 2, 1500, real, client)
