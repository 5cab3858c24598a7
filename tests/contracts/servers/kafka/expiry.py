"""The cases of minikafka for what expires by the wall clock, after a sleep or a step of that clock."""

import asyncio
from functools import partial
from random import Random

import pytest

from chaos.kafka.clients import Workload
from chaos.kafka.transactions.clients import GROUP, Ledger, SessionEnded, Transactor
from chaos.kafka.transactions.wire import fetch_committed, plain_commit, stable_offset
from tests.contracts.cases import Scenario
from tests.contracts.scenarios import started_with_items
from tests.contracts.servers.kafka.lifecycle import DAY_MS, Plain
from tests.contracts.servers.kafka.subject import TOPIC_PARTITION

TIMEOUT_S = 40
CHECKED_S = 11  # Apache Kafka compares the open transactions with its clock every ten seconds
JUMP_MS = 8 * DAY_MS  # by default, nothing is kept for more than seven days


class OneSegment(Plain):
    """The jump begins no new segment, so one fetch returns all records."""

    topic_settings = f"segment.ms={2 * JUMP_MS}"


class FrequentChecks(Plain):
    settings = (
        "log.retention.check.interval.ms=5000 offsets.retention.check.interval.ms=5000 "
        "producer.id.expiration.check.interval.ms=5000"
    )


def sleep(subject):
    subject.world.suspend("n1")
    subject.world.wake("n1", JUMP_MS / 1000)


def step_forward(subject):
    subject.world.set_clock("n1", JUMP_MS)


async def restart(subject):
    await subject.stop()
    await subject.start()


async def in_transaction(subject, name):
    """Return a producer with an open transaction, whose only record has the value `name`."""
    client = Transactor(name, subject, Workload(), Random(0), Ledger(subject.world.host("n1").clock.now_ms))
    producer_id, epoch = await client.call(client.coordinator, client.session.init(TIMEOUT_S * 1000))
    client.session = client.session._replace(producer_id=producer_id, epoch=epoch)
    await client.write(TOPIC_PARTITION, [(b"key", name.encode())])
    return client


async def blocking_a_commit(subject):
    """Start, and return a producer whose open transaction hides the committed record of another one."""
    await started_with_items(subject)
    blocker = await in_transaction(subject, "open")
    other = await in_transaction(subject, "committed")
    await other.end(commit=True)
    await asyncio.sleep(CHECKED_S)  # no timer of these requests is left, which could wake the coordinator
    return blocker


async def read_committed(subject, client):
    """Return the values behind the first items."""
    fetched = await client.call(TOPIC_PARTITION, fetch_committed(TOPIC_PARTITION, len(subject.owed)))
    return [value for _, value in fetched.records.values()]


async def a_transaction_times_out(jump, subject, restarts=False):
    blocker = await blocking_a_commit(subject)
    jump(subject)
    if restarts:
        await restart(subject)
    await asyncio.sleep(CHECKED_S)
    assert await read_committed(subject, blocker) == [b"committed"]
    with pytest.raises(SessionEnded):
        await blocker.end(commit=True)
    # A transaction that begins after the jump has its whole timeout, also across a restart.
    fresh = await in_transaction(subject, "fresh")
    await restart(subject)
    await asyncio.sleep(CHECKED_S)
    await fresh.end(commit=True)
    await asyncio.sleep(1)
    assert await read_committed(subject, fresh) == [b"committed", b"fresh"]


async def a_step_back_keeps_the_timeout(subject, restarts=False):
    blocker = await blocking_a_commit(subject)
    subject.world.set_clock("n1", -JUMP_MS)
    if restarts:
        await restart(subject)
    await asyncio.sleep(CHECKED_S)
    assert await read_committed(subject, blocker) == []
    await asyncio.sleep(TIMEOUT_S - CHECKED_S + 1)
    assert await read_committed(subject, blocker) == [b"committed"]


async def all_that_is_idle_expires(jump, subject):
    async def kept():
        log = subject.replica().log
        held = subject.servers["n1"].broker.transactions.responsible_for("idle")
        return {
            "offset": await client.call(("g", GROUP), stable_offset("g", TOPIC_PARTITION)) == 1,
            "transactional id": "idle" in held.coordinator.transactions,
            "producer id": bool(log.producers.producers),
            "records": log.size > 0,
        }

    await started_with_items(subject)
    client = await in_transaction(subject, "idle")
    await client.end(commit=True)
    await client.call(("g", GROUP), plain_commit("g", TOPIC_PARTITION, 1))
    await asyncio.sleep(CHECKED_S)
    before = await kept()
    assert all(before.values())
    jump(subject)
    await asyncio.sleep(CHECKED_S)
    assert await kept() == dict.fromkeys(before, False)
    await restart(subject)
    await asyncio.sleep(CHECKED_S)
    assert await kept() == dict.fromkeys(before, False)


EXPIRY = {
    "a transaction and a sleep": Scenario(OneSegment, partial(a_transaction_times_out, sleep)),
    "a transaction and a step forward": Scenario(OneSegment, partial(a_transaction_times_out, step_forward)),
    "a transaction, a step forward and a restart": Scenario(
        OneSegment, partial(a_transaction_times_out, step_forward, restarts=True)
    ),
    "a transaction and a step back": Scenario(OneSegment, a_step_back_keeps_the_timeout),
    "a transaction, a step back and a restart": Scenario(
        OneSegment, partial(a_step_back_keeps_the_timeout, restarts=True)
    ),
    "idle data and a sleep": Scenario(FrequentChecks, partial(all_that_is_idle_expires, sleep)),
    "idle data and a step forward": Scenario(FrequentChecks, partial(all_that_is_idle_expires, step_forward)),
}
