"""ioredis, Lettuce and go-redis count exactly through a resharding of our Redis Cluster, and go on after a failover."""

import subprocess
from pathlib import Path

from tests.miniredis.cluster.counting import count_through_resharding_and_failover

HERE = Path(__file__).parent


def test_ioredis():
    count_through_resharding_and_failover(["node", f"{HERE}/redis/cluster.js"])


def test_lettuce():
    count_through_resharding_and_failover(["java", "-cp", f"{HERE}/lettuce/jars/*", f"{HERE}/LettuceCluster.java"])


def test_go_redis(tmp_path):
    subprocess.run(
        ["go", "build", "-buildvcs=false", "-o", tmp_path / "counter", "."], cwd=HERE / "go-redis", check=True
    )
    count_through_resharding_and_failover([tmp_path / "counter"])
