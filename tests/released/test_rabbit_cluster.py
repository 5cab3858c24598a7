"""The folders of a minirabbit cluster in every format open whole.  Each has a snapshot, and a log that goes on after it.

clusters.py says how they were written.  minirabbit_cluster_1.tar.xz is from 025d984f, shortly before the release 9f6d6358.
minirabbit_cluster_8.tar.xz is the rabbit-letters-cluster.tar.xz of 17d255cc, which has introduced the log format 8.
"""

import subprocess
from pathlib import Path

import pytest

from tests.released.clusters import BATCHED, LETTERS
from tests.released.rig import unpack
from tests.released.sources import since
from tests.released.stores import (
    IN_RABBIT,
    PRIORITIES_DELIVERED,
    RETURNED_IN_4_4,
    channel_of,
    check_blind_copy,
    guest_channel,
    read_priorities,
    read_rabbit,
    read_returned,
)
from tooling.processes.rabbit_cluster import Cluster


@pytest.mark.processes
@pytest.mark.parametrize(
    ("archive", "home"),
    [
        ("minirabbit_cluster_1.tar.xz", "."),
        *((f"folders_{release}/rabbit-cluster.tar.xz", "data") for release in since("0.3.0")),
    ],
)
def test_the_folders_of_each_format_open_whole(archive, home, tmp_path):
    subprocess.run(["tar", "--no-same-owner", "-xf", Path(__file__).parent / archive], cwd=tmp_path, check=True)
    assert all(list(folder.glob("raft/snapshots/*")) for folder in (tmp_path / home).iterdir())
    with Cluster(tmp_path / home) as cluster:
        port = cluster.ports["rabbit-2"]
        assert read_rabbit(port, cluster.management_ports["rabbit-2"]) == IN_RABBIT | {
            "policies": IN_RABBIT["policies"] | {"tail": None}
        }
        channel = channel_of(port)
        got = [channel.basic_get("tail") for _ in range(3)]
        assert [(method and method.redelivered, body) for method, _, body in got] == [
            (True, b"held"),
            (False, b"ready"),
            (None, None),
        ]
        if any(release in archive for release in since("0.5.0")):
            channel = guest_channel(port)
            assert {queue: [channel.basic_get(queue)[2] for _ in range(3)] for queue in BATCHED} == BATCHED
        if any(release in archive for release in since("0.17.0")):
            check_blind_copy(port)


@pytest.mark.processes
@pytest.mark.parametrize(
    "archive",
    ["minirabbit_cluster_8.tar.xz", *(f"folders_{each}/rabbit-letters-cluster.tar.xz" for each in since("0.18.0"))],
)
def test_the_dead_letters_that_waited_for_a_node_reach_it_once(archive, tmp_path):
    subprocess.run(["tar", "--no-same-owner", "-xf", Path(__file__).parent / archive], cwd=tmp_path, check=True)
    with Cluster(tmp_path / "data") as cluster:
        channel = guest_channel(cluster.ports["rabbit-1"])
        assert list(iter(lambda: channel.basic_get("dead")[2], None)) == LETTERS


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.6.0"))
def test_a_cluster_that_ran_as_4_2_keeps_its_priorities(release, tmp_path):
    unpack(release, "rabbit-4.2-cluster", tmp_path)
    with Cluster(tmp_path / "data", options=["--rabbitmq_version", "4.2"]) as cluster:
        for queue in ("snapshot", "tail"):
            assert read_priorities(cluster.ports["rabbit-2"], queue) == PRIORITIES_DELIVERED


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.18.0"))
def test_a_cluster_that_ran_as_4_4_keeps_its_priorities_and_both_counts(release, tmp_path):
    unpack(release, "rabbit-4.4-cluster", tmp_path)
    with Cluster(tmp_path / "data", options=["--rabbitmq_version", "4.4"]) as cluster:
        for queue in ("snapshot", "tail"):
            assert read_returned(cluster.ports["rabbit-2"], queue) == RETURNED_IN_4_4
