"""A real lab on a machine that shuts down, for test_shutdown.py.  Every process gets SIGTERM and SIGHUP."""

import json
import os
import signal
import subprocess
from collections.abc import Callable
from contextlib import chdir, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import httpx
import redis

from mini_infra.servers import TABLE
from tests.released import stores
from tests.waiting import until
from tooling.processes.child import our_program

FOLDER = "Acme, Inc [a=b] #1 {x} 50% 'y'"
"""The lab pastes this path into settings that have a syntax of their own."""
NAMED = {"cache": "redis", "broker": "kafka"}
SERVERS = [*(row.name for row in TABLE), *NAMED]
KEYS = {f"key {number}": b"value" for number in range(100)}
DEADLINE_S = 120


class Data(NamedTuple):
    """What a server is given.  `write` and `read` get the ports of one of its nodes."""

    write: Callable
    read: Callable
    expected: object


def write_shards(port):
    with redis.RedisCluster("127.0.0.1", port) as client:
        client.mset_nonatomic(KEYS)


def read_shards(port):
    with redis.RedisCluster("127.0.0.1", port) as client:
        return client.mget_nonatomic(list(KEYS))


def write_keys(port):
    with redis.Redis(port=port) as client:
        client.mset(KEYS)


def read_keys(port):
    with redis.Redis(port=port) as client:
        return client.mget(KEYS)


def status_of(port):
    return httpx.get(f"http://127.0.0.1:{port}/auth", timeout=DEADLINE_S).status_code


DATA = {name: Data(write, read, content) for name, (_, write, read, content) in stores.STORES.items()}
DATA["broker"] = DATA["kafka"]
DATA["rabbit-cluster"] = DATA["rabbit"]
DATA["cache"] = DATA["redis-ha"] = Data(write_keys, read_keys, list(KEYS.values()))
DATA["redis-cluster"] = Data(write_shards, read_shards, list(KEYS.values()))
DATA["lb"] = DATA["demo"] = DATA["ratelimit"] = Data(status_of, status_of, 200)


def rows():
    return json.loads(subprocess.run(our_program("cli.main", "ps", "--json"), capture_output=True, check=True).stdout)


def ports_of(server, rows):
    first = next(row for row in rows if row["server"] == server)
    if server.startswith("rabbit"):
        return first["port"], first["other_ports"]["management"]
    return (first["port"],)


@contextmanager
def running_lab(source):
    """Run `mini up` in the current folder, and yield its process when all servers are ready."""
    supervisor = source.child("mini up", our_program("cli.main", "up", "--port", "page=0"), Path("up.log").absolute())
    supervisor.start()
    try:
        supervisor.wait_ready(lambda: "Dashboard:" in supervisor.last_lines(), DEADLINE_S)
        yield supervisor
    finally:
        supervisor.kill()


def send_signals(pids):
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
            os.kill(pid, signal.SIGHUP)


def shut_down(supervisor):
    """Signal the processes in the worst order, in which the fork server has the time to die first."""
    children = Path(f"/proc/{supervisor.pid}/task/{supervisor.pid}/children").read_text()
    send_signals(map(int, children.split()))
    send_signals([*(row["pid"] for row in rows() if row["pid"]), supervisor.pid])
    until(lambda: "Stopping the lab" in Path("data/logs/lab.log").read_text())
    supervisor.stop(DEADLINE_S)  # `make up` passes its own SIGTERM on


def check_shutdown(source, parent, servers):
    """Fill these servers, shut their machine down, start them again, and assert that they have everything."""
    folder = parent / FOLDER
    folder.mkdir()
    with (folder / "mini.toml").open("w") as file:
        for name in servers:
            file.write(f"[{name}]\nport = 0\n")
            if name in NAMED:
                file.write(f"kind = '{NAMED[name]}'\n")
            if name == "cache":  # so that only a graceful shutdown keeps its data
                file.write("lines = ['appendonly no']\n")

    with chdir(folder), running_lab(source) as supervisor:
        before = rows()
        for name in servers:
            DATA[name].write(*ports_of(name, before))
        shut_down(supervisor)
    logs = {row["name"]: (folder / f"data/logs/{row['name']}.log").read_text() for row in before}

    with chdir(folder), running_lab(source):
        after = rows()
        for name in servers:
            assert DATA[name].read(*ports_of(name, after)) == DATA[name].expected, f"{name} has lost data"
    cut_short = [name for name, log in logs.items() if ": Stopped\n" not in log and not name.startswith("demo")]
    assert not cut_short, f"{cut_short} have not finished their graceful shutdown"
    assert list(parent.iterdir()) == [folder], "a server has written outside the project"
