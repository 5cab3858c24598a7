"""What mini.toml says about named servers, logins, paths and ports."""

import json
import re
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

from lab.project.mini_toml import ProjectError, read_project
from lab.project.named import Named, command_of
from lab.run.plan import Wanted, plan_of
from lab.run.servers import notices
from tests.lab.projects import UP, write
from tests.waiting import until
from tooling.processes.redis_queries import encoded


def server_in(folder, content, name, **how):
    (folder / "mini.toml").write_text(content)
    project = read_project(folder / "mini.toml", **how)
    return next(server for server in project.servers if server.name == name), project.warnings


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ('[a]\nkind = "redsi"', "do you mean redis?"),
        ('[a]\nkind = "redis"\nlines = ["replicaof x {b.port}"]', "{b.port} is no port of a table"),
        ('[a]\nkind = "redis"\nconfig = "none.conf"', "line 3: a.config: "),
        ('[a]\nkind = "redis"\nsettings.dir = "x"', "the lab sets this"),
        ('["../a"]\nkind = "redis"', "choose another name"),
        ('[kafka]\n[kafka-1]\nkind = "redis"', "choose another name"),
        ("[kafka.settings]\nnode.id = 0", 'with `kind = "kafka"` it is yours'),
    ],
)
def test_a_mistake_about_a_named_server_is_told(tmp_path, content, message):
    with pytest.raises(ProjectError) as caught:
        server_in(tmp_path, content, "a")
    assert message in str(caught.value)


@pytest.mark.parametrize(
    ("table", "url"),
    [
        ('kind = "redis"\nsettings.requirepass = "a/b"', "redis://default:a%2Fb@host"),
        ('kind = "redis"\nlines = ["user default off", "user ann on >pw +@all"]', "redis://ann:pw@host"),
        ('kind = "rabbit"\nlines = ["default_vhost = v"]', "amqp://guest:guest@host/v"),
        ('kind = "rabbit"\nsettings.load_definitions = "users.json"', "amqp://bob:pw@host/shop"),
    ],
)
def test_a_url_has_the_login_that_the_settings_give(tmp_path, table, url):
    users = [{"name": "ann", "password_hash": "x"}, {"name": "bob", "password": "pw"}]
    (tmp_path / "users.json").write_text(
        json.dumps({"users": users, "permissions": [{"user": "bob", "vhost": "shop"}]})
    )
    assert server_in(tmp_path, f"[a]\n{table}", "a")[0].login.url(url.partition(":")[0], "host") == url


@pytest.mark.parametrize("table", ["[redis]\nsettings.requirepass = 'pw'", "[redis-cluster]\npassword = 'pw'"])
@pytest.mark.parametrize(("reply", "is_ready"), [(b"-LOADING the dataset\r\n", False), (b"+PONG\r\n", True)])
def test_a_redis_with_a_password_is_ready_when_its_users_are_served(tmp_path, table, reply, is_ready):
    server, _ = server_in(tmp_path, table, table[1 : table.index("]")])

    def play_redis(listener):
        with listener.accept()[0] as client:
            if client.recv(100) == encoded(["AUTH", "pw"]):
                client.sendall(b"+OK\r\n" + reply)
                client.recv(100)
            else:
                client.sendall(b"-NOAUTH Authentication required.\r\n")

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as threads:
        threads.submit(play_redis, listener)
        assert server.answers(listener.getsockname()[1], timeout_s=60) == is_ready


def test_a_path_begins_at_the_file_but_mini_up_keeps_one_that_worked_and_warns(tmp_path, monkeypatch):
    content = '[rabbit]\nsettings.load_definitions = "d.json"'
    (tmp_path / "d.json").touch()
    (tmp_path / "src").mkdir()
    monkeypatch.chdir(tmp_path / "src")
    server, warnings = server_in(tmp_path, content, "rabbit")
    assert (server.options[1], warnings) == (str(tmp_path / "d.json"), ())
    Path("d.json").touch()
    server, (warning,) = server_in(tmp_path, content, "rabbit")
    assert server.options[1] == "d.json" and "`mini run` would use" in warning
    assert server_in(tmp_path, content, "rabbit", for_up=False)[0].options[1] == str(tmp_path / "d.json")


