"""A Kafka consumer must count each payment once.  Two variants are wrong; `--runxfail` shows how they fail."""

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

from mini_infra.testing import simulated

WRONG = pytest.mark.xfail(strict=True, raises=AssertionError)
CONSUMER_SETTINGS = {
    "group_id": "pay",  # Kafka keeps the committed offsets under this name
    "auto_offset_reset": "earliest",  # by default, a new group skips the records that are there already
    "enable_auto_commit": False,  # the worker itself commits each record
    "group_instance_id": "worker",  # a restarted worker need not wait 10 s for its former session to expire
    "request_timeout_ms": 5000,  # a paused broker holds the consumer up for this long; the default is 40 s
    # aiokafka may ask a former leader for its first offset until its metadata expires.  By default that takes 5 minutes.
    "metadata_max_age_ms": 10_000,
}


async def commit_first(consumer, record, ledger):
    await consumer.commit()
    ledger.append(record.value)


async def no_key(consumer, record, ledger):
    ledger.append(record.value)
    await consumer.commit()


async def idempotent(consumer, record, ledger):
    if record.value not in ledger:
        ledger.append(record.value)
    await consumer.commit()


async def worker(servers, ledger, handle):
    async with AIOKafkaConsumer("payments", bootstrap_servers=servers, **CONSUMER_SETTINGS) as consumer:
        async for record in consumer:
            await handle(consumer, record, ledger)


@pytest.mark.parametrize(
    "handle", [pytest.param(commit_first, marks=WRONG), pytest.param(no_key, marks=WRONG), idempotent]
)
@simulated(seeds=30)
async def test_each_payment_counts_once(sim, handle):
    servers, ledger = await sim.kafka("payments"), []
    sim.start("worker", worker, servers, ledger, handle)
    # With idempotence, a retry of the producer writes no duplicate.  So any duplicate is the worker's.
    async with AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True) as producer, sim.faults():
        for number in range(60):
            await producer.send_and_wait("payments", b"%d" % number)
    await sim.eventually(lambda: len(set(ledger)) == 60, timeout_s=60)
    assert len(ledger) == 60
