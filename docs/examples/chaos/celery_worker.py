"""A Celery task that books a payment in PostgreSQL."""

import os

import psycopg
from celery import Celery

VARIANT = os.environ["VARIANT"]
app = Celery(broker=os.environ["AMQP_URL"])


@app.task(name="book", acks_late=VARIANT != "loses")
def book(payment):
    key = payment if VARIANT == "correct" else None
    with psycopg.connect(os.environ["DATABASE_URL"]) as database:
        database.execute("INSERT INTO ledger VALUES (%s, %s) ON CONFLICT DO NOTHING", [payment, key])
