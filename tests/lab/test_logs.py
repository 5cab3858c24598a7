"""`mini logs` and `mini events`, on logs that the test writes."""

import shlex
import subprocess

import pytest

from cli.events import format_event
from lab.dashboard.feed import Story
from lab.events import Logs
from lab.folder import log_files
from tooling.processes.child import our_program


def line(second, text, kind=""):
    return f"2020-01-02 10:00:{second:02}.000 notice  x: {text}" + f" [{kind}, x/y.py:1]" * bool(kind) + "\n"


@pytest.fixture
def logs(tmp_path):
    (tmp_path / "data" / "logs").mkdir(parents=True)
    return tmp_path / "data" / "logs"


def test_logs_are_merged_by_time_and_a_traceback_stays_behind_its_line(mini, logs):
    (logs / "redis.log").write_text(line(1, "one") + "Traceback\n" + line(3, "three"))
    (logs / "ha-1.log").write_text(line(2, "two"))
    assert [each.split()[-1] for each in mini("logs").splitlines()] == ["one", "Traceback", "two", "three"]
    assert "two" not in mini("logs redis") and "two" in mini("logs redis-ha")
    (logs / "rabbit.log").write_text(line(4, "alone"))
    (logs / "rabbit-5.log").write_text(line(5, "member"))
    assert [mini(f"logs {name}").split()[-1] for name in ("rabbit", "rabbit-cluster")] == ["alone", "member"]


def test_events_of_the_lab_are_all_that_was_done_to_its_nodes(mini, logs):
    (logs / "kv-2.log").write_text(line(2, "suspects kv-1", "suspected"))
    (logs / "lab.log").write_text(line(1, "Killed kv-1", "killed") + line(3, "Started kv-1", "started"))
    assert [event["text"] for event in mini.events("lab")] == ["Killed kv-1", "Started kv-1"]


def test_events_of_a_node_include_what_was_done_to_it_and_cannot_command_the_terminal(mini, logs):
    (logs / "kv-1.log").write_text(line(1, "no event") + line(3, "saw \x1b[2J", "siblings"))
    (logs / "kv-2.log").write_text(line(4, "suspects kv-1", "suspected"))
    (logs / "lab.log").write_text(line(2, "Paused kv-1 and kv-3", "paused") + line(5, "Paused kv-12", "paused"))
    assert mini("events kv-1").splitlines() == [
        "On 2020-01-02:",
        "10:00:02.00  lab      Paused kv-1 and kv-3",
        "10:00:03.00  kv-1     saw \\x1b[2J",
    ]
    assert [event["node"] for event in mini.events("kv -n 2")] == ["kv-2", "lab"]


def test_an_event_is_one_line_in_a_pipe_and_is_wrapped_in_a_terminal(mini, logs, monkeypatch):
    text = " ".join(["suspects kv-1"] * 9)
    (logs / "kv-2.log").write_text(line(4, text, "suspected"))
    assert mini("events").splitlines()[1:] == [f"10:00:04.00  kv-2     {text}"]

    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    [event] = Logs(logs).new_events()
    assert 70 < max(map(len, format_event(event, 7).splitlines())) <= 80


@pytest.mark.processes
def test_events_end_quietly_if_there_is_no_standard_output(logs):
    (logs / "kv-2.log").write_text(line(4, "suspects kv-1", "suspected"))
    command = shlex.join(our_program("cli.main", "events", "--data", str(logs.parent)))
    ended = subprocess.run(f"{command} >&-", shell=True, stderr=subprocess.PIPE, text=True, timeout=60)
    assert (ended.returncode, ended.stderr) == (0, "")


@pytest.mark.parametrize(
    ("name", "causes"),
    [
        ("lb", ["Killed demo-1", "Stopping the lab"]),
        ("ratelimit", ["Paused redis", "Stopping the lab"]),
        ("demo-2", ["Stopping the lab"]),
    ],
)
def test_events_of_a_server_include_the_faults_of_those_that_it_needs_and_the_end_of_the_lab(mini, logs, name, causes):
    (logs / "redis.log").write_text(line(1, "has lost a replica", "replica-lost"))
    faults = line(2, "Killed demo-1", "killed") + line(3, "Paused redis", "paused")
    (logs / "lab.log").write_text(faults + line(4, "Stopping the lab", "stopped"))
    (logs / f"{name}.log").touch()
    assert [event["text"] for event in mini.events(name)] == causes


def test_events_call_a_redis_by_the_name_of_the_node_that_had_its_port(logs):
    def ready(second, port):
        return line(second, f"Ready to accept connections on 127.0.0.1:{port}").replace(" x:", " miniredis:")

    follows = "The replica on port 7 follows 127.0.0.1:8, and not 127.0.0.1:88"
    (logs / "ha-1.log").write_text(ready(1, 7) + line(3, follows, "master-changed") + ready(4, 8))
    (logs / "ha-2.log").write_text(ready(2, 8) + ready(5, 7) + line(6, follows, "master-changed"))
    assert [event.text for event in Logs(logs).new_events()] == [
        "ha-1 follows ha-2, and not 127.0.0.1:88",
        "ha-2 follows ha-1, and not 127.0.0.1:88",
    ]


def test_a_full_log_is_emptied_and_its_readers_miss_nothing(logs, monkeypatch):
    monkeypatch.setattr(log_files, "LOG_BYTES_MAX", 100)
    path, follower = logs / "lb.log", Logs(logs)
    with path.open("ab", buffering=0) as server:
        server.write(line(1, "one", "a").encode())
        assert len(follower.new_events()) == 1
        server.write(line(2, "two", "a").encode())
        log_files.limit_sizes([path])
        server.write(line(3, "3", "a").encode())
    assert path.read_text() == line(3, "3", "a")
    assert [event.text for event in follower.new_events()] == ["two", "3"]
    assert [event.text for event in Logs(logs).new_events()] == ["one", "two", "3"]


async def test_a_clock_that_is_set_back_hides_no_event_and_keeps_the_order_of_a_log(logs):
    path = logs / "lab.log"
    path.write_text(line(20, "an earlier run", "started"))
    of_this_run = Logs(logs)
    of_this_run.skip_to_end()
    path.write_text(path.read_text() + line(30, "Started", "started") + line(10, "Paused", "paused"))
    assert [event["text"] for event in await Story(logs, 0, of_this_run).after(0)] == ["Started", "Paused"]
