"""The supervisor of `mini up`.  It starts Debian's servers here, so that only the lab is tested."""

import asyncio
import dataclasses
import errno
import os
import signal
import socket
import sys
from contextlib import ExitStack
from unittest.mock import Mock

import psutil
import pytest

from cli.up import show
from lab import control
from lab.overview import table
from lab.servers import SERVERS
from lab.supervisor import Supervisor
from serving.system import LINUX
from tests.lab.rig import asked, entry, lab, redis
from tests.systems import only_linux
from tests.waiting import eventually, until
from tooling.processes import redis as peers
from tooling.processes.child import Child, free_port


def broken(port, directory):
    return [sys.executable, "-c", "raise SystemExit('the cellar is flooded')"]


@pytest.mark.processes
async def test_it_says_where_to_connect_and_what_to_type_and_cleans_up(tmp_path):
    async with lab(tmp_path) as (supervisor, said):
        member = supervisor.members["redis"]
        assert said[0] == "redis: starting ..."
        assert said[1].startswith(f"redis: ready on port {member.port} after ")
        assert f"127.0.0.1:{member.port}" in said[2] and f"redis-cli -p {member.port}" in said[2]
        assert peers.redis_answers(member.port)
    assert said[-2:] == ["redis: stopping ...", "all stopped"]
    assert member.child.exit_code == 0
    assert not (tmp_path / control.SOCKET).exists()
    assert "Ready to accept connections" in (tmp_path / "logs" / "redis.log").read_text()
    assert (tmp_path / "redis" / "appendonlydir").is_dir()


@pytest.mark.processes
async def test_a_server_may_have_further_ports_that_are_told_to_it_and_to_the_reader(tmp_path):
    seen = []

    def command(port, directory, page):
        seen.append(page)
        return redis(port, directory)

    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        wanted = taken.getsockname()[1]
        server = dataclasses.replace(
            entry(command=command, port=free_port()), further=(("page", wanted),), connect="see {page}"
        )
        async with lab(tmp_path, server) as (_, said):
            assert seen[0] != wanted
            assert f"see {seen[0]}" in said[-1]


@pytest.mark.processes
async def test_a_taken_port_is_said_and_the_next_one_used(tmp_path):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        async with lab(tmp_path, entry(port=port)) as (supervisor, said):
            used = supervisor.members["redis"].port
            assert used != port
            assert f"redis: port {port} is taken, using {used}" in said


@pytest.mark.processes
async def test_a_port_lost_between_noting_and_binding_is_tried_again(tmp_path):
    """The child exits 2 the first time."""

    def late_loser(port, directory):
        mark = directory / "lost-once"
        if mark.exists():
            return redis(port, directory)
        mark.touch()
        return [sys.executable, "-c", "raise SystemExit(2)"]

    async with lab(tmp_path, entry(command=late_loser)) as (supervisor, _):
        assert peers.redis_answers(supervisor.members["redis"].port)


@pytest.mark.processes
@pytest.mark.parametrize("lost", ["port", "admin"])
async def test_a_node_is_not_ready_while_another_program_answers_on_its_port(tmp_path, lost):
    taken, questions = [], []

    def command(port, directory, admin):
        taken.append(others.enter_context(socket.create_server(("127.0.0.1", port if lost == "port" else admin))))
        return ["sleep", "600"]

    def answers(port):
        questions.append(port)
        return True

    server = dataclasses.replace(entry(command=command), answers=answers, further=(("admin", 0),))
    supervisor = Supervisor(tmp_path, [server], say=lambda _: None)
    with ExitStack() as others:
        running = asyncio.create_task(supervisor.run())
        await eventually(lambda: len(questions) > 1 or (taken and supervisor.members["redis"].ready))
        answer = await asked(tmp_path, "down")
        await running
    assert answer["servers"][0]["state"] == "starting"


@pytest.mark.processes
@pytest.mark.parametrize("error", [None, psutil.AccessDenied()])
async def test_a_node_becomes_ready_on_a_system_that_hides_sockets(tmp_path, monkeypatch, error):
    monkeypatch.setattr(psutil.Process, "net_connections", Mock(return_value=[], side_effect=error))
    async with lab(tmp_path) as (supervisor, _):
        assert supervisor.members["redis"].ready


@pytest.mark.processes
@pytest.mark.parametrize("linux", sorted({LINUX, False}))
async def test_a_lab_leaves_the_port_of_another_lab_alone_while_nothing_listens_there(tmp_path, monkeypatch, linux):
    monkeypatch.setattr("lab.ports.LINUX", linux)
    async with lab(tmp_path / "a") as (first, _):
        port = first.members["redis"].port
        await asked(first.data, "kill", "redis")
        async with lab(tmp_path / "b", entry(port=port)) as (second, _):
            assert second.members["redis"].port != port
            assert (await asked(first.data, "start", "redis"))["text"] == "redis: started"


