"""A Celery application and its test.  They know their servers only from the variables in compose.yaml."""

import os
import unittest

from celery import Celery
from celery.contrib.testing.worker import start_worker

app = Celery(backend=os.environ["REDIS_URL"])


@app.task
def total(prices):
    return sum(prices)


class OrdersTest(unittest.TestCase):
    def test_a_worker_adds_the_prices(self):
        assert os.environ["REDIS_URL"].endswith("/1")
        with start_worker(app, perform_ping_check=False, shutdown_timeout=60):
            assert total.delay([2, 3]).get(timeout=60) == 5
