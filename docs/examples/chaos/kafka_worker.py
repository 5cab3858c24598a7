"""A consumer that books each payment in PostgreSQL."""

import os

import psycopg
from confluent_kafka import Consumer

VARIANT = os.environ["VARIANT"]
database = psycopg.connect(os.environ["DATABASE_URL"])
consumer = Consumer(
    {
        "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
        "group.id": "ledger",
        "group.instance.id": "worker",  # after a kill, the group need not wait for the old member's session to expire
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        # If librdkafka 2.16 retries a commit before it has found the new coordinator, it can drop that one again and again.
        # Its search waits behind a fetch, so fetches must be shorter than the backoff.
        "fetch.wait.max.ms": 100,
        "retry.backoff.ms": 500,
    }
)
consumer.subscribe(["payments"])

while True:
    record = consumer.poll()
    if record.error():
        raise SystemExit(record.error())
    if VARIANT == "loses":
        consumer.commit(record, asynchronous=False)
    payment = int(record.value())
    key = payment if VARIANT == "correct" else None
    database.execute("INSERT INTO ledger VALUES (%s, %s) ON CONFLICT DO NOTHING", [payment, key])
    database.commit()
    if VARIANT != "loses":
        consumer.commit(record, asynchronous=False)
