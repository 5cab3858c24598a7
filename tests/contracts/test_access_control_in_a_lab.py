"""The lab, the fixtures and `mini run` keep the secrets that their servers keep, and a revoked user stays revoked.

Each option that its table calls secret gets the value CANARY.  So a new one joins by itself.
"""

import json
import os
import subprocess
import sys
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import psutil
import pytest
import redis

from lab.dashboard.readers import READERS
from lab.project.mini_toml import OPTIONS
from lab.project.named import KINDS
from mini_infra.learn.trace.masking import passwords_in_setting
from mini_infra.testing import Redis
from tests.contracts.access_control.cases import CANARY
from tests.contracts.access_control.planted import planting
from tests.contracts.each_server import ROWS, each_server, started
from tests.contracts.rig import files_with
from tests.contracts.settings.tables import options_of
from tests.lab.conftest import mini as mini
from tests.learn.trace.scripted import leaked
from tests.manual.rig import ROOT
from tooling.processes.child import environment, our_program
from tooling.processes.redis_queries import ask

UP = "up -d --port page=0"
TIMEOUT_S = 60
BOBS_PASSWORD = "Zq7xKv9wLm3tRb5y"
USERS = f"user default off\nuser ann on >{CANARY} ~* &* +@all\nuser bob on >{BOBS_PASSWORD} ~* &* +@all\n"
WITH_USERS = {"kind": "redis", "settings": {"aclfile": "users.acl", "masterauth": CANARY}}
FORMS = {
    "user": f"ann on >{CANARY} ~* &* +@all",
    "sentinel": f"sentinel-pass {CANARY}",
    "sasl.jaas.config": f'PlainLoginModule required user_ann="{CANARY}";',
    "mini.add.scram": f"SCRAM-SHA-256=[name=ann,password={CANARY}]",
    "store": f"unix://:{CANARY}@/dev/null/no-redis",
}
"""The values of the secret options that hold more than a password."""


def secrets_of(table, in_a_cluster=False):
    names = [option.name for option in table.options if option.secret and not option.lacking]
    return {name: FORMS.get(name, CANARY) for name in names if in_a_cluster or not name.startswith("cluster_")}


def tables_with_secrets():
    """Return a table of mini.toml for each server that has secrets, and for each kind of named server."""
    tables = {row.name: {"settings": secrets} for row in ROWS if (secrets := secrets_of(options_of(row)))}
    for kind in KINDS:
        tables[f"own-{kind}"] = {"kind": kind, "settings": secrets_of(import_module(OPTIONS[kind]).OPTIONS)}
    tables["kafka"]["nodes"] = 1
    del tables["ratelimit"]["settings"]["store"]  # the lab sets it, with the password of its Redis
    return tables | {"demo": {"nodes": 1}, "cache": WITH_USERS}


def write_project(tables):
    """Write a private mini.toml and a private ACL file.  The kernel chooses all ports."""
    lines = []
    for name, table in tables.items():
        lines += [f"[{name}]", "port = 0"]
        lines += [f"{key} = {json.dumps(value)}" for key, value in table.items() if key != "settings"]
        lines += [f'settings."{key}" = {json.dumps(value)}' for key, value in table.get("settings", {}).items()]
    for name, text in {"mini.toml": "\n".join(lines), "users.acl": USERS}.items():
        Path(name).touch(0o600)
        Path(name).write_text(text)


def shows_a_secret(pid):
    """Return whether the arguments of a server or of its parent have the marker."""
    process = psutil.Process(pid)
    return CANARY in " ".join(process.cmdline() + process.parent().cmdline())


def leaks(mini, root):
    """Return the places in which another user, or a reader of the logs, finds a secret of the running lab."""
    found = {f"arguments of {name}" for name, row in mini.rows().items() if row["pid"] and shows_a_secret(row["pid"])}
    found |= {f"mini {command}" for command in ("logs", "events") if CANARY in mini(command)}
    while True:
        with suppress(FileNotFoundError):  # a server has renamed a file meanwhile
            return found | {name for name, is_open in files_with([CANARY], root).items() if is_open}


