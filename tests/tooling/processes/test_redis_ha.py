"""The files of the lab's Redis with sentinels."""

import tarfile
from pathlib import Path

from tooling.processes.redis_ha import redis_ha_command

RELEASED = Path(__file__).parents[2] / "released/folders_f5e83d1e/redis-cluster.tar.xz"


def test_an_existing_lab_loses_its_short_repl_timeout_but_keeps_the_users_own(tmp_path):
    with tarfile.open(RELEASED) as archive:
        archive.extractall(tmp_path, filter="data")
    for number in (1, 2, 3):  # a failover has rewritten these files
        file = tmp_path / f"data/redis-{number}/redis.conf"
        assert "repl-timeout 10" in file.read_text()
        redis_ha_command(6400, file.parent, number)
        assert "repl-timeout" not in file.read_text()

    own = file.read_text() + "repl-timeout 10\n"
    file.write_text(own)
    redis_ha_command(6400, file.parent, 3)
    assert file.read_text() == own
