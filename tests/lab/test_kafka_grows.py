"""A fourth broker joins a busy lab and gets its share, the first one is emptied, and no acknowledged record is lost."""

import json
import select
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event

import pytest
from confluent_kafka import Producer

from tests.waiting import until
from tooling.processes.child import our_program

PROJECT = """
[kafka]
port = 0
topics.orders = { partitions = 4 }
"""


@contextmanager
def producing(address):
    """Write numbered records during the block, and yield the list of those that are acknowledged."""
    producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 0})
    acknowledged, stopping = [], Event()

    def note(error, message):
        assert error is None
        acknowledged.append(message.value().decode())

    def produce():
        for number in range(10**9):
            producer.produce("orders", f"{number:01000}", partition=number % 4, on_delivery=note)
            producer.poll(0)
            if number > 2000 and stopping.wait(0.05):
                return producer.flush(60)

    with ThreadPoolExecutor(1) as threads:
        unsent = threads.submit(produce)
        try:
            until(lambda: len(acknowledged) > 2000)
            yield acknowledged
        finally:
            stopping.set()
        assert unsent.result() == 0


@pytest.mark.processes
def test_a_broker_joins_gets_its_share_and_the_first_is_emptied(mini):
    def survey(words=""):
        return json.loads(mini(f"kafka rebalance --json {words}"))

    def load(key):
        return [row[key] for row in survey("orders")["brokers"]]

    @contextmanager
    def slow_move():
        """Yield the command while its moves are under way."""
        words = our_program("cli.main", "kafka", "rebalance", "--execute", "--throttle=1")
        with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as command:
            try:
                # The cluster shows a move before the command has its response.  The command's progress comes after that.
                until(lambda: select.select([command.stderr], [], [], 0)[0])
                assert survey()["under_way"]
                yield command
            finally:
                command.kill()

    Path("mini.toml").write_text(PROJECT)
    with producing(mini.rows("up -d")["kafka-1"]["address"]) as acknowledged:
        assert "needs 3 replicas, but there are only 2 brokers" in mini.refusal("kafka rebalance --empty 1")
        assert "there is no topic 'nope'" in mini.refusal("kafka rebalance nope")
        assert "broker 4 is not running" in mini.refusal("kafka rebalance --empty 4")
        mini("start kafka-4")
        until(lambda: load("replicas") == [4, 4, 4, 0])
        assert "4       -     0 -> 3    0 -> 1" in mini("kafka rebalance orders")

        # A second terminal cancels a move, and the first one says so.
        with slow_move() as command:
            until(lambda: "Moving: " in mini("kafka status"))
            assert survey("--cancel")["cancelled"]
            assert "has cancelled" in command.communicate(timeout=60)[1] and command.returncode == 1
        until(lambda: not survey()["throttled"])

        # After Ctrl-C the move goes on.  The next run waits for it, with its own throttle, and removes that.
        with slow_move() as command:
            command.send_signal(signal.SIGINT)
            assert "the reassignments go on" in command.communicate(timeout=60)[1] and command.returncode == 130
        assert survey()["throttled"]
        mini("kafka rebalance --execute --throttle 100000000")
        until(lambda: (load("replicas"), load("leaders")) == ([3, 3, 3, 3], [1, 1, 1, 1]))
        until(lambda: not survey()["throttled"] and "throttled" not in mini("kafka topics describe orders"))

        mini("kafka rebalance --execute --empty 1")
        until(lambda: load("replicas") == [0, 4, 4, 4])

    # The added broker is there in the next run of the lab, and broker 1 still votes: without it, 3 would be alone.
    mini("down")
    assert list(mini.rows("up -d")) == ["kafka-1", "kafka-2", "kafka-3", "kafka-4"]
    mini("kill kafka-2")
    until(lambda: "broker 2 is down" in mini.run("kafka rebalance").stderr)
    mini("kafka rebalance orders --execute --empty 1 --empty 2 --replication-factor 2")
    assert sorted(
        mini(f"kafka consume orders --from-beginning --count {len(acknowledged)} --timeout 60").split()
    ) == sorted(acknowledged)
    assert mini("kill kafka-4") == "kafka-4: gone, by SIGKILL\n"
