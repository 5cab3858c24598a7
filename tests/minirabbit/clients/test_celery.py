"""Celery with its workers in processes of their own.  In a cluster, a worker uses another node than its client."""

import runpy
import sys
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest

from mini_infra.testing import LoadBalancer, Redis
from tests.waiting import until
from tooling.processes.child import Child

DEADLINE_S = 40

TASKS = """
from celery import Celery, chord

app = Celery("tasks", broker={broker!r}, backend={results!r})
app.conf.control_exchange = {queue!r}
app.conf.update(task_acks_late=True, worker_prefetch_multiplier=1, result_expires=60, task_default_queue={queue!r})
if {queue!r}.startswith("quorum"):
    app.conf.update(task_default_queue_type="quorum", task_default_exchange_type="topic")
    app.conf.broker_transport_options = {{"confirm_publish": True}}

@app.task(name="add")
def add(left, right):
    return left + right

@app.task(name="total")
def total(numbers):
    return sum(numbers)

@app.task(name="who", bind=True)
def who(self):
    return self.request.hostname

@app.task(name="stubborn", bind=True, max_retries=3)
def stubborn(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0)
    return self.request.retries
"""


@contextmanager
def celery(folder, client_port, worker_ports, results, queue):
    """Start a worker for each port, and return the module of tasks as a client has it.  `queue` begins with its type."""
    url = "amqp://guest:guest@127.0.0.1:{}//".format
    (folder / "tasks.py").write_text(TASKS.format(broker=url(client_port), results=results, queue=queue))
    with ExitStack() as stack:
        for number, port in enumerate(worker_ports):
            words = f"-b {url(port)} -A tasks worker -P solo -l info --without-mingle -n w{number}@{queue}".split()
            command = [sys.executable, "-m", "celery", "--workdir", str(folder), *words]
            stack.callback((worker := Child(f"w{number}", command, folder / f"w{number}.log")).kill)
            worker.start()
        logs = [folder / f"w{number}.log" for number in range(len(worker_ports))]
        until(lambda: all(" ready." in log.read_text() for log in logs), DEADLINE_S)
        tasks = SimpleNamespace(**runpy.run_path(str(folder / "tasks.py")))
        with tasks.app:
            yield tasks


@pytest.fixture(scope="module")
def results():
    with Redis() as redis:
        yield redis.url


@pytest.fixture(scope="module")
def tasks(ports, results, tmp_path_factory):
    with celery(tmp_path_factory.mktemp("celery"), ports[0], ports[1:], results, "classic") as tasks:
        yield tasks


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


def pongs(tasks, workers):
    """Return the names of the workers that answer a ping."""
    return {name for answer in tasks.app.control.ping(timeout=5, limit=workers) for name in answer}


def test_a_worker_answers_a_ping(tasks):
    assert pongs(tasks, 1) == {"w0@classic"}


def test_workers_on_different_nodes_share_a_quorum_queue_and_send_results_back(cluster, tmp_path):
    """A delayed task goes through Celery's chain of quorum queues, which have a TTL and dead-letter into each other."""
    client, *others = (node.port for node in cluster.nodes)
    with celery(tmp_path, client, others, "rpc://", "quorum") as tasks:
        names = [tasks.who.delay() for _ in range(20)]
        assert {name.get(timeout=DEADLINE_S) for name in names} == {"w0@quorum", "w1@quorum"} == pongs(tasks, 2)
        assert tasks.add.apply_async((2, 2), countdown=1.5).get(timeout=DEADLINE_S) == 4


def test_behind_a_load_balancer_no_task_is_lost_when_the_leader_is_killed(cluster, results, tmp_path):
    with (
        LoadBalancer({"mode": "tcp", "backend": [node.address for node in cluster.nodes]}) as lb,
        celery(tmp_path, lb.port, [lb.port] * 2, results, "quorum-lb") as tasks,
    ):
        sums = [tasks.add.delay(number, 0) for number in range(20)]
        cluster.kill(cluster.leader_of())
        try:
            sums += [tasks.add.delay(number, 0) for number in range(20, 40)]
            assert [each.get(timeout=DEADLINE_S) for each in sums] == list(range(40))
            until(lambda: pongs(tasks, 2) == {"w0@quorum-lb", "w1@quorum-lb"}, DEADLINE_S)
        finally:
            cluster.start()
