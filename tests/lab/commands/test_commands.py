"""How the user's commands start, fail, change and stop in a running lab, and which variables they get."""

import asyncio
import json
import os
import re
import signal
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from lab.commands import startup
from lab.project.mini_toml import read_project
from lab.servers import with_dependencies
from lab.supervisor import Supervisor
from tests.lab.projects import UP, has_ended, lines_of, listener, script, table, write
from tests.waiting import eventually, until
from tooling.processes import family
from tooling.processes.child import environment, our_program
from tooling.terminal import TYPED_AS

pytestmark = pytest.mark.processes


def states(mini):
    return {name: row["state"] for name, row in mini.rows().items()}


def has_report(said, name, exit_code, first_line):
    return re.search(rf"{name}: ended by itself, exit code {exit_code}; .*\n{re.escape(first_line)}", said)


def run(*words, options=()):
    """Return the result of `mini run`."""
    command = our_program("cli.main", "run", *options, "--", *words)
    return subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=120)


# One-off commands


def test_a_one_off_command_runs_after_the_commands_above_it_and_before_those_below_it(mini):
    connect = f"{sys.executable} -S -c 'import socket; socket.create_connection((\"127.0.0.1\", '$PORT_DB'))'"
    write(
        script("db", "sleep 0.3; echo db >> order; listen"),
        script("migrate", f"{connect} && sleep 0.3 && echo migrate >> order", once=True),
        script("seed", "echo seed >> order", once=True),
        script("web", "echo web >> order; listen"),
    )
    mini(f"{UP} web")
    assert lines_of("order") == ["db", "migrate", "seed", "web"]
    assert states(mini) == {"db": "running", "migrate": "done", "seed": "done", "web": "running"}
    assert f"PORT_DB={mini('port db').strip()}" in mini("env")

    mini("wait --timeout 0")
    mini(UP)
    assert mini("start seed").startswith("seed: done after")
    assert lines_of("order") == ["db", "migrate", "seed", "web", "seed"]


def test_the_commands_below_a_failed_migration_start_when_it_has_succeeded(mini):
    web = script("web", "listen", env_file=".env")
    write(script("migrate", "cat repaired", once=True), web, script("api", "listen"))
    said = mini.refusal(UP)
    assert has_report(said, "migrate", 1, "    cat: repaired: No such file")
    assert "web has not started, and waits for migrate" in said
    assert "Error: migrate has exited with 1, web waits for migrate, api waits for migrate.  The lab runs on" in said
    assert "waits for migrate" in mini.refusal("start migrate")
    assert mini("stop api") == "api: no longer waits for its start\n"

    Path("repaired").touch()
    Path(".env").write_text("PASSWORD=right\n")
    Path("mini.toml").write_text(Path("mini.toml").read_text().replace("exec", "echo $PASSWORD > edited; exec"))
    assert "web: ready on port" in mini("start migrate")
    assert lines_of("edited") == ["right"]
    assert states(mini) == {"migrate": "done", "web": "running", "api": "stopped"}

    # A command that the user names starts, whatever has become of the migration.
    Path("repaired").unlink()
    mini.refusal("start migrate")
    mini("restart web api")
    assert states(mini) == {"migrate": "stopped", "web": "running", "api": "running"}


def test_the_daemons_of_a_one_off_command_are_stopped_when_the_lab_ends(mini):
    daemon = "(trap 'echo >> stopped; exit' TERM; echo >> began; sleep 600 & wait) &"
    write(script("build", daemon, once=True))
    mini(UP)
    mini("start build")
    until(lambda: len(lines_of("began")) == 2)
    assert (states(mini), lines_of("stopped")) == ({"build": "done"}, [])
    mini("down")
    assert len(lines_of("stopped")) == 2


def test_a_migration_that_hangs_during_the_start_can_be_killed(mini):
    write(script("migrate", "touch began; sleep 600", once=True), script("web", "listen"))
    with subprocess.Popen(our_program("cli.main", *UP.split()), env=environment(), stderr=subprocess.PIPE) as up:
        until(Path("began").exists)
        mini("kill migrate")
        assert b"migrate was stopped before it was ready" in up.stderr.read()
    assert up.returncode == 1
    assert mini.rows()["web"]["waits"] == "for migrate"


# Failures


