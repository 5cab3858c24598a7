"""The folders that releases wrote open whole, at the first start and at the next.  Never change the archives.

tests/contracts/test_backups.py opens the folder of `mini up` that 4cbee93 wrote.
"""

import shutil
import subprocess
from pathlib import Path

import pytest
import redis

from mini_infra.testing import Rabbit, Redis, ServerError
from tests.released.sources import since
from tests.released.stores import FIELD_DEADLINES, PRIORITIES_DELIVERED, STORES, lab_in, ports_of, read_priorities


def unpack(release, name, folder):
    archive = Path(__file__).with_name(f"folders_{release}") / f"{name}.tar.xz"
    subprocess.run(["tar", "--no-same-owner", "-xf", archive, "-C", folder], check=True)


@pytest.mark.slow
@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.parametrize("name", STORES)
@pytest.mark.parametrize("release", since("0.2.0"))
def test_a_stores_folder_opens_whole(release, name, end, tmp_path):
    kind, _, read, content = STORES[name]
    unpack(release, f"{name}-{end}", tmp_path)
    with kind() as server:
        server.kill()
        shutil.rmtree(server.folder)
        shutil.move(tmp_path / "data", server.folder)
        for _ in range(2):  # the first start may migrate the folder
            server.restart()
            assert read(*ports_of(server)) == content


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize("release", since("0.11.0"))
def test_a_moved_log_opens_whole_and_its_old_folder_is_refused(release, tmp_path):
    unpack(release, "redis-moved", tmp_path)
    with pytest.raises(ServerError, match="CONFIG SET dir"), Redis({"dir": tmp_path / "data"}):
        pass
    with Redis({"dir": tmp_path / "data/new"}) as server, redis.Redis(port=server.port) as client:
        assert client.mget("before", "after") == [b"1", b"2"]


@pytest.mark.slow
@pytest.mark.parametrize("release", since("0.3.0"))
def test_the_folder_of_a_lab_opens_whole(release, tmp_path):
    unpack(release, "up", tmp_path)
    with lab_in(tmp_path) as ports:
        for name, (_, _, read, content) in STORES.items():
            assert read(*ports[name]) == content


@pytest.mark.slow
@pytest.mark.parametrize("version", ["3.13", "4.2"])
@pytest.mark.parametrize("release", since("0.6.0"))
def test_a_rabbit_that_ran_as_4_2_keeps_its_priorities(release, version, tmp_path):
    unpack(release, "rabbit-4.2", tmp_path)
    with Rabbit({"dir": tmp_path / "data", "rabbitmq_version": version}) as server:
        assert read_priorities(server.port, "jobs") == PRIORITIES_DELIVERED
