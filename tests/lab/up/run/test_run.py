"""`mini run` as a user types it."""

import os
import pty
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest

from lab.processes.child import environment, free_port, our_program
from lab.processes.redis import redis_answers
from tests.systems import only_linux, runs
from tests.waiting import until

pytestmark = pytest.mark.slow
HERE = Path(__file__).parent


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    """An empty project.  No run may leave anything in the folder for temporary files."""
    (tmp_path / "tmp").mkdir()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path / "tmp"))
    yield
    until(lambda: not list((tmp_path / "tmp").glob("mini-run-*")))


def mini_run(*words):
    return subprocess.run(our_program("cli.main", "run", *words), env=environment(), capture_output=True, text=True)


@contextmanager
def started(*words, **options):
    command = our_program("cli.main", "run", *words)
    with subprocess.Popen(command, env=environment(), stdout=subprocess.PIPE, text=True, **options) as run:
        try:
            yield run
        finally:
            run.kill()


def test_a_suite_in_node_kills_its_server():
    ended = mini_run("redis", "--", "node", "--test", str(HERE / "node/redis.test.js"))
    assert ended.returncode == 0 and "mini: redis: gone, by SIGKILL" in ended.stderr, ended


def test_a_suite_in_go_reaches_three_brokers():
    shutil.copytree(HERE / "go", ".", dirs_exist_ok=True)
    ended = mini_run("redis", "kafka", "rabbit", "--", "go", "test", "-count=1", "-vet=off", "-v", "./...")
    assert ended.returncode == 0 and ended.stdout.count("--- PASS") == 3, ended


NAMED = """
[master]
kind = "redis"
config = "redis.conf"

[replica]
kind = "redis"
settings = { replicaof = ["127.0.0.1", "{master.port}"], masterauth = "p@ss" }

[broker]
kind = "kafka"
settings = { node.id = 0 }
topics.orders = {}

[mq]
kind = "rabbit"
settings = { default_user = "app", default_pass = "pw", default_vhost = "shop/eu" }
exchanges.events = { type = "topic" }
queues.jobs = { bindings = { events = "job.*" } }
"""
SCRIPT = """set -e
redis-cli --no-auth-warning -u $REDIS_URL set a 1
until [ "$(redis-cli -u $REDIS_URL_REPLICA get a)" = 1 ]; do sleep 0.05; done
mini partition replica
mini redis status
mini kafka topics describe orders
mini rabbit publish --exchange events --key job.new hello
mini rabbit queues
mini env --github | grep -x "AMQP_URL=$AMQP_URL"
exit 7
"""


def test_named_servers_have_their_logins_and_a_failure_shows_their_warnings(monkeypatch):
    Path("mini.toml").write_text(NAMED)
    Path("redis.conf").write_text("requirepass p@ss\ndaemonize yes\nlogfile /nowhere/redis.log\n")
    Path("src").mkdir()
    monkeypatch.chdir("src")
    ended = mini_run("--", "sh", "-c", SCRIPT)
    assert ended.returncode == 7, ended
    assert ended.stdout.startswith("OK\nreplica: cut off from master\n") and "Leader: 0" in ended.stdout
    assert "shop/eu jobs classic 1" in " ".join(ended.stdout.split())
    assert "mini: the warnings of replica:" in ended.stderr


def test_a_written_port_is_had_or_the_command_does_not_run():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        Path("mini.toml").write_text(f"[rabbit]\nmanagement_port = {port}")
        ended = mini_run("--", "echo", "ran")
    assert (ended.returncode, ended.stdout) == (125, "") and f"rabbit: port {port} is taken" in ended.stderr


def test_a_signal_reaches_the_command_which_gives_the_exit_code():
    with started("--redis-server", "--", "sh", "-c", "echo ready; exec sleep 600") as run:
        run.stdout.readline()
        run.send_signal(signal.SIGINT)
        assert run.wait(60) == 128 + signal.SIGINT
    assert mini_run("--redis-server", "--", "no-such-program").returncode == 127


COUNTS_INTERRUPTS = """
import signal
signal.pthread_sigmask(signal.SIG_BLOCK, both := {signal.SIGINT, signal.SIGTERM})
print(open("/dev/tty").readline().strip(), flush=True)
for _ in range(2):
    print(signal.sigwait(both).name, flush=True)
"""


@only_linux
def test_the_command_keeps_the_terminal_and_gets_ctrl_c_once():
    keyboard, terminal = pty.openpty()
    words = "--redis-server", "--", sys.executable, "-c", COUNTS_INTERRUPTS
    with started(
        *words, start_new_session=True, preexec_fn=lambda: os.close(os.open(os.ttyname(terminal), os.O_RDWR))
    ) as run:
        os.write(keyboard, b"typed\n")
        assert run.stdout.readline() == "typed\n"
        run.send_signal(signal.SIGSTOP)  # so that a second SIGINT could not merge with the first
        os.write(keyboard, b"\x03")
        assert run.stdout.readline() == "SIGINT\n"
        run.send_signal(signal.SIGCONT)
        run.terminate()
        assert (run.stdout.readline(), run.wait(60)) == ("SIGTERM\n", 0)
    os.close(keyboard)
    os.close(terminal)


def test_nothing_is_left_after_kill_9():
    with started("redis", "--", "sh", "-c", "mini pause redis >&2; sleep 600 & echo ready; wait") as run:
        run.stdout.readline()
        family = psutil.Process(run.pid).children(recursive=True)
        run.kill()
    assert len(family) >= 4
    until(lambda: not any(runs(process.pid) for process in family))


def test_the_look_alike_daemonizes_ends_with_the_run_and_is_not_taken_for_the_real_server():
    port = free_port()
    Path("test.conf").write_text(f"port {port}\ndaemonize yes\nsave ''\n")
    find = f"{sys.executable} -c 'from mini_infra.testing.real import find_redis; print(find_redis())'"
    ended = mini_run(
        "--redis-server", "--", "sh", "-c", f"redis-server test.conf && redis-cli -p {port} ping && {find}"
    )
    assert ended.stdout.startswith("PONG\n/") and "mini-run-" not in ended.stdout, ended
    assert not redis_answers(port)
