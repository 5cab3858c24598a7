"""What `mini up` and `mini ps` show in a terminal, and that a pipe gets the commands with their addresses."""

import os
import pty
import select
import subprocess
import sys
from functools import partial

import pytest

from cli.up import show
from lab.overview import commands, first_screen, state_of, summary, table, table_in_terminal, tour_line
from lab.project.mini_toml import read_project
from lab.servers import ALL_SERVERS, SERVERS, with_dependencies
from tooling.processes.child import ROOT, environment, our_program

DEADLINE_S = 60
WHOLE_LAB = """\
server     try it with
redis      redis-cli -p 6379
kafka      mini kafka status
rabbit     mini rabbit publish --declare --key greetings hello
kv         mini kv ring
ratelimit  curl -i localhost:8429/auth
demo       curl localhost:8001
lb         curl localhost:8080

server     also
rabbit     page, as user guest with password guest: http://127.0.0.1:15672
kv         redis-cli -p 7001
lb         page: http://127.0.0.1:8404"""
MASTER_AND_REPLICA = """
[main]
kind = "redis"
[copy]
kind = "redis"
settings.replicaof = ["127.0.0.1", "{main.port}"]
"""


@pytest.fixture
def data(tmp_path, monkeypatch):
    """The data folder of a project in the current folder."""
    (tmp_path / "mini.toml").touch()
    monkeypatch.chdir(tmp_path)
    for name in ("MINI_DATA", "AMQP_URL", "_MINI_TYPED_AS"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path / "data"


def rows_of(*names):
    """Return the rows of the named servers on their default ports, or those of the whole lab."""
    return [
        {
            "name": name,
            "server": server.name,
            "state": "running",
            "address": f"127.0.0.1:{port}",
            "pid": 1,
            "connect": server.connect.format(port=port, **dict(server.further)),
        }
        for server in SERVERS
        if server.name in names or not names
        for port, name in enumerate(server.names(), server.port)
    ]


def test_a_terminal_gets_each_server_with_one_short_command(data, monkeypatch, capsys):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert summary(rows_of(), data).startswith(f"\n{WHOLE_LAB}\n\nData and logs")
    show({"servers": rows_of()}, False, partial(first_screen, data=data))
    assert capsys.readouterr().out == f"{WHOLE_LAB}\n"


@pytest.mark.parametrize(
    ("names", "page"),
    [("ratelimit", "ratelimit/README.md"), ("redis redis-ha", "miniredis/README.md"), ("kv lb", "README.md")],
)
def test_only_a_terminal_is_led_to_the_tour(monkeypatch, capsys, names, page):
    servers = with_dependencies(names.split(), ALL_SERVERS)
    assert tour_line(servers) == ""
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert tour_line(servers).endswith(f" book {page}")
    assert (ROOT / page).is_file()


def test_a_named_replica_leads_to_the_tour_of_its_kind(data, monkeypatch):
    file = data.parent / "mini.toml"
    file.write_text(MASTER_AND_REPLICA)
    servers = with_dependencies(["copy"], read_project(file).servers)
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert tour_line(servers).endswith(" book miniredis/README.md")


@pytest.mark.processes
@pytest.mark.parametrize("flags", [[], ["--detach"]])
def test_up_names_the_tour_below_the_dashboard(mini, flags):
    terminal, its_end = pty.openpty()
    command = our_program("cli.main", "up", "redis", "--port=redis=0", "--port=page=0", *flags)
    lab = subprocess.Popen(command, stdout=its_end, stderr=its_end, env=environment())
    try:
        screen = b""
        while not screen.endswith(b"README.md\r\n"):
            assert select.select([terminal], [], [], DEADLINE_S)[0], screen
            screen += os.read(terminal, 4096)
    finally:
        mini("down")
        lab.wait(DEADLINE_S)
        os.close(terminal)
        os.close(its_end)
    dashboard, tour = screen.decode().splitlines()[-2:]
    assert (dashboard.split()[0], tour) == ("Dashboard:", "Tour:       mini book miniredis/README.md")


def test_a_pipe_gets_the_commands_with_their_addresses(data, capsys):
    assert "\n  mini kafka topics list --bootstrap-server 127.0.0.1:9092\n" in summary(rows_of(), data)
    show({"servers": rows_of()}, False, partial(first_screen, data=data))
    assert capsys.readouterr().out.splitlines() == table(rows_of())


@pytest.mark.parametrize(("folder", "variable"), [("other", ""), ("other", "other"), ("data", "other")])
def test_the_address_stays_if_a_command_might_not_find_the_lab(data, monkeypatch, folder, variable):
    monkeypatch.setenv("MINI_DATA", variable)
    assert first_screen(rows_of("kv"), data.parent / folder)[1] == "kv      mini kv ring --node 8098"


def test_the_address_stays_if_a_variable_leads_to_another_server(data, monkeypatch):
    monkeypatch.setenv("AMQP_URL", "amqp://127.0.0.1:1")
    assert first_screen(rows_of("rabbit"), data)[1].endswith(" --url amqp://127.0.0.1:5672")


def test_a_named_server_keeps_its_address(data):
    rows = [row | {"name": "jobs", "server": "jobs"} for row in rows_of("rabbit")]
    assert first_screen(rows, data)[1].endswith(" --url amqp://127.0.0.1:5672")


def test_a_dead_node_is_shown_and_the_command_goes_to_another(data):
    rows = rows_of("demo")
    rows[0] |= {"state": "stopped", "killed": True}
    lines = first_screen(rows, data)
    assert lines[1].split()[:2] == ["demo-1", "killed"]
    assert lines[-1] == "demo    curl localhost:8002"


def test_in_a_pipe_the_command_goes_to_a_running_node_too():
    rows = rows_of("demo")
    rows[0] |= {"state": "stopped", "killed": True}
    assert commands(rows) == ["  curl localhost:8002"]


def test_in_a_pipe_the_command_of_a_named_redis_has_its_name():
    (row,) = rows_of("redis")
    assert commands([row | {"server": "cache", "role": "redis"}])[-1].strip() == "# cache"


@pytest.mark.parametrize(("height", "has_commands"), [(24, False), (40, True)])
def test_ps_adds_the_commands_if_the_window_has_room(data, monkeypatch, height, has_commands):
    monkeypatch.setenv("LINES", str(height))
    assert "\n".join(table_in_terminal(rows_of(), data)).endswith(WHOLE_LAB) == has_commands


@pytest.mark.parametrize(
    ("is_named", "is_cut", "state"),
    [
        (False, {"redis": False}, "running"),
        (False, {"redis": True}, "running, cannot reach redis"),
        (False, {"kv-1": True, "kv-2": True}, "running, cannot reach 2 nodes"),
        (True, {"redis": False}, "running, still reaches redis"),
        (True, {"redis": False, "rabbit": True}, "running, cannot reach rabbit"),
        (True, {"redis": True}, "running, isolated"),
        (True, {}, "running, isolated"),
    ],
)
def test_a_partition_is_told_by_the_links_that_it_cuts(is_named, is_cut, state):
    links = [{"to": name, "cut": cut} for name, cut in is_cut.items()]
    assert state_of({"state": "running", "cut": is_named, "links": links}) == state
