"""`mini run` as a user types it."""

import os
import pty
import re
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest

from tests.systems import only_linux, runs
from tests.waiting import until
from tooling.processes.child import environment, free_port, our_program
from tooling.processes.redis import redis_answers

pytestmark = pytest.mark.processes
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
    assert ended.returncode == 0 and re.search(r"pass [1-9]", ended.stdout), ended


def test_a_suite_in_go_reaches_three_brokers(monkeypatch):
    # Most of this test's time goes into compiling Go's own library, so that is done without C and without optimisation.
    monkeypatch.setenv("CGO_ENABLED", "0")
    monkeypatch.setenv("GOFLAGS", "'-gcflags=all=-N -l -dwarf=false'")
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


def test_a_service_that_only_its_name_has_selected_gives_way_if_its_port_is_taken():
    port = free_port()
    Path("compose.yaml").write_text(f"services: {{redis: {{image: redis, ports: ['{port}:6379']}}}}")
    with started("redis", "--", "sh", "-c", "echo $REDIS_URL; exec sleep 600") as first:
        assert f":{port}" in first.stdout.readline()
        second = mini_run("redis", "--", "sh", "-c", "redis-cli -u $REDIS_URL ping")
        insisting = mini_run("redis", "--port", f"redis={port}", "--", "true")
    assert second.stdout == "PONG\n" and f"WARNING: port {port} is taken, using" in second.stderr, second
    assert insisting.returncode == 125, insisting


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


@pytest.mark.parametrize(("lines", "appendonly"), [("", "no"), ("appendonly yes\n", "yes")])
def test_the_look_alike_has_the_durability_of_redis_server(lines, appendonly):
    port = free_port()
    Path("test.conf").write_text(f"port {port}\ndaemonize yes\n{lines}")
    script = f"redis-server test.conf && redis-cli -p {port} config get appendonly appendfsync"
    ended = mini_run("--redis-server", "--", "sh", "-c", script)
    assert ended.stdout.split() == ["appendonly", appendonly, "appendfsync", "everysec"], ended


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_nothing_is_left_after_a_cancelled_run(number):
    with started("--redis-server", "--", "sh", "-c", "sleep 600 & echo $!; wait", preexec_fn=heed_hangup) as run:
        child = int(run.stdout.readline())
        run.send_signal(number)
        assert run.wait(60) == 128 + number
    until(lambda: not runs(child))


def heed_hangup():
    signal.signal(signal.SIGHUP, signal.SIG_DFL)


def test_probes_and_peers_are_no_clients_and_a_restart_forgets_none():
    Path("mini.toml").write_text(NAMED + '[redis]\n[used]\nkind = "redis"')
    Path("redis.conf").write_text("requirepass p@ss")
    script = "redis-cli -u $REDIS_URL_USED ping; mini kill used redis replica; mini start used redis replica"
    ended = mini_run("--", "sh", "-ec", script)
    assert ended.returncode == 0, ended
    unused = re.findall(r"No client has connected to (.*) at 127.0.0.1:\d+", ended.stderr)
    assert sorted(unused) == ["broker", "master and replica", "mq", "redis"]
    assert ended.stderr.splitlines()[-1].startswith("mini: No client")
    assert (ended.stdout + ended.stderr).count("used: gone") == 1


def test_the_variables_lead_to_one_cluster_and_keep_the_users_choice_of_a_server(monkeypatch):
    port = free_port()
    services = "a: {image: apache/kafka}, b: {image: apache/kafka}, c: {image: redis}"
    Path("compose.yaml").write_text(f"services: {{{services}, d: {{image: redis, ports: ['{port}:6379']}}}}")
    for name, value in {"REDIS_URL": f"redis://localhost:{port}/3", "REDIS_PASSWORD": "w", "REDIS_PORT": "1"}.items():
        monkeypatch.setenv(name, value)
    ended = mini_run("--", "sh", "-c", "echo $KAFKA_BOOTSTRAP_SERVERS $KAFKA_BROKER_A $REDIS_URL $REDIS_PASSWORD")
    servers, first, url = ended.stdout.split()
    assert (servers, url) == (first, f"redis://localhost:{port}/3")
    assert "Replaced in your environment: REDIS_PORT\n" in ended.stderr


PORTS = """
services:
  a: {{image: redis, ports: ["{first}:6379", "{second}:6379", "{taken}:6379"]}}
  b: {{image: redis, command: --port {default}}}
  c: {{image: redis, command: --port {taken}}}
  web: {{depends_on: [a], environment: ["B_HOSTS=b,b", B_PORT={default}, "C_HOSTS=c,c", C_PORT={taken}]}}
"""


def test_further_ports_are_served_and_a_taken_one_is_named():
    with socket.create_server(("127.0.0.1", 0)) as other:
        ports = {"first": free_port(), "second": free_port(), "default": free_port(), "taken": other.getsockname()[1]}
        Path("compose.yaml").write_text(PORTS.format(**ports))
        script = f"redis-cli -p {ports['second']} ping; redis-cli -p $B_PORT ping; echo $B_HOSTS $C_HOSTS"
        ended = mini_run("--as", "web", "--", "sh", "-c", script)
    assert ended.stdout == "PONG\nPONG\n127.0.0.1,127.0.0.1 c,c\n", ended
    assert f"its additional port {ports['taken']} is taken" in ended.stderr and "C_HOSTS still names c" in ended.stderr
    assert re.findall(r"No client has connected to (.*) at ", ended.stderr) == ["c"]


def test_a_redis_may_have_only_tls():
    key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout key.pem"
    subprocess.run(f"openssl req -x509 {key} -subj /CN=localhost -out cert.pem".split(), check=True)
    options = "--port 0 --tls-port 6380 --tls-cert-file /t/cert.pem --tls-key-file /t/key.pem --tls-auth-clients no"
    Path("compose.yaml").write_text(f"services: {{cache: {{image: redis, volumes: [.:/t], command: {options}}}}}")
    ended = mini_run("--", "sh", "-c", "redis-cli --cacert cert.pem -u $REDIS_URL config get port")
    assert ended.stdout == "port\n0\n" and "No client" not in ended.stderr, ended


def test_a_celery_application_passes_with_the_variables_of_its_service():
    shutil.copytree(HERE / "shop", ".", dirs_exist_ok=True)
    ended = mini_run("--as", "web", "--", sys.executable, "-m", "unittest", "orders")
    assert ended.returncode == 0 and "Ran 1 test" in ended.stderr, ended
    assert "web: rewrote the addresses in CELERY_BROKER_URL, REDIS_URL\n" in ended.stderr
    assert "secret" not in ended.stderr and "No client" not in ended.stderr
