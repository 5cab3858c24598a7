"""RQ, a job queue that keeps the results of its jobs in streams."""

import subprocess
import sys

import pytest
import redis
from rq import Queue, Retry

from tooling.processes.redis import mini_redis

# RQ 3.1 unsubscribes, and then stops its pub/sub thread.  If the server answers in between, the thread sleeps for 60 s
# and redis-py 8.2 waits for it.  That happens with redis-server too, so the worker gets a shorter sleep.
WORKER = """
from redis.client import PubSub
from rq.cli import main
run_in_thread = PubSub.run_in_thread
PubSub.run_in_thread = lambda self, **options: run_in_thread(self, **options | {"sleep_time": 0.1})
main()
"""


@pytest.mark.processes
def test_a_worker_runs_jobs_with_dependencies_and_retries():
    with mini_redis() as peer, redis.Redis("127.0.0.1", peer.port) as client:
        queue = Queue(connection=client)
        first = queue.enqueue("math.factorial", 5)
        second = queue.enqueue("math.sqrt", 81, depends_on=first)
        failing = queue.enqueue("math.sqrt", -1, retry=Retry(max=2))
        worker = [sys.executable, "-c", WORKER, "worker", "--burst", "--url", f"redis://127.0.0.1:{peer.port}"]
        subprocess.run(worker, capture_output=True, check=True, timeout=60)
        assert (first.return_value(), second.latest_result(timeout=30).return_value) == (120, 9.0)
        assert (queue.failed_job_registry.get_job_ids(), queue.fetch_job(failing.id).retries_left) == ([failing.id], 0)
        assert "ValueError" in failing.latest_result().exc_string