def test_a_run_has_only_the_written_ports(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("mini.toml").write_text('[redis]\n[redis-ha]\npassword = "pw"\nsentinel_port = 26000')
    ports = {server.name: server.port for server in plan_of(Wanted(), print).servers}
    sentinels = {"sentinel-1": 26000, "sentinel-2": 26001, "sentinel-3": 26002}
    assert ports == {"redis": 0, "ha-1": 0, "ha-2": 0, "ha-3": 0, **sentinels}


def test_another_program_on_the_usual_port_is_named_with_the_option():
    rows = [{"name": "cache", "server": "cache", "role": "redis", "port": 1, "other_ports": {}}]
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        (notice,) = notices(rows, {"redis": port})
        assert f"`--port cache={port}`" in notice
        assert not list(notices([rows[0] | {"port": port}], {"redis": port}))


@pytest.mark.processes
def test_mini_up_warns_of_what_it_does_not_honour_and_its_commands_use_the_login(mini, monkeypatch):
    monkeypatch.setenv("RABBITMQ_DEFAULT_USER", "ann")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        rabbit = '[rabbit]\nport = 0\nsettings = { default_user = "app", default_pass = "old" }\n'
        others = f'[redis]\nport = {port}\nsettings = {{ requirepass = "pw", daemonize = true }}\n[ratelimit]\nport = 0'
        Path("mini.toml").write_text(rabbit + others)
        said = mini.run("up -d --port page=0").stderr
    assert f"WARNING: mini.toml names port {port}" in said and "stays in the foreground" in said
    assert said.count("the lab ignores RABBITMQ_DEFAULT_USER") == 1
    assert "page for app, old" in mini.rows()["rabbit"]["connect"]
    mini("rabbit publish --declare --key jobs hello")
    assert "jobs" in mini("rabbit queues") and "master" in mini("redis status")
    assert json.loads(mini("ratelimit status --json"))["store"]["answers"]
    mini("down")
    Path("mini.toml").write_text(rabbit.replace("old", "new"))
    assert "rabbit: Not applied, because the folder has its users already" in mini.run("up -d --port page=0").stderr


@pytest.mark.processes
def test_a_replica_joins_its_running_master(mini):
    def replica(name, more=""):
        return f'[{name}]\nkind = "redis"\nlines = ["replicaof 127.0.0.1 {{db.port}}", "{more}"]\n'

    def has_copied(key):
        with redis.Redis(port=rows["db"]["port"]) as master, redis.Redis(port=rows["copy"]["port"]) as copy:
            master.set(key, 1)
            return until(lambda: copy.info("replication")["master_link_status"] == "up" and copy.get(key))

    masters = '[db]\nkind = "redis"\n[other]\nkind = "redis"\n'
    write(masters)
    mini(UP)
    write(replica("copy"), masters)
    rows = mini.rows(UP)
    assert has_copied("first")
    assert rows["copy"]["cluster"] == rows["db"]["cluster"]
    assert mini("partition copy") == "copy: cut off from db\n"
    mini("heal")

    # A newcomer that fails leaves the links of its peers alone.
    write(replica("copy"), masters, replica("broken", "maxmemory much"))
    assert "broken ended" in mini.refusal(UP)
    assert has_copied("second")

    watches = [f"sentinel monitor {name} 127.0.0.1 {{{name}.port}} 1" for name in ("db", "other")]
    write(replica("copy"), masters, f'[watcher]\nkind = "sentinel"\nlines = {json.dumps(watches)}\n')
    assert "which have started apart" in mini.refusal(UP)


@pytest.mark.processes
def test_a_replica_does_not_join_a_master_that_has_started_without_a_kind(mini):
    write("[redis]\nport = 0\n")
    mini(UP)
    write('[redis]\nkind = "redis"\n[copy]\nkind = "redis"\nlines = ["replicaof 127.0.0.1 {redis.port}"]\n')
    assert "redis has started without a `kind`" in mini.refusal(UP)


def test_a_broker_with_a_separate_controller_gets_the_replication_factors_that_fit(tmp_path):
    voters = {"controller.quorum.voters": ["9@127.0.0.1:{quorum.port}"]}
    own = {"process.roles": ["broker"], "offsets.topic.replication.factor": ["2"]}
    peers = [
        Named("log", "kafka", "", voters | own),
        Named("quorum", "kafka", "", voters | {"process.roles": ["controller"], "node.id": ["9"]}),
    ]
    ports = {"log": {"port": 1001, "controller": 1003}, "quorum": {"port": 1002}}
    command = " ".join(command_of("log", peers, tmp_path, ports, lambda name, purpose: ports[name][purpose]))
    factors = re.findall(r"([a-z]+)\S*\.replication\.factor[= ](\d)", command)
    assert factors == [("offsets", "2"), ("transaction", "1")]
