"""A lab in a user's project: its folder, its mini.toml, and its growth."""

import os
import shutil
import signal
import socket
import subprocess
import tomllib
from pathlib import Path

import pytest
import redis

from lab.project.mini_toml import ProjectError, read_project
from lab.run.plan import Wanted, plan_of
from tests.waiting import until
from tooling.processes.child import environment, free_ports, our_program
from tooling.processes.redis import redis_answers


@pytest.mark.processes
def test_a_lab_grows_is_found_from_below_and_ends_with_its_folder(mini, tmp_path, monkeypatch):
    data = tmp_path / "data"
    data.mkdir()
    (data / "mine.csv").touch()
    assert f"{data} has files of your own" in mini.run("up -d redis --port redis=0").stderr
    subprocess.run(["git", "init", "-q"], check=True)
    assert subprocess.check_output(["git", "status", "--short", "-uall"], text=True) == "?? data/mine.csv\n"

    # Growth.
    assert "`mini start demo` adds it" in mini.refusal("kill demo-1")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert "is taken" in mini.refusal(f"up -d rabbit --strict-ports --port rabbit={taken.getsockname()[1]}")
    rows = mini.rows("up -d demo --port demo=0")
    assert list(rows) == ["redis", "demo-1", "demo-2", "demo-3"]
    assert mini.rows("up -d redis demo") == rows

    # Several names, and what the verbs refuse, from a folder below.
    (tmp_path / "src").mkdir()
    monkeypatch.chdir(tmp_path / "src")
    assert "no server is called 'demo-4'" in mini.refusal("kill demo-1 demo-4")
    assert "can grow, up to kafka-5 and kv-9" in mini.refusal("start demo-4")
    assert [row["killed"] for row in mini.rows("kill demo-1 demo-3").values()] == [False, True, False, True]
    assert mini("status").count("killed") == 2
    assert "`mini pause redis` makes it silent" in mini.refusal("partition redis")
    mini("pause redis")
    assert "`mini resume redis`" in mini.refusal("start redis")
    assert [event["text"] for event in mini.events("demo-3")][-1] == "Killed demo-1 and demo-3 with SIGKILL"

    # Ctrl-Z.
    pid = int((data / "lab.lock").read_text())
    os.kill(pid, signal.SIGTSTP)
    until(lambda: "is suspended; type `fg`" in mini.run("ps").stderr)
    until(lambda: os.kill(pid, signal.SIGCONT) or mini.run("resume redis").exit_code == 0)

    # A line that is logged during the deletion creates its file again, and that folder then cannot be removed.
    until(lambda: shutil.rmtree(data, ignore_errors=True) or not data.exists())
    until(lambda: not redis_answers(rows["redis"]["port"]))
    assert mini("down") == f"nothing runs in {tmp_path / 'src' / 'data'}, because that folder does not exist\n"
    assert not data.exists()


@pytest.mark.processes
def test_the_verbs_find_a_cluster_that_runs_alone(mini):
    words = "kafka", "cluster", "--brokers=1", f"--base-port={free_ports(0, 2)}"
    with subprocess.Popen(our_program("cli.main", *words), env=environment(), stdout=subprocess.DEVNULL) as cluster:
        try:
            until(lambda: mini.run("wait --timeout 0").exit_code == 0)
            assert mini("kill kafka-1") == "kafka-1: gone, by SIGKILL\n"
            assert Path("data/kafka-cluster/1/meta.properties").exists()
        finally:
            cluster.terminate()


@pytest.mark.processes
def test_a_kafka_cluster_that_runs_alone_grows_by_brokers_and_keeps_its_topics(mini):
    base_port = free_ports(0, 4)
    at = f"--bootstrap-server 127.0.0.1:{base_port}"
    for brokers in 1, 2:
        command = our_program("cli.main", "kafka", "cluster", f"--brokers={brokers}", f"--base-port={base_port}")
        with subprocess.Popen(command, env=environment(), stdout=subprocess.DEVNULL) as cluster:
            try:
                until(lambda: cluster.poll() is not None or mini.run("wait --timeout 0").exit_code == 0)
                mini(f"kafka topics create on-{brokers} --replication-factor {brokers} {at}")
                assert "on-1" in mini(f"kafka topics list {at}")
            finally:
                cluster.terminate()


PROJECT = """
[redis]
port = 0
settings = { maxmemory = "10mb", appendonly = false }

[kafka]
port = 0
nodes = 1
topics.orders = { partitions = 2, settings = { retention.ms = 5000 } }

[rabbit]
port = 0
queues.jobs = { arguments = { x-max-length = 5 } }
"""


