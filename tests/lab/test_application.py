"""The user's own processes as nodes of the lab, and the balancer with the project's own lb.toml."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import psutil
import pytest

from lab import control
from lab.project.examples import EXAMPLES, SOURCES, application_of
from lab.project.mini_toml import ProjectError, read_project
from lab.servers import with_dependencies
from mini_infra.testing import ServerError
from tests.lab.projects import LB_TOML, UP, WEB, command, has_ended, write_shop
from tests.waiting import until
from tooling.processes.child import environment, our_program

PARENT = """
import os, subprocess, time
plain = subprocess.Popen(["sleep", "600"])
without_variables = subprocess.Popen(["sleep", "600"], env={"PATH": os.defpath})
in_own_session = subprocess.Popen(["sleep", "600"], start_new_session=True)
time.sleep(600)
"""
EDGE_TOML = """
[[listeners]]
listen = "{edge.port}"
pool = "origin"

[pools.origin]
backends = ["127.0.0.1:{lb.port}"]
"""
UP_SHOP = f"{UP} --port redis=0 --port lb=0"


def get(url, timeout=30):
    with build_opener(ProxyHandler({})).open(url, timeout=timeout) as response:
        return json.load(response)


# Reading


@pytest.mark.parametrize(
    ("table", "message"),
    [
        ("", "needs a `command`"),
        ('command = ""', "expected a program"),
        ("command = [1]", "expected text"),
        ('command = "a \'b"', "No closing quotation"),
        ('command = "a && b"', "no shell runs it, so `&&`"),
        ('command = "A=1 b"', "begin with `env`"),
        ('command = "a\\u0000"', "NUL"),
        ('command = "a {reddis.port}"', "do you mean {redis.port}"),
        ('command = "a {web.port}"', "{web.port} is no port, because [web] has neither {port} nor `port`"),
        ('command = "a {web-1.port}"\nnodes = 2', "because [web] has neither"),
        ('command = "a --bind 127.0.0.1:$PORT"', "`$PORT` has no meaning; write {port}"),
        ('command = "a --workers ${N:-2}"', "`${N` has no meaning"),
        ('command = "a 2>/dev/null"', "`2>/dev/null` has no meaning"),
        ('command = "sleep 1; a"', "`;` has no meaning"),
        ('command = "sleep\\u00a0100"', "it has a no-break space"),
        ('command = "a {port}"\nonce = true', "cannot have a port"),
        ('command = "a {db.port}"\nonce = true\n[db]\nkind = "command"\ncommand = "b {port}"', "move [db] above [web]"),
        ('command = "a"\nstop_signal = "SIGSTOP"', "expected one of SIGTERM, SIGINT"),
        ('command = "a"\nlinks = ["reddis"]', "do you mean redis"),
        ('command = "a"\nlinks = ["web"]', "web has no port"),
        ('command = "a"\nlinks = ["redis-ha"]', "would go around a relay"),
        ('command = "a"\nlinks = ["redis-cluster"]', "would go around a relay"),
        ('command = "a"\nlinks = ["broker"]\n[broker]\nkind = "kafka"', "would go around a relay"),
        ('command = "a localhost:6379"\n[redis]', "write {redis.port}"),
        ('command = "a"\nnodes = 2\n[web-2]\nkind = "redis"', "choose another name"),
        ('command = "a"\n[kafka-2]\nkind = "command"\ncommand = "a"', "choose another name"),
        ('command = "a"\n["a/b"]\nkind = "command"\ncommand = "a"', "choose another name"),
    ],
)
def test_a_wrong_command_is_refused_with_its_line(tmp_path, table, message):
    (tmp_path / "mini.toml").write_text(f'[web]\nkind = "command"\n{table}\n')
    with pytest.raises(ProjectError, match=r"mini.toml, line \d") as refusal:
        read_project(tmp_path / "mini.toml")
    assert message in str(refusal.value)


def test_a_text_is_split_into_words_and_its_quotes_hold(tmp_path):
    (tmp_path / "mini.toml").write_text("""[web]\nkind = "command"\ncommand = "a 'b c' '|' --d='e > f'"\n""")
    (web,) = with_dependencies(["web"], read_project(tmp_path / "mini.toml").servers)
    assert web.program.words == ("a", "b c", "|", "--d=e > f")


@pytest.mark.parametrize("word", ["Outer$Inner", "pa$word", "#", "^a.*$", "a->b", "a;b", '"$HOME"', "'$PORT'", r"\;"])
def test_what_only_resembles_shell_syntax_is_an_argument(tmp_path, word):
    (tmp_path / "mini.toml").write_text(f'[web]\nkind = "command"\ncommand = {json.dumps(f"a {word}")}\n')
    (web,) = with_dependencies(["web"], read_project(tmp_path / "mini.toml").servers)
    assert web.program.words == ("a", word.strip("'\"\\"))


@pytest.mark.parametrize(
    ("right", "wrong", "message"),
    [
        ('pool = "web"', 'pool = "wbe"', "lb.toml, line 7"),
        ("{web-2.port}", "{web-3.port}", "{web-3.port} is no port"),
        ("{redis.port}", "6379", "write {redis.port}"),
        ('"{lb.port}"', "8080", 'write listen = "{lb.port}"'),
    ],
)
def test_a_mistake_in_lb_toml_is_refused_by_a_dry_run(mini, tmp_path, right, wrong, message):
    write_shop(tmp_path)
    assert "[web]" in mini("run --dry-run")
    (tmp_path / "lb.toml").write_text(LB_TOML.replace(right, wrong))
    assert message in mini.refusal("run --dry-run")


@pytest.mark.parametrize(
    ("table", "message"),
    [
        ("[edge]", "needs a `config`"),
        ('[edge]\nconfig = "absent.toml"', "absent.toml"),
        ('[front]\nconfig = "edge.toml"', 'write listen = "{front.port}"'),
        ('[edge]\nconfig = "edge.toml"\nlinks = ["bl"]', "bl is no table"),
        ('[kafka-2]\nconfig = "edge.toml"', "choose another name"),
    ],
)
def test_a_wrong_balancer_is_refused_with_its_line(tmp_path, table, message):
    (tmp_path / "edge.toml").write_text(EDGE_TOML)
    (tmp_path / "mini.toml").write_text(f'{table}\nkind = "lb"\n')
    with pytest.raises(ProjectError, match=r"mini.toml, line \d") as refusal:
        read_project(tmp_path / "mini.toml")
    assert message in str(refusal.value)


def test_the_file_of_another_user_runs_no_command(mini, tmp_path, monkeypatch):
    (tmp_path / "mini.toml").write_text(command("worker", "-c", "open('ran', 'w')"))
    monkeypatch.setattr(os, "getuid", lambda: tmp_path.stat().st_uid + 1)
    assert "belongs to another user" in mini.refusal(UP)
    assert [path.name for path in tmp_path.iterdir()] == ["mini.toml"]


def test_an_example_on_a_server_of_the_users_starts_none_and_gets_no_address_as_an_argument():
    (chat,) = (server for server in application_of("chat", {"redis": "redis://:secret@host"}) if server.program)
    assert chat.beside == ()
    assert chat.program.variables["REDIS_URL"] == "redis://:secret@host"
    assert "secret" not in " ".join(chat.program.words)


def test_each_folder_of_the_examples_is_listed():
    assert sorted(EXAMPLES) == sorted(file.parent.name for file in SOURCES.glob("*/mini.toml"))


# Running


@pytest.mark.processes
def test_two_labs_of_a_project_each_have_their_own_service_behind_their_own_balancer(mini, tmp_path, monkeypatch):
    write_shop(tmp_path)
    (tmp_path / "below").mkdir()
    monkeypatch.chdir(tmp_path / "below")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    for data in (tmp_path / "one", tmp_path / "two"):
        rows = mini.rows(f"{UP_SHOP} --data {data}")
        assert sorted(rows) == ["lb", "redis", "web-1", "web-2"]
        answers = [get(rows["lb"]["url"]) for _ in range(2)]
        assert {each["MINI_NODE"] for each in answers} == {"web-1", "web-2"}
        for each in answers:
            assert (each["REDIS_URL"], each["LB_URL"]) == (rows["redis"]["url"], rows["lb"]["url"])
            assert (each["MINI_DATA"], each["folder"]) == (str(data), str(tmp_path))
            assert each["words"] == [f"$HOME; {rows['redis']['port']}"]
            assert "PYTHONPATH" not in each
        monkeypatch.setenv("REDIS_URL", rows["redis"]["url"])  # as after `eval "$(mini env)"`
    assert (tmp_path / "lb.toml").read_text() == LB_TOML

    monkeypatch.setenv("MINI_DATA", str(data))
    mini("kill web-1")
    assert {get(rows["lb"]["url"])["MINI_NODE"] for _ in range(2)} == {"web-2"}
    mini("start web-1")
    assert "GET /" in mini("logs web")
    assert "no server is called" in mini.refusal("start chat-lb")  # the dashboard sends the same request
    assert "this lab has none" in mini.refusal("experiment lb-retries")

    (tmp_path / "lb.toml").write_text(LB_TOML.replace(', "127.0.0.1:{web-2.port}"', ""))
    mini("lb reload")
    until(lambda: {get(rows["lb"]["url"])["MINI_NODE"] for _ in range(4)} == {"web-1"})


@pytest.mark.processes
def test_balancers_stand_before_each_other_and_their_links_can_be_cut(mini, tmp_path):
    write_shop(tmp_path)
    (tmp_path / "edge.toml").write_text(EDGE_TOML)
    (tmp_path / "front.toml").write_text(EDGE_TOML.replace("{edge.", "{front.").replace("{lb.", "{edge."))
    tables = "".join(f'[{name}]\nkind = "lb"\nconfig = "{name}.toml"\n' for name in ("front", "edge"))
    shop = (tmp_path / "mini.toml").read_text().replace("[lb]", f'{tables}[lb]\nkind = "lb"')
    (tmp_path / "mini.toml").write_text(shop)
    rows = mini.rows(UP_SHOP)
    assert get(rows["front"]["url"])["LB_URL"] == rows["lb"]["url"]
    assert rows["lb"]["address"] in mini("lb status --address edge")
    assert rows["web-1"]["address"] in mini("lb status")

    (tmp_path / "mini.toml").write_text(shop.replace("[lb]", 'links = ["lb"]\n[lb]'))
    assert mini.rows(UP)["lb"]["pid"] == rows["lb"]["pid"]
    assert mini("partition edge") == "edge: cut off from lb\n"
    with pytest.raises(TimeoutError):
        get(rows["edge"]["url"], timeout=0.2)
    assert get(rows["lb"]["url"])
    mini("heal")
    assert get(rows["edge"]["url"])

    mini("stop lb edge front")
    events = mini("events")
    assert re.findall(r"Started (lb|edge|front)", events)[:3] == ["lb", "edge", "front"]
    assert re.findall(r"Asked (\w+) to stop", events)[-3:] == ["front", "edge", "lb"]


@pytest.mark.processes
def test_an_experiment_sends_nothing_to_a_service_of_the_users_although_the_demo_backends_run(mini, tmp_path):
    write_shop(tmp_path)
    with open("mini.toml", "a") as file:
        file.write("[demo]\n")
    mini(f"{UP_SHOP} --port demo=0")
    assert "demo-1 is not a backend of lb" in mini.run("experiment lb-retries").output
    assert not Path("posted").exists()


@pytest.mark.processes
def test_the_children_of_a_command_share_its_fate(mini, tmp_path):
    (tmp_path / "mini.toml").write_text(command("worker", "-c", PARENT))

    def family():
        parent = psutil.Process(mini.rows()["worker"]["pid"])
        until(lambda: [child.name() for child in parent.children()] == ["sleep"] * 3)
        return [parent, *parent.children()]

    mini(UP)
    assert mini.rows()["worker"]["port"] is None
    for verb in ("kill", "stop"):
        processes = family()
        mini(f"{verb} worker")
        assert all(map(has_ended, processes))
        mini("start worker")

    processes = family()
    processes[0].kill()  # the program ends by itself
    until(lambda: all(map(has_ended, processes)))
    mini("start worker")

    processes = family()
    mini("pause worker")
    until(lambda: all(each.status() == psutil.STATUS_STOPPED for each in processes))
    os.kill(control.ask(tmp_path / "data", "ps")["pid"], signal.SIGKILL)
    until(lambda: all(map(has_ended, processes)))


@pytest.mark.processes
def test_a_command_behind_a_shell_finishes_its_shutdown_while_the_servers_still_run(mini, tmp_path):
    (tmp_path / "worker.py").write_text(
        "import os, signal, socket, time\n"
        "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])\n"
        "open('waits', 'w').close()\n"
        "signal.sigwait([signal.SIGTERM])\n"
        "time.sleep(0.5)\n"
        "socket.create_connection(('127.0.0.1', int(os.environ['REDIS_PORT'])))\n"
        "print('has reached redis')\n"
    )
    words = json.dumps(["sh", "-c", '"$0" worker.py; true', sys.executable])
    (tmp_path / "mini.toml").write_text(f'[redis]\n[worker]\nkind = "command"\ncommand = {words}\n')
    mini(f"{UP} --port redis=0")
    until(Path("waits").exists)
    mini("down")
    assert "has reached redis" in mini("logs worker")


@pytest.mark.processes
def test_a_lab_keeps_its_ports_while_they_are_free(mini, tmp_path):
    (tmp_path / "web.py").write_text(WEB)
    (tmp_path / "mini.toml").write_text(command("web", "web.py", "{port}"))

    def port_of_a_start():
        port = mini.rows(UP)["web"]["port"]
        mini("down")
        return port

    first = port_of_a_start()
    assert port_of_a_start() == first
    with socket.create_server(("127.0.0.1", first)):
        second = port_of_a_start()
    assert second != first
    assert port_of_a_start() == second


@pytest.mark.processes
@pytest.mark.parametrize("verb", ["run", "trace --no-browser"])
def test_a_run_and_a_trace_start_the_same_file(tmp_path, verb):
    write_shop(tmp_path)
    client = ["sh", "-c", 'mini kill web-1 && curl -s --noproxy "*" "$LB_URL"']
    words = our_program("cli.main", *verb.split(), "--port=redis=0", "--port=lb=0", "--", *client)
    ran = subprocess.run(words, cwd=tmp_path, env=environment(), capture_output=True, text=True, timeout=120)
    assert ran.returncode == 0, ran.stderr
    assert '"MINI_NODE": "web-2"' in ran.stdout


@pytest.mark.processes
def test_a_trace_draws_a_request_on_the_link_of_a_balancer_once(tmp_path):
    (tmp_path / "mini.toml").write_text('[edge]\nkind = "lb"\nconfig = "edge.toml"\nlinks = ["lb"]\n')
    (tmp_path / "edge.toml").write_text(EDGE_TOML)
    client = ["sh", "-c", 'curl -s --noproxy "*" "127.0.0.1:$(mini port edge)/once"']
    words = our_program("cli.main", "trace", "--no-browser", "--port=lb=0", "--port=demo=0", "--", *client)
    ran = subprocess.run(words, cwd=tmp_path, env=environment(), capture_output=True, text=True, timeout=120)
    assert ran.stderr.count("GET /once") == 3, ran.stderr  # to the edge, to lb, and to a demo backend


@pytest.mark.processes
def test_the_fixture_takes_the_same_lb_toml(mini, tmp_path, mini_lb):
    write_shop(tmp_path)
    ports = {name: row["port"] for name, row in mini.rows(f"{UP} --port redis=0 web").items()}
    balancer = mini_lb(config="lb.toml", ports=ports)
    assert {get(balancer.url)["MINI_NODE"] for _ in range(2)} == {"web-1", "web-2"}
    with pytest.raises(ServerError, match=r"has \{web-2.port\}; give each port"):
        mini_lb(config="lb.toml", ports={"redis": 1, "web-1": 2})


@pytest.mark.processes
def test_a_copy_of_an_example_runs_under_any_name(mini, tmp_path, monkeypatch):
    shutil.copytree(SOURCES / "chat", tmp_path / "mine")
    monkeypatch.chdir(tmp_path / "mine")
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    assert get(mini.rows(f"{UP_SHOP} --port chat=0")["lb"]["url"] + "/health")