@only_linux
@pytest.mark.processes
async def test_an_ephemeral_port_is_reserved_before_its_node_starts_even_if_it_was_asked_for(tmp_path, monkeypatch):
    """A node that is added to a cluster asks for the port after the others, which the kernel may have chosen."""
    monkeypatch.setattr("tooling.processes.child._hold_back", lambda probe: None)
    refusals = []

    def command(port, directory):
        with socket.socket() as client:
            try:
                client.bind(("127.0.0.1", port))
            except OSError as error:
                refusals.append(error.errno)
        return redis(port, directory)

    async with lab(tmp_path, entry(command=command, port=free_port())) as (supervisor, _):
        assert supervisor.members["redis"].ready
    assert refusals == [errno.EADDRINUSE]


@pytest.mark.processes
async def test_each_verb_that_starts_a_dead_node_names_the_port_that_it_has_lost(tmp_path):
    async with lab(tmp_path) as (supervisor, _):
        await asked(tmp_path, "kill", "redis")
        with socket.create_server(("127.0.0.1", port := supervisor.members["redis"].port)):
            for verb in ("start", "restart", "up"):
                answer = await asked(tmp_path, verb, "redis")
                assert not answer["ok"] and f"another program has taken its port {port};" in answer["text"]


@pytest.mark.processes
async def test_from_a_second_terminal_pause_resume_kill_start_stop(tmp_path):
    async with lab(tmp_path) as (supervisor, _):
        member = supervisor.members["redis"]
        first = member.child.pid
        assert (await asked(tmp_path, "ps"))["servers"] == [member.row() | {"has_links": False, "links": []}]
        assert (await asked(tmp_path, "pause", "redis"))["text"] == "redis: paused; its clients wait"
        assert not await asyncio.to_thread(peers.redis_answers, member.port, timeout_s=0.05)
        assert (await asked(tmp_path, "ps"))["servers"][0]["state"] == "paused"
        assert (await asked(tmp_path, "resume", "redis"))["text"] == "redis: resumed"
        assert await asyncio.to_thread(peers.redis_answers, member.port)
        assert (await asked(tmp_path, "kill", "redis"))["text"] == "redis: gone, by SIGKILL"
        assert (await asked(tmp_path, "ps"))["servers"][0]["pid"] is None
        assert (await asked(tmp_path, "start", "redis"))["text"] == "redis: started"
        assert member.child.pid != first
        assert (await asked(tmp_path, "stop", "redis"))["text"] == "redis: gone, exit code 0"


@pytest.mark.processes
@pytest.mark.parametrize(
    "action, name, answer",
    [
        ("start", "redis", "redis: runs already"),
        ("kill", "kafka", "no server is called 'kafka'; there is redis"),
        (
            "explode",
            "redis",
            "cannot explode; can ps, start, stop, kill, pause, resume, restart, cut, slow, heal, wipe, up, down",
        ),
    ],
)
async def test_a_request_that_makes_no_sense_is_answered_with_the_reason(tmp_path, action, name, answer):
    async with lab(tmp_path):
        reply = await asked(tmp_path, action, name)
        assert (reply["ok"], reply["text"]) == (False, answer)


@pytest.mark.processes
async def test_a_server_that_gets_ready_after_its_deadline_is_running(tmp_path):
    async with lab(tmp_path) as (supervisor, _):
        member = supervisor.members["redis"]
        member.server = dataclasses.replace(member.server, start_deadline_s=0, answers=lambda port: False)
        assert "runs but does not answer" in (await asked(tmp_path, "restart", "redis"))["text"]
        assert member.state == "starting"
        member.server = dataclasses.replace(member.server, answers=peers.redis_answers)
        await eventually(lambda: member.state == "running")


@pytest.mark.processes
async def test_a_server_that_dies_is_reported_with_its_last_lines(tmp_path):
    async with lab(tmp_path) as (supervisor, said):
        os.kill(supervisor.members["redis"].child.pid, signal.SIGKILL)
        await eventually(lambda: any("ended by itself" in text for text in said))
        report = next(text for text in said if "ended by itself" in text)
        assert report.startswith("redis: ended by itself, by SIGKILL; the end of ")
        assert "Ready to accept connections" in report
        assert report.endswith("`mini start redis` starts it again")


@pytest.mark.processes
async def test_ps_shows_the_broken_invariant_that_has_stopped_a_node(tmp_path, capsys):
    line = "2026-01-01 00:00:00.000 error raft: Two leaders [broken invariant, raft/node.py:1]"
    async with lab(tmp_path) as (supervisor, _):
        supervisor.members["redis"].child.command = ["sh", "-c", f"echo '{line}'; exit 1"]
        show(await asked(tmp_path, "restart", "redis"), as_json=False)
    assert capsys.readouterr().out.endswith("\nredis: Two leaders\n")