def test_a_failed_command_is_named_with_the_end_of_its_log_and_the_lab_runs_on(mini):
    no_reuse = "import socket, sys; socket.socket().bind(('127.0.0.1', int(sys.argv[1])))"
    write(
        table("absent", "./absent"),
        table("broken", "sh", "-c", "printf 'oh dear'; exit 2", "{port}"),
        script("finished", "echo done"),
        table("plain", sys.executable, "-c", no_reuse, "{port}"),
        script("web", "listen"),
    )
    said = mini.refusal(UP)
    assert has_report(said, "absent", 127, "    cannot run './absent': No such file or directory")
    assert has_report(said, "broken", 2, "    oh dear")
    assert "finished: if it is meant to end, write `once = true`" in said
    assert "must set SO_REUSEADDR" in said
    assert "oh dear" in mini.refusal("start broken")

    mini("stop web")
    rows = mini.rows()
    assert (rows["broken"]["exit_code"], rows["broken"]["last_lines"]) == (2, "oh dear")
    assert (rows["web"]["exit_code"], rows["web"]["state"]) == (None, "stopped")
    assert "exited with 2" in mini("ps")


@pytest.mark.parametrize(
    ("host", "message"),
    [("127.0.0.1", "web runs, but does not listen on 127.0.0.1:"), ("::1", "listens only on [::1]:")],
)
async def test_a_slow_command_is_reported_and_gets_ready_later(mini, tmp_path, monkeypatch, host, message):
    write(script("web", "echo compiling; until [ -e compiled ]; do sleep 0.02; done; listen"))
    (web,) = with_dependencies(["web"], read_project(tmp_path / "mini.toml").servers)
    monkeypatch.setattr(startup, "PROGRESS_S", 0.1)
    said = []
    supervisor = Supervisor(tmp_path / "data", [replace(web, start_deadline_s=600)], say=said.append)
    running = asyncio.create_task(supervisor.run())
    try:
        await eventually(lambda: any(line.endswith("its last line: compiling") for line in said))
        member = supervisor.members["web"]
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as other:
            if ":" in host:
                try:
                    other.bind((host, member.port))
                except OSError:
                    pytest.skip("this machine has no ::1")
                other.listen()
            else:
                member.server = replace(member.server, start_deadline_s=0)
            await eventually(lambda: any(message in line for line in said))
        (tmp_path / "compiled").touch()
        await eventually(lambda: member.state == "running")
    finally:
        supervisor.end()
    assert await running == 0


def test_a_run_ends_at_the_first_command_that_fails(mini):
    write(table("slow", "sh", "-c", "sleep 600", "{port}"), script("broken", "echo oh dear; exit 2"))
    ran = run("touch", "ran")
    assert (ran.returncode, Path("ran").exists()) == (125, False)
    assert has_report(ran.stderr, "broken", 2, "mini:     oh dear")


def test_a_run_whose_written_port_is_taken_names_the_option_that_moves_it(mini):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        write(script("api", "listen", port=taken.getsockname()[1]))
        assert "`--port api=0`" in run("true").stderr
        assert run("true", options=["--port", "api=0"]).returncode == 0


def test_commands_start_again_after_the_servers_and_are_told_of_a_dead_one(mini):
    connect = f"{sys.executable} -S -c 'import socket; socket.create_connection((\"127.0.0.1\", '$REDIS_PORT'))'"
    write("[redis]\n", script("worker", f"{connect} && listen"), script("web", "listen"))
    mini(f"{UP} --port redis=0")
    mini("kill worker web redis")
    assert mini("start web") == "web: started, but redis does not run\n"
    assert mini("start worker redis") == "redis: started\nworker: started\n"

    pid = mini.rows()["redis"]["pid"]
    os.kill(pid, signal.SIGSTOP)
    until(lambda: states(mini)["redis"] == "paused")
    assert mini("resume redis") == "redis: resumed\n"


# Edits


def test_an_edit_is_taken_by_a_restart_and_by_up(mini):
    def web(word, **keys):
        return script("web", f"echo {word} $GREETING $REDIS_PORT >> starts; listen", env_file=".env", **keys)

    Path(".env").touch()
    other = script("other", "listen")
    write(web("one"), other)
    pid = mini.rows(UP)["other"]["pid"]
    write(web("two"), other)
    mini("restart web")
    write(web("three"), other)
    assert mini.rows(UP)["other"]["pid"] == pid
    Path(".env").write_text("GREETING=hello\n")
    mini(UP)
    write("[redis]\n", web("three"), other)
    port = mini.rows(f"{UP} --port redis=0")["redis"]["port"]
    assert "They run already" in mini.run(UP).stderr
    assert lines_of("starts") == ["one", "two", "three", "three hello", f"three hello {port}"]

    # A killed node can always be started again.
    for text, warning in (
        (web("four", nodes=2), "other nodes or ports need"),
        ("[web", "the commands stay as they were"),
    ):
        mini("kill web")
        write(text)
        assert warning in mini("start web")
        assert lines_of("starts")[-1] == f"three hello {port}"


