"""A server can recover from a full disk and from its memory limit.

    fill until the server refuses ── stop or kill, and start ── read ── delete all ── the server takes writes again

Nobody enlarges the disk or raises the limit.  So the server itself must give back the space of the deleted items.  No node
may end by itself.  A disk belongs to one node, or all nodes share it.

In one more variant, another program fills a half-empty disk at once.  Writes must resume when it gives the space back.
Then it fills the disk again, and keeps the space.

A server may add a Scenario of its own, such as a cluster that goes on without its one full node.

The system may also refuse an allocation in the middle of a write.  A store has then exited, or serves what it would serve
after a restart.
"""

import asyncio
import errno
from contextlib import suppress

import pytest

from durable.appender import Appender
from kvstore.storage import record
from minikafka.log.segment import Segment
from minirabbit.store import batch_builder
from miniredis.database import Database
from miniredis.persistence.aof import Log
from miniredis.replication.replica import Replica
from simulation.process import running_host
from tests.contracts.cases import Scenario
from tests.contracts.each_server import each_case, each_planted_bug, planted
from tests.contracts.rig import BLOCKED_S, SmallDisk, is_taken
from tests.contracts.scenarios import failed_scenarios, started_with_items
from tests.contracts.servers import redis
from tests.contracts.servers.kafka import subject as kafka
from tests.contracts.servers.kv import subjects as kv
from tests.contracts.servers.rabbit import cluster as rabbit_cluster
from tests.contracts.servers.rabbit.subjects import Rabbit
from tests.contracts.subject import Refused, play

BATCH = 10
BATCHES_MAX = 2000
RESUME_S = 40.0  # how soon writes must resume
OTHER_PROGRAM = "another program"


class Writer:
    """Writes batches of new items.  `tried` has the numbers of all, and `taken` counts the acknowledged ones."""

    def __init__(self, subject):
        self.subject, self.tried, self.taken = subject, range(0), 0

    async def write(self):
        self.tried = range(len(self.tried) + BATCH)
        assert len(self.tried) < BATCH * BATCHES_MAX, "the limit is never reached"
        succeeded = await is_taken(self.subject, self.tried[-BATCH:])
        self.taken += BATCH * succeeded
        return succeeded

    async def write_until_refused(self, or_until=lambda: False):
        while await self.write() and not or_until():
            pass

    async def resume(self, count):
        """Write `count` more items, with retries.  Raises Refused if the server does not take them in time."""
        deadline, before = self.subject.world.loop.now + RESUME_S, self.taken
        while self.taken < before + count:
            if not await self.write():
                if self.subject.world.loop.now > deadline:
                    raise Refused(f"only {self.taken - before} of {count} new items fit")
                await asyncio.sleep(BLOCKED_S / 2)


