"""confluent-kafka on three brokers, and PostgreSQL."""

import sys
from pathlib import Path

from confluent_kafka import Producer


def test_each_payment_counts_once(variant, mini_kafka_cluster, postgres_url, ledger, mini_chaos):
    brokers = mini_chaos.via(mini_kafka_cluster)
    env = {"VARIANT": variant, "KAFKA_BOOTSTRAP_SERVERS": brokers, "DATABASE_URL": mini_chaos.via(postgres_url)}
    producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True, "log_level": 0})
    producer.list_topics("payments", timeout=30)  # this creates the topic
    mini_chaos.start("worker", [sys.executable, Path(__file__).with_name("kafka_worker.py")], env=env)
    with mini_chaos.faults():
        for payment in range(60):
            producer.produce("payments", str(payment))
        assert producer.flush(30) == 0
    mini_chaos.eventually(lambda: len(set(ledger())) == 60, timeout_s=10)
    assert len(ledger()) == 60