# Variables


def test_a_later_env_file_wins_the_shell_over_that_and_the_lab_over_all(mini, monkeypatch):
    write(script("web", "env > variables; listen", env_file=[".env", "web.env"]))
    Path(".env").write_text("OWN=first\nBOTH=file\nPORT=1\nURL=http://127.0.0.1:${PORT_WEB}\n")
    Path("web.env").write_text("OWN=later\n")
    monkeypatch.setenv("BOTH", "shell")
    monkeypatch.setenv("PORT", "2")
    port = mini.rows(UP)["web"]["port"]
    assert {"OWN=later", "BOTH=shell", f"PORT={port}", f"URL=http://127.0.0.1:{port}"} <= set(lines_of("variables"))
    assert json.loads(mini("env web --json"))["BOTH"] == "shell"

    # A mistake in a file stops no command that runs.
    pid = mini.rows()["web"]["pid"]
    Path("web.env").write_text("OWN='open\n")
    write(script("web", "echo edited > variables; listen", env_file=[".env", "web.env"]))
    ran = mini.run(UP)
    assert "keeps its old command" in ran.stdout + ran.stderr
    assert mini.rows()["web"]["pid"] == pid
    Path("web.env").write_text("OWN=later\n")
    mini(UP)
    assert lines_of("variables") == ["edited"]


def test_env_prints_the_variables_of_a_node_but_not_those_of_the_shell(mini):
    web = script("web", "env > $MINI_NODE.variables; listen", nodes=2, env_file=".env", links=["redis"])
    write("[redis]\nport = 0\n", web, script("worker", "listen", env_file="absent.env"))
    Path(".env").write_text("""SECRET="it's \\$5"\nserver.port=${PORT}\n""")
    mini.refusal(UP)
    variables = json.loads(mini("env web-2 --json"))
    assert variables.pop("server.port") == variables["PORT"]
    assert {f"{name}={value}" for name, value in variables.items()} < set(lines_of("web-2.variables"))
    assert "PATH" not in variables
    of_servers = json.loads(mini("env --json"))
    assert of_servers["REDIS_URL"] == mini.rows()["redis"]["url"] != variables["REDIS_URL"]

    printed = mini.run("env web-2")
    assert "server.port is left out" in printed.stderr
    assert subprocess.check_output(["sh", "-ec", printed.stdout + 'echo "$SECRET"'], text=True) == "it's $5\n"

    assert "name one: web-1, web-2" in mini.refusal("env web")
    assert "redis is no command" in mini.refusal("env redis")
    assert "no server is called 'wbe'" in mini.refusal("env wbe")
    assert "absent.env: No such file" in mini.refusal("env worker")


def test_a_command_gets_no_dot_env_that_it_does_not_name_and_its_failure_says_so(mini):
    write(script("migrate", 'test "$OF_THE_FILE"', once=True))
    Path(".env").write_text("OF_THE_FILE=1\n")
    assert 'write `env_file = ".env"`' in mini.refusal(UP)


def test_a_command_starts_only_when_its_env_file_can_be_read(mini):
    write(script("migrate", "true", once=True, env_file=".env"))
    assert ".env: No such file" in mini.refusal(UP)
    Path(".env").touch()
    assert mini("start migrate").startswith("migrate: done")


def test_a_run_refuses_the_usual_port_in_a_value_that_a_command_would_get(mini):
    write("[redis]\n", script("migrate", "true", once=True, env_file=".env"))
    Path(".env").write_text("REDIS_URL=redis://localhost:6379\nCACHE=${REDIS_URL}/1\nBROKER=redis://localhost:6379\n")
    ran = run("true")
    assert ran.returncode == 125 and "BROKER has port 6379" in ran.stderr


