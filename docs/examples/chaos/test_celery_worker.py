"""Celery's default pool on RabbitMQ."""

import sys
from pathlib import Path

from celery import Celery

# Without these three features, the worker starts sooner, and publishes nothing but what its tasks do.
OPTIONS = ["--concurrency=2", "--without-mingle", "--without-gossip", "--without-heartbeat"]


def test_each_payment_counts_once(variant, mini_rabbit, postgres_url, ledger, mini_chaos):
    env = {"VARIANT": variant, "AMQP_URL": mini_chaos.via(mini_rabbit), "DATABASE_URL": mini_chaos.via(postgres_url)}
    command = [sys.executable, "-m", "celery", "--quiet", "--app=celery_worker", "worker", *OPTIONS]
    mini_chaos.start("worker", command, env=env, cwd=Path(__file__).parent)
    app = Celery(broker=mini_rabbit.url, broker_transport_options={"confirm_publish": True})
    with mini_chaos.faults(), app.connection_for_write() as connection:
        for payment in range(60):
            app.send_task("book", [payment], connection=connection)
    mini_chaos.eventually(lambda: len(set(ledger())) == 60, timeout_s=10)
    assert len(ledger()) == 60
