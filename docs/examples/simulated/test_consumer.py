"""A Kafka consumer must count each payment once.  Two forms are wrong; `--runxfail` shows how they fail."""

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

from mini_infra.testing import simulated

WRONG = pytest.mark.xfail(strict=True, raises=AssertionError)


async def commit_first(consumer, record, ledger):
    await consumer.commit()
    ledger.append(record.value)


async def no_key(consumer, record, ledger):
    ledger.append(record.value)
    await consumer.commit()


async def mended(consumer, record, ledger):
    if record.value not in ledger:
        ledger.append(record.value)
    await consumer.commit()


async def worker(servers, ledger, handle):
    settings = {"group_id": "pay", "auto_offset_reset": "earliest", "enable_auto_commit": False}
    patience = {"request_timeout_ms": 5000, "metadata_max_age_ms": 10_000, "group_instance_id": "worker"}
    async with AIOKafkaConsumer("payments", bootstrap_servers=servers, **settings, **patience) as consumer:
        async for record in consumer:
            await handle(consumer, record, ledger)


@pytest.mark.parametrize("handle", [pytest.param(commit_first, marks=WRONG), pytest.param(no_key, marks=WRONG), mended])
@simulated(seeds=30, strict=True)
async def test_each_payment_counts_once(sim, handle):
    servers, ledger = await sim.kafka("payments"), []
    sim.start("worker", worker, servers, ledger, handle)
    async with AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True) as producer, sim.faults():
        for number in range(60):
            await producer.send_and_wait("payments", b"%d" % number)
    await sim.eventually(lambda: len(set(ledger)) == 60, timeout_s=60)
    assert len(ledger) == 60