@pytest.mark.parametrize(
    ("typed", "active", "is_ours"),
    [(".venv/bin/mini", "", True), (".venv/bin/mini", "/env", False), ("mini", "", False)],
)
def test_a_command_finds_the_programs_of_minis_environment_last(mini, tmp_path, monkeypatch, typed, active, is_ours):
    for name in "python", "ruff":
        (tmp_path / name).write_text("#!/bin/sh\necho of the PATH\n")
        (tmp_path / name).chmod(0o700)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.defpath}")
    monkeypatch.setenv(TYPED_AS, typed)
    monkeypatch.setenv("VIRTUAL_ENV", active)
    monkeypatch.delenv("CONDA_PREFIX", raising=False)
    write(script("look", "{ python -c 'import sys; print(sys.prefix)'; ruff; command -v pytest; } > found", once=True))
    mini(UP)
    python = sys.prefix if is_ours else "of the PATH"
    assert lines_of("found") == [python, "of the PATH", str(Path(sys.executable).with_name("pytest"))]


def test_the_input_of_a_command_stays_open_unless_it_runs_once(mini):
    write(script("migrate", "cat", once=True), script("watcher", "cat"))
    mini(UP)
    assert states(mini) == {"migrate": "done", "watcher": "running"}


# Stops

MASTER = """
import signal, subprocess, sys
signal.signal(signal.SIGTERM, lambda *_: open("asked", "w").close())
subprocess.run(["sh", "-c", sys.argv[1]])
"""


def test_a_master_alone_gets_sigterm_and_its_worker_finishes(mini):
    worker = "touch began; until [ -e asked ]; do sleep 0.02; done; sleep 0.2; touch finished"
    write(table("master", "sh", "-c", '"$@"; true', "sh", sys.executable, "-c", MASTER, worker))
    mini(UP)
    until(Path("began").exists)
    mini("stop master")
    assert Path("finished").exists()


def test_a_child_gets_no_sigterm_beside_that_of_its_script(mini):
    text = "trap 'sleep 0.3; kill -0 $! && touch alive; kill $!' TERM; sleep 600 & touch began; wait"
    write(script("worker", text))
    mini(UP)
    until(Path("began").exists)
    mini("stop worker")
    assert Path("alive").exists()


def test_a_command_is_stopped_with_the_signal_that_it_was_started_with(mini):
    def worker(stop_signal):
        traps = "".join(f"trap 'echo {name} >> signals; exit' {name}; " for name in ("TERM", "INT", "USR1"))
        return script("worker", f"{traps} echo >> began; while sleep 0.02; do true; done", stop_signal=stop_signal)

    write(worker("SIGINT"))
    mini(UP)
    until(lambda: len(lines_of("began")) == 1)
    write(worker("SIGUSR1"))
    mini("restart worker")
    until(lambda: len(lines_of("began")) == 2)
    assert "Asked worker to stop, with SIGINT" in mini("events")
    mini("down")
    assert lines_of("signals") == ["INT", "USR1"]


async def test_a_child_of_a_deaf_wrapper_gets_sigterm_at_the_deadline(tmp_path):
    child = family.FamilyChild("web", tmp_path / "web.log", tmp_path)
    worker = "trap 'touch finished; exit' TERM; touch began; while sleep 0.02 || true; do true; done"
    child.command = [sys.executable, "-c", MASTER, worker]
    child.variables = os.environ
    child.start()
    await eventually((tmp_path / "began").exists)
    assert await child.stopped(0.1) == 0
    assert (tmp_path / "finished").exists()


def test_a_child_without_session_and_mark_is_killed_with_its_parent(mini):
    parent = "import subprocess; subprocess.run(['/bin/sleep', '600'], env={}, start_new_session=True)"
    write(table("worker", sys.executable, "-c", parent))
    (child,) = until(psutil.Process(mini.rows(UP)["worker"]["pid"]).children)
    mini("kill worker")
    assert has_ended(child)


CLIENT = """
import signal, socket, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
signal.sigwait([signal.SIGTERM])
time.sleep(0.3)
socket.create_connection(("127.0.0.1", int(sys.argv[2])))
open("has written", "w").close()
"""


@pytest.mark.parametrize("end", ["down", "stop db web", "run"])
def test_a_command_stops_gracefully_before_those_whose_ports_it_names(mini, end):
    write(table("db", *listener()), table("web", sys.executable, "-S", "-c", CLIENT, "{port}", "{db.port}"))
    if end == "run":
        assert run("true").returncode == 0
    else:
        mini(UP)
        mini(end)
    assert Path("has written").exists()