def leaks_over_a_life(mini, names):
    """Return the leaks after each step in the life of the servers `names`, one of which is `cache`.  The lab runs on."""
    found = set()
    for commands in ([UP], [f"restart {names}"], [f"kill {names}", "start cache"], ["down", UP]):
        for command in commands:
            mini(command)
        found |= leaks(mini, Path.cwd())
    return found


def assert_dashboard_reads(servers):
    unread = set(servers)
    errors = {}
    seconds = 0
    address = Path("data/page.url").read_text().strip()
    with build_opener(ProxyHandler({})).open(f"{address}feed", timeout=TIMEOUT_S) as feed:
        while unread:
            line = next(feed)
            seconds += line == b"event: clock\n"
            assert seconds < TIMEOUT_S, (unread, errors)
            if line == b"event: status\n":
                reading = json.loads(next(feed).removeprefix(b"data: "))
                errors[reading["server"]] = reading.get("error")
                if "status" in reading:
                    unread.discard(reading["server"])


def users_after_a_revocation(mini):
    """Delete bob from the server `cache`, start the lab again, and return the users."""
    with redis.from_url(mini.rows(UP)["cache"]["url"]) as cache:
        cache.acl_deluser("bob")
        cache.acl_save()
    mini("down")
    with redis.from_url(mini.rows(UP)["cache"]["url"]) as cache:
        return set(cache.acl_users())


@pytest.mark.processes
def test_a_lab_keeps_its_secrets_and_its_tools_still_work(mini):
    tables = tables_with_secrets()
    write_project(tables)
    assert leaks_over_a_life(mini, " ".join(tables.keys() - {"demo"})) == set()
    assert_dashboard_reads(tables.keys() & READERS.keys())
    for name in tables.keys() & READERS.keys():
        assert CANARY not in mini(f"{name} status --json")
    assert CANARY in mini("env") and CANARY in mini(f"{UP} --json")


@pytest.mark.processes
def test_redis_with_a_user_or_with_several_nodes_keeps_its_secrets_and_is_read(mini):
    as_ann = {"settings": WITH_USERS["settings"]}
    write_project({"redis": as_ann, "redis-cluster": {"nodes": 2, **as_ann}, "redis-ha": {"password": CANARY}})
    mini(UP)
    mini("restart redis-1 sentinel-1")
    assert leaks(mini, Path.cwd()) == set()
    assert_dashboard_reads({"redis", "redis-cluster", "redis-ha"})
    for flags in ("", "--address redis-1", f"--user bob --password {BOBS_PASSWORD}"):
        assert "master" in mini(f"redis status {flags}")


@pytest.mark.processes
def test_a_revoked_user_stays_revoked(mini):
    write_project({"cache": WITH_USERS})
    assert users_after_a_revocation(mini) == {"default", "ann"}
    assert "master" in mini("redis status")
    assert Path("users.acl").read_text() == USERS


@pytest.mark.processes
def test_a_secret_setting_still_wins_over_the_file_after_a_restart(mini):
    write_project({"cache": {"kind": "redis", "lines": ["requirepass other"], "settings": {"requirepass": CANARY}}})
    mini(UP)
    assert "role:master" in ask(mini.rows("restart cache")["cache"]["address"], ["INFO"], TIMEOUT_S, CANARY)


@pytest.mark.processes
def test_an_older_labs_files_become_private_and_the_users_keep_their_modes(mini):
    write_project({"cache": WITH_USERS})
    older = dict.fromkeys(("cache/users.acl", "removed/users.acl", "logs/up.log", "logs/up.log.1"), USERS)
    older |= {"lab.lock": "", "cache/.gitignore": "*\n", "logs/cache.log": ""}
    older |= {"removed/.gitignore": "*\n", "logs/removed.log": "", "mine/users.acl": "", "logs/mine.log": ""}
    for name, text in older.items():
        Path("data", name).parent.mkdir(parents=True, exist_ok=True)
        Path("data", name).write_text(text)
    mini(UP)
    assert leaks(mini, Path.cwd()) == set()
    assert [os.stat(name).st_mode & 0o777 for name in ("data", "data/mine/users.acl")] == [0o755, 0o644]


