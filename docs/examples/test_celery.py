"""A real Celery worker, with minirabbit as its broker and miniredis for its results."""

from celery import Celery, shared_task
from celery.contrib.testing.worker import start_worker


@shared_task
def add(left, right):
    return left + right


def test_a_task_is_done_by_a_worker(rabbit_url, redis_url):
    # An idle worker sleeps until its next heartbeat, and would notice the end of the test only then.
    app = Celery(broker=rabbit_url, backend=redis_url, broker_heartbeat=0)
    with app, start_worker(app, perform_ping_check=False):
        assert add.delay(20, 22).get(timeout=30) == 42