@pytest.mark.processes
async def test_a_server_that_does_not_start_ends_the_lab_with_its_own_words(tmp_path):
    said = []
    code = await Supervisor(tmp_path, (entry(), entry("cellar", broken)), say=said.append).run()
    assert code == 1
    assert any("cellar ended with exit code 1\nthe cellar is flooded" in text for text in said)
    assert said[-1] == "all stopped"


@pytest.mark.processes
async def test_servers_are_starting_until_they_answer_and_an_interrupted_start_is_not_ready(tmp_path):
    said, silent = [], dataclasses.replace(entry(), answers=lambda port: False)
    second = dataclasses.replace(entry("second"), beside=("redis",))
    supervisor = Supervisor(tmp_path, (silent, second), say=said.append)
    running = asyncio.create_task(supervisor.run())
    await eventually(lambda: supervisor.members)
    assert [row["state"] for row in (await asked(tmp_path, "down"))["servers"]] == ["starting", "starting"]
    assert await running == 0
    assert said == ["redis, second: starting ...", "redis: stopping ...", "all stopped"]


@pytest.mark.processes
async def test_a_second_lab_in_the_same_folder_is_refused(tmp_path):
    async with lab(tmp_path):
        with pytest.raises(control.AlreadyRunning, match=rf"runs already in .* \(pid {os.getpid()}\)"):
            await Supervisor(tmp_path, (entry(),), say=lambda _: None).run()
        assert (await asked(tmp_path, "ps"))["ok"]


@pytest.mark.processes
async def test_a_socket_left_by_a_dead_lab_is_no_obstacle(tmp_path):
    with socket.socket(socket.AF_UNIX) as left_behind:
        left_behind.bind(str(tmp_path / control.SOCKET))
    with pytest.raises(control.NotRunning, match="no `mini up` answers in"):
        control.ask(tmp_path, "ps")
    async with lab(tmp_path):
        assert (await asked(tmp_path, "ps"))["ok"]


@pytest.mark.processes
async def test_a_folder_deeper_than_a_socket_address_is_long(tmp_path):
    deep = tmp_path / ("d" * 60) / ("e" * 60)
    async with lab(deep):
        assert (await asked(deep, "ps"))["ok"]


@pytest.mark.processes
async def test_a_server_of_several_nodes_starts_together_and_stops_one_by_one(tmp_path):
    kafka = next(server for server in SERVERS if server.name == "kafka")
    async with lab(tmp_path, kafka, ports={"kafka": 0}) as (supervisor, said):
        first = supervisor.members["kafka-1"].port
        assert {name: member.port for name, member in supervisor.members.items()} == {
            "kafka-1": first,
            "kafka-2": first + 2,
            "kafka-3": first + 4,
        }
        assert said[1].startswith(f"kafka: ready on ports {first}, {first + 2}, {first + 4} after ")
        assert (await asked(tmp_path, "kill", "kafka-2"))["text"] == "kafka-2: gone, by SIGKILL"
        assert (await asked(tmp_path, "start", "kafka-2"))["text"] == "kafka-2: started"
        assert (tmp_path / "kafka-2" / "meta.properties").is_file()
    stopping = [f"kafka-{number}: stopping ..." for number in (3, 2, 1)]
    assert said[-4:] == [*stopping, "all stopped"]
    assert [member.child.exit_code for member in supervisor.members.values()] == [0, 0, 0]


def test_rows_are_aligned_and_a_stopped_server_has_no_pid():
    row = {
        "name": "redis",
        "state": "stopped",
        "address": "127.0.0.1:6379",
        "pid": None,
        "connect": "redis-cli",
    }
    assert table([row]) == [
        "server  state    address         pid  connect with",
        "redis   stopped  127.0.0.1:6379  -    redis-cli",
    ]


PROGRAM = """
import asyncio, sys
from pathlib import Path
from lab.supervisor import Supervisor
from tests.lab.rig import entry
sys.exit(asyncio.run(Supervisor(Path(sys.argv[1]), (entry(),)).run()))
"""


@pytest.mark.processes
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_stops_every_child_gracefully(tmp_path, number):
    outer = Child("lab", [sys.executable, "-c", PROGRAM, str(tmp_path / "data")], tmp_path / "lab.log")
    outer.start()
    until(lambda: "Ctrl-C" in outer.last_lines())
    server = control.ask(tmp_path / "data", "ps")["servers"][0]
    os.kill(outer.pid, number)
    until(lambda: not outer.running)
    assert outer.exit_code == 0
    assert outer.last_lines(2).splitlines() == ["redis: stopping ...", "all stopped"]
    assert not peers.redis_answers(int(server["address"].partition(":")[2]))
