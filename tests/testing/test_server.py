"""Servers for tests when something goes wrong around them, and the examples of docs/."""

import os
import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from mini_infra.testing import Redis, ServerError
from tests.systems import runs
from tests.testing.rig import add_to_kafka, add_to_rabbit, add_to_redis, pytest_in
from tests.waiting import until
from tooling.processes.child import ROOT, Child, our_program
from tooling.processes.lb import distinct_ports
from tooling.processes.redis import redis_answers


def test_a_bad_setting_is_reported_in_the_servers_words_and_leaves_nothing():
    server = Redis({"maxmemory": "much"})
    with pytest.raises(ServerError, match="maxmemory much"), server:
        pass
    assert not server.folder.parent.exists()


def test_the_developers_environment_does_not_reach_the_server(monkeypatch):
    monkeypatch.setenv("MINI_REDIS_REQUIREPASS", "secret")
    with Redis() as server:
        assert add_to_redis(server.url) == 1


def test_a_server_outlives_the_thread_that_started_it():
    with ThreadPoolExecutor() as threads:
        server = threads.submit(Redis().__enter__).result()
    try:
        assert redis_answers(server.port, timeout_s=30)
    finally:
        server.close()


def test_a_server_that_has_stopped_says_so(mini_redis):
    mini_redis.stop()
    assert mini_redis.pid is None and "Stopped" in mini_redis.log
    with pytest.raises(ServerError, match="not running"):
        mini_redis.pause()


OWNER = """
import os, sys
from mini_infra.testing import KeyValueCluster
with KeyValueCluster(2, link=True) as cluster:
    cluster.pause("kv-1")
    if os.fork():  # the fork keeps the launcher's pipe open, as a worker of multiprocessing would
        print(*(node.pid for node in cluster.nodes), cluster._owner._network._process.pid, flush=True)
    sys.stdin.read()
    os._exit(0)
"""


@pytest.mark.parametrize("kill", [os.kill, os.killpg])
def test_a_killed_test_run_leaves_neither_process_nor_folder(tmp_path, kill):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen([sys.executable, "-c", OWNER], env=environment, start_new_session=True, **pipes) as owner:
        pids = [int(word) for word in owner.stdout.readline().split()]
        assert len(pids) == 3 and all(map(runs, pids)) and list(tmp_path.iterdir())
        kill(owner.pid, signal.SIGKILL)
        until(lambda: not any(map(runs, pids)) and not list(tmp_path.iterdir()))


def test_the_launcher_can_be_imported_beside_a_lab_of_the_project(tmp_path):
    (tmp_path / "lab.py").write_text("OWNER = 'the project'")
    code = "import lab, mini_infra.testing.launcher, sys; print(sys.modules['lab'].OWNER)"
    assert subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path, text=True) == "the project\n"


def test_a_failed_test_shows_the_log_of_its_server(tmp_path):
    (tmp_path / "test_it.py").write_text("def test_it(redis_url):\n    assert False\n")
    assert "Ready to accept connections" in pytest_in(tmp_path).stdout.partition("Captured log of miniredis")[2]


OTHER_SETTINGS = """
import pytest

@pytest.fixture(scope="session")
def mini_settings_session():
    return {"redis": {"maxmemory": "1mb"}, "rabbit": {"default_user": "ann"}}

@pytest.fixture(scope="session")
def ratelimit_rules_session():
    return "other rules"

def test_redis(redis_url_session): ...
def test_limiter(ratelimit_url_session): ...
def test_by_name(request): request.getfixturevalue("redis_url_session")

def test_a_server_that_starts_only_now(rabbit_url_session):
    assert "//ann:" in rabbit_url_session
"""


def test_a_session_server_has_the_settings_of_the_test_or_says_why_not(tmp_path):
    for name in ("test_a.py", "test_c.py"):
        (tmp_path / name).write_text("def test_it(redis_url_session, ratelimit_url_session): ...")
    (tmp_path / "test_b.py").write_text(OTHER_SETTINGS)
    said = pytest_in(tmp_path).stdout
    assert "4 passed, 1 warning, 2 errors" in said, said
    assert "PytestWarning: mini_redis_session was started for an earlier test" in said
    assert re.findall(r"(?m)^(\w+) was started for an earlier test, whose (\w+)", said) == [
        ("mini_redis_session", "mini_settings_session"),
        ("mini_ratelimit_session", "ratelimit_rules_session"),
    ]
    assert "or use mini_redis and override mini_settings\n" in said
    assert "or use mini_ratelimit and override ratelimit_rules\n" in said


def test_session_settings_that_an_override_changes_in_place_are_refused(tmp_path):
    fixture = "import pytest\n@pytest.fixture(scope='session')\ndef mini_settings_session"
    change = "(mini_settings_session):\n mini_settings_session['redis']['hz'] = 5\n return mini_settings_session\n"
    (tmp_path / "conftest.py").write_text(fixture + "(): return {'redis': {}}")
    (tmp_path / "test_a.py").write_text(test := "def test_it(redis_url_session): ...")
    (tmp_path / "test_b.py").write_text(fixture + change + test)
    assert "mini_redis_session was started for an earlier test" in pytest_in(tmp_path).stdout


@pytest.mark.mini_link
def test_a_session_server_says_that_the_mark_gives_it_no_link(mini_redis_session):
    with pytest.raises(ServerError, match="a mark cannot change a session server"):
        mini_redis_session.link.partition()


@pytest.mark.parametrize(("clusters", "count"), [(True, 4), (False, 15)], ids=["clusters", "single servers"])
def test_the_examples_pass(clusters, count, tmp_path):
    files = [file for file in sorted(ROOT.glob("docs/examples/test_*.py")) if ("failover" in file.name) == clusters]
    ran = pytest_in(tmp_path, *files)
    assert ran.returncode == 0 and f"{count} passed" in ran.stdout, ran.stdout


@pytest.mark.parametrize(
    ("service", "url", "add"),
    [
        ("redis", "redis://{}", add_to_redis),
        ("kafka", "{}", add_to_kafka),
        ("rabbit", "amqp://mini:mini@{}", add_to_rabbit),
    ],
)
def test_the_commands_of_the_compose_file_serve_clients(tmp_path, monkeypatch, service, url, add):
    """Each command runs without Docker, on the loopback and on free ports."""
    monkeypatch.chdir(tmp_path)
    command = re.search(
        rf"command: ({service} start.*?)ports:", (ROOT / "docs/examples/compose.yaml").read_text(), re.S
    )[1]
    written = re.findall(r"\d{4,5}", command)
    ports = dict(zip(written, distinct_ports(len(written)), strict=True))
    command = re.sub(r"\d{4,5}", lambda port: str(ports[port[0]]), command).replace("0.0.0.0", "127.0.0.1")
    command, _, environment = command.partition("environment:")
    for name, value in re.findall(r"(\w+): (\S+)", environment):
        monkeypatch.setenv(name, value)
    child = Child(service, our_program("cli.main", *command.split()), tmp_path / "log")
    child.start()
    try:
        child.wait_ready(lambda: "Ready to accept" in child.last_lines())
        assert add(url.format(f"127.0.0.1:{ports[written[0]]}")) == 1
    finally:
        child.kill()
