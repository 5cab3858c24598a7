"""`mini up -d` and the commands around it, as a script uses them."""

import subprocess

import pytest

from cli.logs import new_lines
from lab.overview import table
from lab.servers import SERVERS
from tests.terminal import Terminal
from tooling.processes.child import our_program
from tooling.processes.redis import redis_answers


@pytest.fixture
def mini(tmp_path):
    terminal = Terminal(variables={"MINI_DATA": str(tmp_path)})
    yield terminal
    terminal.run("down")


def states(rows):
    return {name: row["state"] for name, row in rows.items()}


@pytest.mark.processes
def test_servers_run_in_the_background_until_down(mini):
    started = mini.rows("up -d ratelimit --port redis=0 --port ratelimit=0")
    assert states(started) == {"redis": "running", "ratelimit": "running"}
    redis = started["redis"]
    assert mini.rows("up -d redis")["redis"] == redis
    assert "runs already" in mini.run("up redis --port redis=0").stderr
    assert "Did you mean 'redis'?" in mini.run("kill reids").stderr
    again = mini.rows("restart redis")["redis"]
    assert again["pid"] != redis["pid"] and redis_answers(redis["port"], timeout_s=30)
    mini("pause redis")
    assert mini.run("wait --timeout 0").stderr == "Error: after 0 s: redis is paused\n"
    mini("wait ratelimit")
    assert mini("down").endswith("all stopped\n")
    assert not redis_answers(redis["port"])
    assert mini("logs redis").count("Ready to accept") == 2
    assert [line.split()[0] for line in mini("logs -n 1").splitlines()][:2] == ["up", "lab"]
    mini("down")


@pytest.mark.processes
def test_wait_may_begin_before_up_and_a_name_may_mean_a_cluster(mini, tmp_path):
    up = subprocess.Popen(our_program("cli.main", "up", "demo", "--port=demo=0", f"--data={tmp_path}"))
    try:
        everyone = dict.fromkeys(["demo-1", "demo-2", "demo-3"], "running")
        assert states(mini.wait()) == everyone
        mini("kill demo-2")
        assert mini("start demo") == "demo-2: started\n"
        assert states(mini.rows("kill demo")) == dict.fromkeys(everyone, "stopped")
    finally:
        up.terminate()
        up.wait(30)


@pytest.mark.processes
def test_a_failed_detached_start_is_reported_in_the_terminal(mini, monkeypatch):
    monkeypatch.setenv("MINI_REDIS_MAXMEMORY", "much")
    result = mini.run("up -d redis --port redis=0")
    assert result.exit_code == 1 and "MINI_REDIS_MAXMEMORY" in result.stderr


def test_a_followed_log_yields_whole_lines_once_and_may_be_truncated(tmp_path):
    path, positions, seen = tmp_path / "redis.log", {}, []
    for content in (b"one\ntw", b"one\ntwo\n", b"\xff\n"):
        path.write_bytes(content)
        seen.append(list(new_lines(path, positions)))
    assert seen == [["one\n"], ["two\n"], ["�\n"]]


def test_the_table_fits_80_columns_and_its_commands_can_be_typed(monkeypatch):
    monkeypatch.setattr("sys.argv", ["venv/bin/mini"])
    row = {"state": "running", "address": "127.0.0.1:65535", "pid": 4194304}
    lines = table(
        [
            row | {"name": each.name, "connect": each.connect.format(port=65535, **dict(each.further))}
            for each in SERVERS
        ]
    )
    assert max(map(len, lines)) <= 80
    assert "  venv/bin/mini kv ring --node 65535" in lines and "      # or: redis-cli -p 7001" in lines
