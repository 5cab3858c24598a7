"""`mini rabbit rescue` on the folders of a released cluster.  clusters.py says how they were written."""

import shutil
from contextlib import closing

import pytest
from click.testing import CliRunner

from cli.rabbit import rabbit
from durable.real_disk import RealDisk
from mini_infra.testing import Rabbit
from tests.released.rig import unpack
from tests.released.stores import IN_RABBIT, channel_of, ports_of, read_rabbit

pytestmark = pytest.mark.processes


@pytest.fixture
def data(tmp_path):
    unpack("9f6d6358", "rabbit-cluster", tmp_path)
    return tmp_path / "data"


def files_of(folder):
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def rescue(*words):
    result = CliRunner().invoke(rabbit, ["rescue", *map(str, words)], catch_exceptions=False)
    return result.exit_code, result.output


def test_a_single_node_serves_all_that_the_home_of_the_classic_queues_had_and_that_folder_is_unchanged(data):
    before = files_of(data)
    with Rabbit() as server:
        server.kill()
        shutil.rmtree(server.folder)
        assert rescue(data / "rabbit-1", server.folder)[0] == 0
        assert (files_of(data), server.folder.stat().st_mode & 0o077) == (before, 0)
        server.restart()
        assert read_rabbit(*ports_of(server)) == IN_RABBIT | {"policies": IN_RABBIT["policies"] | {"tail": None}}
        channel = channel_of(server.port)
        assert [channel.basic_get("tail")[2] for _ in range(3)] == [b"held", b"ready", None]


def test_another_member_names_the_queues_that_it_does_not_have(data):
    code, said = rescue(data / "rabbit-2", data / "new")
    rows = [line.split()[1:] for line in said.splitlines() if line.startswith("bank")]
    assert (code, rows) == (0, [["classic", "0"], ["quorum", "4"], ["tail", "2"], ["urgent", "0"]])
    assert said.count("are only on rabbit-1") == 2


@pytest.mark.parametrize(
    ("survivor", "new", "lost", "reason"),
    [
        ("rabbit-1", "rabbit-2", "", "must be a new folder"),
        ("rabbit-1", "rabbit-1/new", "", "must be a new folder"),
        ("rabbit-1/classic", "new", "", "it has no member.json"),
        ("rabbit-3", "new", "", "stop its node first"),
        ("rabbit-1", "new", "raft", "its Raft log is empty"),
        ("rabbit-1", "new", "raft/snapshots", "snapshot"),
        ("rabbit-1", "new", "classic/messages", "rabbit-1/classic/messages is missing"),
    ],
)
def test_a_refusal_says_why_and_leaves_nothing_behind(data, survivor, new, lost, reason):
    if lost:
        shutil.rmtree(data / survivor / lost)
    before = files_of(data)
    with closing(RealDisk().lock(f"{data}/rabbit-3/lock")):
        code, said = rescue(data / survivor, data / new)
    assert (code, files_of(data)) == (1, before) and reason in said


@pytest.mark.parametrize(
    ("lost", "said"),
    [
        ("classic", "are not in this folder"),
        ("classic/messages", "may lack messages"),
        ("raft/journal", "had lost its log"),
    ],
)
def test_what_is_left_of_a_corrupt_folder_is_rescued_and_the_loss_is_named(data, lost, said):
    shutil.rmtree(data / "rabbit-1" / lost)
    code, output = rescue(data / "rabbit-1", data / "new", "--accept-data-loss", "true")
    assert code == 0 and said in output