@pytest.mark.processes
def test_mini_run_keeps_the_secrets(mini, tmp_path, monkeypatch):
    write_project({name: table for name, table in tables_with_secrets().items() if not name.startswith("own-")})
    command = our_program("cli.main", "run", "--", "sh", "-c", 'echo "$MINI_DATA"; cat')
    command.insert(1, "-q")  # this rules out a fork (tests/forks), whose supervisor would not show its own arguments
    variables = environment() | {"TMPDIR": str(tmp_path)}
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, env=variables, text=True, **pipes) as run:
        monkeypatch.setenv("MINI_DATA", run.stdout.readline().strip())
        mini("restart cache")
        assert leaks(mini, tmp_path) == set()
        assert CANARY not in "".join(run.communicate(timeout=TIMEOUT_S))


@pytest.mark.processes
@pytest.mark.parametrize("may_fork", [True, False])
def test_a_fixture_keeps_its_secrets_out_of_its_arguments_and_its_log(may_fork, monkeypatch):
    """All fixtures have the same launcher, and test_access_control.py checks the files of each."""
    if not may_fork and sys.platform == "linux":
        monkeypatch.setenv("PYTHONPATH", f"{ROOT / 'tests/macos/imitation'}:{ROOT}")
    with Redis({"requirepass": CANARY}) as server:
        server.restart()
        assert "role:master" in ask(server.address, ["INFO"], TIMEOUT_S, CANARY)
        assert not shows_a_secret(server.pid) and CANARY not in server.log


@pytest.mark.processes
@each_server
def test_each_fixture_keeps_each_secret_out_of_its_arguments_and_its_log(row):
    with started(row, secrets_of(options_of(row))) as server:
        server.kill()
        server.restart()
        assert not shows_a_secret(server.pid) and CANARY not in server.log


@pytest.mark.processes
def test_the_real_redis_of_a_fixture_gets_no_secret_as_an_argument():
    """By default, redis-server would hide its arguments soon after its start."""
    with Redis({"requirepass": CANARY, "user": FORMS["user"], "set-proc-title": False}, real=True) as server:
        assert not shows_a_secret(server.pid)
        with redis.Redis(server.host, server.port, username="ann", password=CANARY) as client:
            assert client.config_get("requirepass") == {"requirepass": CANARY}


# Traces


@each_server
def test_a_trace_knows_each_secret_setting(row):
    for name, value in secrets_of(options_of(row), in_a_cluster=True).items():
        assert any(CANARY.encode() in each for each in passwords_in_setting(name, value.encode())), name


@pytest.mark.processes
def test_a_trace_shows_no_password_of_an_acl_file(mini):
    """ACL LOAD comes last, because it closes the connection."""
    write_project({"cache": WITH_USERS})
    client = "import os, redis; cache = redis.from_url(os.environ['REDIS_URL']); cache.acl_list(); cache.acl_load()"
    command = our_program("cli.main", "trace", "--", sys.executable, "-c", client)
    result = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=180, check=True)
    shown = Path("trace.html").read_text() + result.stderr
    assert "ACL LOAD" in shown
    assert leaked(CANARY.encode(), shown) + leaked(BOBS_PASSWORD.encode(), shown) == []


# Planted bugs


@pytest.mark.processes
def test_the_contract_notices_each_leak_of_a_lab(mini):
    write_project({"cache": WITH_USERS})
    Path("data/cache").mkdir(parents=True)  # a folder that the lab makes is private
    with planting("leaks"):
        mini(UP)
    mini("restart cache")
    assert leaks(mini, Path.cwd()) == {"users.acl", "mini logs"}


@pytest.mark.processes
def test_the_contract_notices_a_user_who_returns(mini):
    write_project({"cache": WITH_USERS})
    with planting("copies-at-each-start"):
        assert "bob" in users_after_a_revocation(mini)