@pytest.mark.processes
def test_mini_toml_names_servers_settings_topics_and_queues(mini):
    Path("mini.toml").write_text(PROJECT)
    rows = mini.rows("up -d")
    assert list(rows) == ["redis", "kafka-1", "rabbit"]
    with redis.Redis(port=rows["redis"]["port"], decode_responses=True) as client:
        assert client.config_get("maxmemory", "appendonly") == {"maxmemory": "10485760", "appendonly": "no"}
    described = mini("kafka topics describe orders")
    assert "PartitionCount: 2" in described and "retention.ms=5000" in described
    assert "jobs" in mini(f"rabbit queues --api http://127.0.0.1:{rows['rabbit']['other_ports']['management']}")
    mini("down")

    Path("mini.toml").write_text(PROJECT.replace("nodes = 1", "nodes = 3"))
    assert "kafka: was bootstrapped with 1 node" in mini.refusal("up -d kafka")
    Path("data/kafka.nodes").write_text("")  # as after a power failure
    assert "kafka: was bootstrapped with 1 node" in mini.refusal("up -d kafka")
    Path("mini.toml").write_text(PROJECT.replace("\n\n[rabbit]", "\ntopics.more = { replicas = 2 }\n[rabbit]"))
    assert "mini.toml, line 10: kafka.topics.more: " in mini.refusal("up -d kafka")

    # The broker creates its default user only at its first start.
    Path("mini.toml").write_text(PROJECT + 'settings = { default_user = "ann", default_pass = "secret" }')
    started = mini.run("up -d rabbit")
    assert started.exit_code == 0
    assert "rabbit: Not applied, because the folder has its users already" in started.stderr
    assert "rabbit: WARNING: no exchange or queue was declared, because the user 'ann'" in started.stderr


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("[reddis]", ", line 1: reddis: unknown; do you mean redis?"),
        (
            "[cache]\nport = 6390",
            ", line 1: cache: a server with a name of your own needs a `kind`, which is one of redis",
        ),
        ("[redis]\nnodes = 2", ", line 2: redis.nodes: unknown"),
        (
            "[kafka]\ntopics.a = { replication_factor = 3 }",
            ", line 2: kafka.topics.a.replication_factor: unknown; the keys here are partitions, replicas, settings",
        ),
        ("[kv]\n\nnodes = 0", ", line 3: kv.nodes: expected 1 to 9, not 0"),
        ("[redis.settings]\nmaxmemroy = 1", ", line 2: redis.settings.maxmemroy: unknown; do you mean maxmemory?"),
        ("[redis.settings]\nport = 1", ", line 2: redis.settings.port: the lab sets this"),
        ('[kafka.settings]\n\n"num.partitions" = "many"', ", line 3: kafka.settings.num.partitions: "),
        ('[kafka]\ntopics = ["a"]', ", line 2: kafka.topics: expected a table"),
        ("[rabbit.queues]\njobs = { durabel = true }", ", line 2: rabbit.queues.jobs.durabel: unknown; do you mean"),
        ("[lb.settings]\nadmin_port = 1", ", line 2: lb.settings.admin_port: the lab sets this"),
        ("[kafka]\ntopics.a.b = {}", ", line 2: kafka.topics.a.b: unknown; a name with dots needs quotes"),
        (
            "[rabbit.queues.a.b]",
            ', line 1: rabbit.queues.a.b: unknown; a name with dots needs quotes, as in queues."a.b"',
        ),
        ("[redis]\nport =", ": Invalid value (at end of document)"),
    ],
)
def test_a_mistake_in_mini_toml_is_told_with_its_line(tmp_path, content, message):
    (tmp_path / "mini.toml").write_text(content)
    with pytest.raises(ProjectError) as caught:
        read_project(tmp_path / "mini.toml")
    assert str(caught.value).startswith(f"{tmp_path / 'mini.toml'}{message}")


@pytest.mark.parametrize(
    ("encoding", "message"),
    [
        ("utf-16", "line 1 holds the byte 0xff, which is not text in UTF-8: save it as UTF-8"),
        ("windows-1252", "line 2 holds the byte 0xe9, which is not text in UTF-8: save it as UTF-8"),
    ],
)
def test_a_mini_toml_in_another_encoding_is_refused_with_advice(tmp_path, encoding, message):
    file = tmp_path / "mini.toml"
    file.write_text("[redis]\n# café\n", encoding)
    with pytest.raises(ProjectError) as caught:
        read_project(file)
    assert str(caught.value) == f"{file}: {message}"


def test_a_mini_toml_may_have_a_byte_order_mark_and_the_line_ends_of_windows(tmp_path):
    file = tmp_path / "mini.toml"
    file.write_text("[redis]\n# café\nport = 6380\n", "utf-8-sig", newline="\r\n")
    assert read_project(file).chosen == ("redis",)
    assert tomllib.loads(plan_of(Wanted(files=[str(file)]), print).toml) == {"redis": {"port": 6380}}


def test_the_login_is_found_in_an_acl_file_with_a_byte_order_mark(tmp_path):
    (tmp_path / "users.acl").write_text("user default on >secret ~* +@all\n", "utf-8-sig")
    (tmp_path / "mini.toml").write_text('[redis.settings]\naclfile = "users.acl"\n')
    servers = {server.name: server for server in read_project(tmp_path / "mini.toml").servers}
    assert servers["redis"].login.password == "secret"


@pytest.mark.parametrize(
    ("server", "line", "options"),
    [
        ("kv", "n_val = 2", "--n-val 2"),
        ("kv", "allow_mult = true", "--allow-mult true"),
        ("lb", "fast_paths = false", "--fast-paths false"),
        ("rabbit", "default_user = 'ann'", "--default_user ann"),
        ("redis", "requirepass = 'true'", "--requirepass true"),
        ("redis", "appendonly = 'true'", "--appendonly yes"),
        ("redis", "appendfsync = false", "--appendfsync no"),
    ],
)
def test_a_setting_in_mini_toml_reaches_its_server_as_meant(tmp_path, server, line, options):
    (tmp_path / "mini.toml").write_text(f"[{server}.settings]\n{line}")
    servers = read_project(tmp_path / "mini.toml").servers
    assert {each.name: " ".join(each.options) for each in servers if each.options} == {server: options}
