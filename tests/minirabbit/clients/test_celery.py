"""Celery with its worker in a process of its own: messages here, results in miniredis."""

import os
import subprocess
import sys

import pytest

from lab.processes.redis import mini_redis

DEADLINE_S = 40

TASKS = """
from celery import Celery, chord

app = Celery("tasks", broker="{broker}", backend="{results}")
app.conf.update(task_acks_late=True, worker_prefetch_multiplier=1, result_expires=60, task_default_queue="celery-test")

@app.task
def add(left, right):
    return left + right

@app.task
def total(numbers):
    return sum(numbers)

@app.task(bind=True, max_retries=3)
def stubborn(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0)
    return self.request.retries
"""


@pytest.fixture(scope="module")
def tasks(url_of_module, tmp_path_factory):
    folder = tmp_path_factory.mktemp("celery")
    with mini_redis() as redis:
        (folder / "tasks_for_rabbit.py").write_text(
            TASKS.format(broker=url_of_module, results=f"redis://127.0.0.1:{redis.port}/0")
        )
        worker = subprocess.Popen(
            [sys.executable, "-m", "celery", "-A", "tasks_for_rabbit", "worker", "-P", "solo", "-l", "warning"],
            env=os.environ | {"PYTHONPATH": os.pathsep.join([str(folder), os.environ.get("PYTHONPATH", "")])},
            cwd=folder,
            stdout=(folder / "log").open("wb"),
            stderr=subprocess.STDOUT,
        )
        sys.path.insert(0, str(folder))
        try:
            import tasks_for_rabbit

            yield tasks_for_rabbit
        finally:
            sys.path.remove(str(folder))
            worker.terminate()
            try:
                worker.wait(DEADLINE_S)
            except subprocess.TimeoutExpired:
                worker.kill()
                worker.wait()


@pytest.fixture(scope="module")
def url_of_module(port):
    return f"amqp://guest:guest@127.0.0.1:{port}//"


def test_tasks_are_done_and_their_results_come_back(tasks):
    results = [tasks.add.delay(number, 1) for number in range(20)]
    assert [result.get(timeout=DEADLINE_S) for result in results] == list(range(1, 21))


def test_a_task_may_be_tried_again(tasks):
    assert tasks.stubborn.delay().get(timeout=DEADLINE_S) == 2


def test_a_chord_ends_with_the_sum(tasks):
    result = tasks.chord([tasks.add.s(number, number) for number in range(5)])(tasks.total.s())
    assert result.get(timeout=DEADLINE_S) == 20


def test_tasks_for_later_do_not_stand_in_the_way(tasks):
    """The worker raises its global prefetch count for each delayed task that it holds.  RabbitMQ 4 has no such count."""
    later = [tasks.add.apply_async((number, 0), countdown=600) for number in range(6)]
    assert tasks.add.delay(1, 1).get(timeout=DEADLINE_S) == 2
    assert not any(result.ready() for result in later)
    assert tasks.add.apply_async((2, 2), countdown=0.2).get(timeout=DEADLINE_S) == 4


def test_a_worker_answers_who_asks_for_it(tasks):
    assert [list(answer.values()) for answer in tasks.app.control.ping(timeout=5, limit=1)] == [[{"ok": "pong"}]]