async def exhaust_and_recover(case, subject, variant):
    """Return what went wrong on the way, or ""."""
    hosts = subject.hosts if case.is_shared else subject.hosts[:1]
    disk, writer = SmallDisk(subject.world, hosts, case.disk_bytes), Writer(subject)
    await subject.start()

    # Fill it.  On a disk, another program then takes the last bytes.
    if variant == OTHER_PROGRAM:
        half_full = (disk.used() + case.disk_bytes) // 2
        await writer.write_until_refused(or_until=lambda: disk.used() > half_full)
        disk.fill()
        await writer.write_until_refused()
        disk.capacity = case.disk_bytes * 2
        await writer.resume(BATCH)
        disk.fill()
    await writer.write_until_refused()
    assert writer.taken, "the limit leaves no room at all"
    disk.fill()
    if ended := [name for name in subject.hosts if not subject.runs(name)]:
        return f"{ended[0]} has ended"
    if variant in ("stop", "kill"):
        for name in hosts:
            await subject.stop(name) if variant == "stop" else subject.world.kill(name)
        await subject.start(*hosts)

    # Read and drain it.
    if wrong := await subject.what_is_wrong():
        return f"when it is full, {wrong}"
    if case.needs_room:
        disk.capacity += case.disk_bytes // 2
        await asyncio.sleep(BLOCKED_S)
    await subject.remove(list(writer.tried))

    # Half as many items as before fit again, on all nodes, and they survive a restart.
    await writer.resume(writer.taken // 2)
    if ended := [name for name in subject.hosts if not subject.runs(name)]:
        return f"{ended[0]} has ended"
    await subject.stop(hosts[0])
    await subject.start(hosts[0])
    return await subject.what_is_wrong()


def violations(case, endings=("no restart", "stop", "kill")):
    if isinstance(case, Scenario):
        yield from failed_scenarios(case, None)
        return
    for variant in (*endings, OTHER_PROGRAM) if case.disk_bytes else endings:
        try:
            wrong = play(case.subject, lambda subject, variant=variant: exhaust_and_recover(case, subject, variant))
        except (Refused, ConnectionRefusedError) as error:
            wrong = f"the server refuses: {error}"
        if wrong:
            yield f"{variant}: {wrong}"


@pytest.mark.heavy
@each_case("FULL_DISK", is_slow=lambda case: isinstance(case, Scenario) or case.is_shared)
def test_a_server_recovers_from_a_full_disk(case):
    assert isinstance(case, Scenario) or case.disk_bytes
    assert list(violations(case)) == []


@pytest.mark.heavy
@each_case("FULL_DISK")
def test_an_fsync_that_fails_with_enospc_is_not_taken_for_a_full_disk(case):
    """The node ends.  Redis, which alone has `needs_room`, goes on as the real one does unless `appendfsync` is `always`."""

    async def scenario(subject):
        await subject.start()
        await subject.put(range(BATCH))
        for _ in range(100):
            subject.world.host("n1").disk.fail_next("fsync", errno.ENOSPC)
        with suppress(OSError, EOFError):
            await is_taken(subject, [BATCH])
        await asyncio.sleep(BLOCKED_S / 2)
        return subject.runs("n1")

    assert play(case.subject, scenario) == bool(getattr(case, "needs_room", ""))


@pytest.mark.heavy
@each_case("MEMORY_LIMIT")
def test_a_server_recovers_from_its_memory_limit(case):
    assert list(violations(case)) == []


ALLOCATIONS = {
    "redis: a command": (redis.WithLog, Database, "changed"),
    "redis: queueing for the log": (redis.WithLog, Log, "append"),
    "redis: writing the log": (redis.WithLog, Log, "flush"),
    "redis: a replica's command": (redis.AsReplica, Database, "changed"),
    "redis: a replica's link": (redis.AsReplica, Replica, "_apply"),
    "kafka: a batch": (kafka.OneNode, Segment, "append"),
    "kafka: a batch in a cluster": (kafka.ThreeNodes, Segment, "append"),
    "kafka: the index of a batch": (kafka.OneNode, Segment, "index_batch"),
    "kafka: the index in a cluster": (kafka.ThreeNodes, Segment, "index_batch"),
    "rabbit: a batch": (Rabbit, batch_builder, "encode_batch"),
    "rabbit: the log of a cluster": (rabbit_cluster.ThreeNodes, Appender, "append"),
    "kv: a record": (kv.OneNode, record, "encode"),
    "kv: a record in a cluster": (kv.ThreeNodes, record, "encode"),
}
"""A subject, and a function that each of its writes calls on the host n1: its class or module, and its name."""


@pytest.mark.heavy
@pytest.mark.parametrize(("kind", "owner", "name"), ALLOCATIONS.values(), ids=ALLOCATIONS)
def test_after_a_failed_allocation_a_store_has_exited_or_serves_what_a_restart_would(kind, owner, name, monkeypatch):
    function = getattr(owner, name)
    failures_left = 0

    def allocate(*arguments, **keywords):
        nonlocal failures_left
        if failures_left and running_host() == "n1":
            failures_left -= 1
            raise MemoryError
        return function(*arguments, **keywords)

    async def scenario(subject):
        nonlocal failures_left
        traffic = await started_with_items(subject)
        failures_left = 1
        await traffic.is_taken()
        await asyncio.sleep(BLOCKED_S)
        assert not failures_left, "the write has not called the function"
        subject.log.clear()  # the error may be in the log, and may have ended a connection
        subject.world.loop.errors.clear()

        served = None
        if subject.runs("n1"):
            await traffic.check()
            served = sorted(await subject.read())
            subject.world.kill("n1")
        await subject.start("n1")
        if served is not None:
            assert sorted(await subject.read()) == served
        await traffic.check()

    monkeypatch.setattr(owner, name, allocate)
    play(kind, scenario)


@each_planted_bug("FULL_DISK", "MEMORY_LIMIT")
def test_the_contract_catches_a_planted_bug(row, name):
    with planted(row, name) as case:
        assert next(violations(case), None)
