"""Sentinel's setting, which changes a whole server, in a real lab.  The tests of the dashboard run every experiment."""

import os
import signal
from contextlib import contextmanager

import pytest
import redis

from lab import control
from tests.lab.traffic.rig import RealLab
from tests.systems import runs
from tests.waiting import until

pytestmark = pytest.mark.processes

SERVERS = ("ha-1", "ha-2", "ha-3")


@contextmanager
def lab_of(server, folder):
    folder.mkdir(exist_ok=True)
    (folder / "mini.toml").write_text(f"[{server}]\nport = 0\n")
    lab = RealLab(folder)
    try:
        lab.mini("up -d")
        lab.ask("ps")
        yield lab
    finally:
        lab.mini("down")


def ask(lab, name, *command):
    port = next(row["port"] for row in lab.rows if row["name"] == name)
    with redis.Redis("127.0.0.1", port, protocol=2, decode_responses=True) as client:
        return client.execute_command(*command)


def directives(lab, name):
    """Return min-replicas-to-write, min-replicas-max-lag and rewrite-skips of a server."""
    return [
        ask(lab, name, "CONFIG", "GET", each)[1]
        for each in ("min-replicas-to-write", "min-replicas-max-lag", "rewrite-skips")
    ]


def test_the_setting_reaches_no_file_and_no_later_lab_after_a_failover_and_kill_9(tmp_path):
    with lab_of("redis-ha", tmp_path) as lab:
        files = [lab.data / name / "redis.conf" for name in SERVERS]
        ask(lab, "ha-2", "CONFIG", "SET", "min-replicas-max-lag", 7)  # the user's own setting
        ask(lab, "ha-2", "CONFIG", "REWRITE")
        assert lab.traffic("start --set min-replicas-to-write=1").exit_code == 0
        until(lambda: [directives(lab, name)[:2] for name in SERVERS] == [["1", "2"]] * 3)

        # The failover rewrites the files of both replicas: one is a master now, and the other one follows it.
        lab.ask("kill", "ha-1")
        followed = f"replicaof 127.0.0.1 {lab.rows[0]['port']}"
        until(lambda: not any(followed in file.read_text() for file in files))
        assert [directives(lab, name)[:2] for name in SERVERS[1:]] == [["1", "2"]] * 2
        os.kill(int((lab.data / control.LOCK).read_text().split()[0]), signal.SIGKILL)
        until(lambda: not any(runs(row["pid"]) for row in lab.rows if row["pid"]))

    lines = [[line for line in file.read_text().splitlines() if line.startswith(("min-", "rewrite"))] for file in files]
    assert lines == [[], ["min-replicas-max-lag 7"], []]
    with lab_of("redis-ha", tmp_path) as lab:
        assert [directives(lab, name) for name in SERVERS] == [["0", "10", ""], ["0", "7", ""], ["0", "10", ""]]
