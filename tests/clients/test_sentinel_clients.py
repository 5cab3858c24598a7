"""ioredis and Lettuce find the master through our sentinels, and go on writing when it is killed."""

import subprocess
from pathlib import Path

import pytest

from tests.clients.programs import TIMEOUT_S
from tests.miniredis.sentinel.cluster import cluster_of
from tooling.processes.redis_ha import SENTINELS

HERE = Path(__file__).parent
PROGRAMS = {
    "ioredis": ["node", f"{HERE}/redis/failover.js"],
    "lettuce": ["java", "-cp", f"{HERE}/lettuce/jars/*", f"{HERE}/LettuceFailover.java"],
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_client_goes_on_writing_after_a_failover(name, tmp_path):
    with cluster_of(tmp_path, real=(), password="secret") as cluster:
        command = [*PROGRAMS[name], "secret", *(str(cluster.port(number)) for number in SENTINELS)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            try:
                assert client.stdout.readline() == "written\n"
                cluster.children[1].kill()
                assert client.communicate("\n", TIMEOUT_S)[0] == "2\n"
            finally:
                client.kill()
