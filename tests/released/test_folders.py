"""The folders that releases wrote open whole, at the first start and at the next.  Never change the archives.

tests/contracts/test_backups.py opens the folder of `mini up` that 4cbee93 wrote.
"""

import re
import subprocess
from pathlib import Path

import pytest
import redis

from mini_infra.testing import Rabbit, Redis, ServerError
from tests.released.rig import unpack
from tests.released.sources import since
from tests.released.stores import (
    FIELD_DEADLINES,
    FSYNC_FAILED,
    IN_REDIS,
    PRIORITIES_DELIVERED,
    RETURNED_IN_4_4,
    STORES,
    check_blind_copy,
    default_redis_in,
    lab_in,
    named_lab_in,
    ports_of,
    publish_hashed,
    read_hashed,
    read_priorities,
    read_redis,
    read_returned,
)


def check_opens_whole(name, folder):
    """Assert that the store `name` reads all its content from `folder`.  Return the paths that its folder has then."""
    kind, _, read, content = STORES[name]
    with kind({"log.dirs" if name == "kafka" else "dir": folder}) as server:
        assert read(*ports_of(server)) == content
        server.restart()  # the first start may have migrated the folder
        assert read(*ports_of(server)) == content
        return {str(path.relative_to(folder)) for path in folder.rglob("*")}


@pytest.mark.processes
@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.parametrize("name", STORES)
@pytest.mark.parametrize("release", since("0.2.0"))
def test_a_stores_folder_opens_whole(release, name, end, tmp_path):
    unpack(release, f"{name}-{end}", tmp_path)
    check_opens_whole(name, tmp_path / "data")


@pytest.mark.processes
@pytest.mark.parametrize("name", FSYNC_FAILED)
@pytest.mark.parametrize("release", since("0.17.0"))
def test_a_folder_opens_whole_after_a_failed_fsync_and_loses_its_marker(release, name, tmp_path):
    unpack(release, f"{name}-fsync-failed", tmp_path)
    assert (tmp_path / "data" / FSYNC_FAILED[name]).exists()
    assert FSYNC_FAILED[name] not in check_opens_whole(name, tmp_path / "data")


def origin_in(snapshot):
    return re.search(rb"(?s)mini-origin.([0-9a-f]{40})", snapshot.read_bytes())[1]


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.17.0"))
def test_a_crash_log_is_loaded_beside_its_snapshot_and_keeps_its_origin(release, tmp_path):
    unpack(release, "redis-default", tmp_path)
    origin = origin_in(tmp_path / "data/dump.rdb")
    for _ in range(2):
        with default_redis_in(tmp_path) as port, redis.Redis(port=port) as client:
            assert (read_redis(port), client.get("after")) == (IN_REDIS, b"the snapshot")
            client.save()
        assert origin_in(tmp_path / "data/dump.rdb") == origin
    assert not list(tmp_path.rglob("*.unread-*"))


@pytest.mark.processes
@pytest.mark.parametrize(
    "archive", ["miniredis_note_2.tar.xz", *(f"folders_{each}/redis-outranked.tar.xz" for each in since("0.18.0"))]
)
def test_a_crash_log_is_loaded_beside_a_snapshot_that_it_outranks(archive, tmp_path):
    subprocess.run(["tar", "--no-same-owner", "-xf", Path(__file__).parent / archive, "-C", tmp_path], check=True)
    for _ in range(2):
        with default_redis_in(tmp_path) as port, redis.Redis(port=port) as client:
            assert (read_redis(port), client.get("backup")) == (IN_REDIS, None)


@pytest.mark.processes
@pytest.mark.parametrize("appendonly", ["yes", "no"])
@pytest.mark.parametrize("release", since("0.4.0"))
def test_hash_fields_keep_their_deadlines(release, appendonly, tmp_path):
    unpack(release, "redis-fields", tmp_path)
    for _ in range(2):
        with (
            Redis({"dir": tmp_path / "data", "appendonly": appendonly}) as server,
            redis.Redis(port=server.port) as client,
        ):
            for key in "base", "tail":
                assert client.hexpiretime(key, *FIELD_DEADLINES) == list(FIELD_DEADLINES.values())
                assert client.hgetall(key) == dict.fromkeys([b"plain", b"late", b"persisted"], b"value")


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.11.0"))
def test_a_moved_log_opens_whole_and_its_old_folder_is_refused(release, tmp_path):
    unpack(release, "redis-moved", tmp_path)
    with pytest.raises(ServerError, match="CONFIG SET dir"), Redis({"dir": tmp_path / "data"}):
        pass
    with Redis({"dir": tmp_path / "data/new"}) as server, redis.Redis(port=server.port) as client:
        assert client.mget("before", "after") == [b"1", b"2"]


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.3.0"))
def test_the_folder_of_a_lab_opens_whole(release, tmp_path):
    unpack(release, "up", tmp_path)
    with lab_in(tmp_path) as ports:
        for name, (_, _, read, content) in STORES.items():
            assert read(*ports[name]) == content


@pytest.mark.processes
@pytest.mark.parametrize("version", ["3.13", "4.2"])
@pytest.mark.parametrize("release", since("0.6.0"))
def test_a_rabbit_that_ran_as_4_2_keeps_its_priorities(release, version, tmp_path):
    unpack(release, "rabbit-4.2", tmp_path)
    with Rabbit({"dir": tmp_path / "data", "rabbitmq_version": version}) as server:
        assert read_priorities(server.port, "jobs") == PRIORITIES_DELIVERED


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.18.0"))
def test_a_rabbit_that_ran_as_4_4_keeps_its_priorities_and_both_counts(release, tmp_path):
    unpack(release, "rabbit-4.4", tmp_path)
    with Rabbit({"dir": tmp_path / "data", "rabbitmq_version": "4.4"}) as server:
        assert read_returned(server.port, "jobs") == RETURNED_IN_4_4


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.17.0"))
def test_a_rabbit_keeps_the_queue_of_each_hashed_key_and_a_blind_copy(release, tmp_path):
    unpack(release, "rabbit-routes", tmp_path)
    with Rabbit({"dir": tmp_path / "data"}) as server:
        publish_hashed(server.port)
        for key, queues in read_hashed(server.port).items():
            assert queues == [queues[0]] * 2, key
        check_blind_copy(server.port)


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.17.0"))
def test_a_lab_knows_the_folder_of_its_named_server(release, tmp_path):
    unpack(release, "up-named", tmp_path)
    (tmp_path / "data/sessions/.gitignore").unlink()  # so that only the file .lab says whose folder this is
    with named_lab_in(tmp_path) as port:
        assert read_redis(port) == IN_REDIS
