"""`mini kv start` as a program: its options, its wrong starts, and a folder of format 1."""

import shutil
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.main import main as mini
from kvstore.main import PROGRAM, main, normalised
from serving.program import load
from serving.readers import read_arguments
from tooling.processes.child import ROOT, free_port, our_program
from tooling.processes.kv import Cluster, http

FORMAT_1 = Path(__file__).parent / "format_1"
TEXT = {"Content-Type": "text/plain"}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_the_file_may_come_last_and_flags_win_over_it(tmp_path, encoding):
    text = 'n_val = 5\r\nw = "all"\r\nr = 1\r\njoin = ["a:1", "[::1]:2"]\r\n[dial]\r\nn2 = "relay:9"\r\n'
    (tmp_path / "kv.toml").write_text(text, encoding)
    words = ["--allow-mult", "--r=4", "--join", "3", "b:4", str(tmp_path / "kv.toml")]
    settings = load(PROGRAM, read_arguments(normalised(words)), {"MINI_KV_SYNC": "always"})
    assert (settings.n_val, settings.w, settings.r, settings.allow_mult, settings.sync) == (5, "all", 4, True, "always")
    assert (settings.join, settings.dial) == (
        (("a", 1), ("::1", 2), ("127.0.0.1", 3), ("b", 4)),
        (("n2", ("relay", 9)),),
    )


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("--w 4", "more than n-val"),
        ("--r none", "must be an integer"),
        ("--name ../up", "a name has"),
        ("--http 70000", "host:port"),
        ("--port 70000", "host:port"),
        ("--join a..b:1", "host:port"),
        ("--dial 7102", "name=host:port"),
        ("--peer 0.0.0.0:7101", "--advertise"),
        ("--peer=", "must not be empty"),
        ("--peer= --advertise 7101", "must not be empty"),
        ("--gossip-interval 0", "from 0.01"),
        ("--requirepass x", "no such option"),
    ],
)
def test_a_wrong_option_is_one_line(capsys, words, told):
    assert main(words.split()) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert told in line


def refused(folder, *words):
    """Return the exit code and the log of a node that must not start."""
    command = our_program("cli.main", "kv", "start", "--http=0", "--resp=0", "--peer=0", f"--dir={folder}", *words)
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, env={"PYTHONPATH": str(ROOT)})
    assert "Traceback" not in ended.stdout + ended.stderr
    return ended.returncode, ended.stdout


@pytest.mark.processes
def test_a_node_that_cannot_be_a_member_says_why_and_leaves_the_ring_as_it_was(tmp_path):
    with Cluster(tmp_path, 1) as cluster:
        ports = cluster.ports["n1"]
        for folder, words, code, told in (
            ("n1", [], 1, "Another node is using"),
            ("n1.log", [], 1, "Cannot use"),
            ("twin", [], 1, "choose another --name"),
            ("other", ["--name=n2", "--n-val=2"], 1, "founded with --n-val 3"),
            ("taken", ["--name=n2", f"--http={ports.http}"], 2, str(ports.http)),
            ("taken", ["--name=n3"], 1, "belongs to the node n2"),
        ):
            ended_with, log = refused(tmp_path / folder, f"--join={ports.peer}", *words)
            assert (ended_with, told in log) == (code, True), log
        assert cluster.stats("n1")["ring_version"] == 1


@pytest.mark.processes
def test_data_without_its_state_is_refused(tmp_path):
    state = shutil.copytree(FORMAT_1, tmp_path / "n1") / "node.state"
    state.write_bytes(state.read_bytes()[:-1])
    assert "is damaged" in refused(state.parent)[1]
    state.unlink()
    assert "has data but no node.state" in refused(state.parent)[1]


@pytest.mark.processes
def test_a_copied_folder_does_not_join_its_running_original(tmp_path):
    with Cluster(tmp_path, 1) as cluster:
        shutil.copytree(tmp_path / "n1", tmp_path / "copy")
        code, log = refused(tmp_path / "copy", f"--join={cluster.ports['n1'].peer}")
        assert (code, "This folder is a copy, and the original n1 runs" in log) == (1, True), log


@pytest.mark.processes
def test_an_old_folder_that_lacks_a_data_file_is_refused_with_the_flag_that_opens_it(tmp_path):
    (shutil.copytree(FORMAT_1, tmp_path / "n1") / "bitcask" / "00000002.data").unlink()
    code, log = refused(tmp_path / "n1")
    assert (code, "00000002.data is missing" in log, "--accept-data-loss" in log) == (1, True, True)
    with Cluster(tmp_path, 1, ["--accept-data-loss"]) as cluster:
        assert cluster.stats("n1")["damaged_records"] == 1


@pytest.mark.processes
def test_a_folder_of_format_1_opens_whole_and_its_node_can_hand_everything_over(tmp_path):
    shutil.copytree(FORMAT_1, tmp_path / "n1")
    cluster, admin = Cluster(tmp_path, 2), free_port()
    cluster.children["n2"].command.append(f"--admin-port={admin}")
    with cluster:
        assert CliRunner().invoke(mini, ["kv", "leave", "--node", str(cluster.ports["n1"].http)]).exit_code == 0
        assert cluster.children["n1"].stop() in (0, -15)

        def get(key):
            return http(
                ("127.0.0.1", cluster.ports["n2"].http),
                "GET",
                f"/buckets/carts/keys/{key}",
                b"",
                {"Accept": "multipart/mixed"},
            )

        assert [get(number).values() for number in range(20)] == [[b"value-%d" % number] for number in range(20)]
        assert (get("both").values(), get("deleted").status) == ([b"milk", b"tea"], 404)
        assert b"kvstore_node_gets_total 22.0" in http(("127.0.0.1", admin), "GET", "/metrics").body
        assert (cluster.stats("n2")["ring_members"], cluster.children["n2"].stop()) == (["n2"], 0)
    assert cluster.tracebacks() == []


@pytest.mark.processes
def test_a_request_with_a_timeout_ends_while_a_replica_is_frozen(tmp_path):
    with Cluster(tmp_path, 2, ["--failure-timeout", "600", "--request-timeout", "600"]) as cluster:
        cluster.children["n2"].pause()
        answer = http(("127.0.0.1", cluster.ports["n1"].http), "PUT", "/buckets/b/keys/k?timeout=50", b"v", TEXT)
        assert (answer.status, answer.body) == (503, b"request timed out\n")
