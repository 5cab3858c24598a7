"""Upgrades of three brokers under load: one at a time from the last release, and all at once from an old one."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest

from chaos.kafka.real import PARTITIONS, TOPIC
from chaos.kafka.real_clients import Load, confluent, create_topic
from chaos.kafka.real_cluster import NODES
from minikafka.wire.errors import ErrorCode
from tests.contracts.releases.kafka_cluster import MixedCluster
from tests.golden.play import Harness, Scene
from tests.golden.stories.moves import listing, reassign
from tests.released.sources import COMMITS, LAST_RELEASE, Source, released
from tooling.processes.child import ROOT, our_program

TODAY = Source(ROOT)
TIMEOUT_S = 60.0
EVERY_S = 0.05
"""The pause between two records of a producer.  Each restart of a broker still meets dozens of them."""


class RollingCluster(MixedCluster):
    async def roll(self, source: Source, nodes: tuple[int, ...] = NODES) -> None:
        for node in nodes:
            await self.replace(node, source)
            await asyncio.sleep(2)
            assert await self.until(self.all_in_sync, TIMEOUT_S), self.missing()

    async def finalize(self) -> bool:
        """Run `mini kafka features upgrade`, and return whether the cluster has agreed."""
        command = our_program("cli.main", "kafka", "features", "upgrade", "--bootstrap-server", self.bootstrap)
        return await (await asyncio.create_subprocess_exec(*command)).wait() == 0


def transact(bootstrap: str) -> None:
    producer = confluent().Producer({"bootstrap.servers": bootstrap, "transactional.id": "upgraded"})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("upgraded", b"committed")
    producer.commit_transaction(TIMEOUT_S)


def first_message(bootstrap: str) -> str:
    """Return the first record or error that a consumer of the consumer protocol gets."""
    settings = {"group.id": "upgraded", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    with closing(confluent().Consumer({"bootstrap.servers": bootstrap} | settings)) as consumer:
        consumer.subscribe(["upgraded"])
        message = consumer.poll(TIMEOUT_S)
        return str(message.error() or message.value().decode())


def move(bootstrap: str, target: list[int]) -> int:
    """Ask broker 1 to move a partition of the load, and wait until nothing moves.  Return the error code."""
    host, _, port = bootstrap.partition(",")[0].rpartition(":")
    with Harness({1: (host, int(port))}, Scene("", ""), "") as harness:
        result = harness.backstage().ask(reassign((TOPIC, 0, target)), 1).responses[0].partitions[0]
        harness.backstage().until(lambda response: not response.topics, listing(), 0)
    print(f"the move to {target}: {result.error_message or 'done'}")
    return int(result.error_code)


async def one_at_a_time(cluster: RollingCluster, old: Source) -> None:
    """Upgrade two brokers, roll one back, and then upgrade all."""
    await cluster.roll(TODAY, NODES[:2])
    await cluster.roll(old, NODES[1:2])
    await cluster.roll(TODAY, NODES[1:])
    assert await cluster.finalize()


async def all_at_once(cluster: RollingCluster, old: Source) -> None:
    """Stop all brokers, and upgrade them.  Then finalize the features, after which partitions move and groups form."""
    for node in NODES:
        cluster.terminate(node)
    assert await cluster.until(lambda: not any(map(cluster.running, NODES)), TIMEOUT_S)
    # The last responses of the old brokers must not count for the new ones, which may be slow to start.
    silent = {f"kafka-{node} does not answer" for node in NODES}
    assert await cluster.until(lambda: silent <= set(cluster.watch.missing()), TIMEOUT_S)
    for node in NODES:
        await cluster.replace(node, TODAY)
    assert await cluster.until(cluster.all_in_sync, TIMEOUT_S), cluster.missing()
    assert await asyncio.to_thread(move, cluster.bootstrap, [1, 2]) == ErrorCode.UNSUPPORTED_VERSION
    assert "version not supported" in await asyncio.to_thread(first_message, cluster.bootstrap)
    assert await cluster.finalize()
    for target in ([1, 2], [3, 2], [3, 2, 1]):
        assert await asyncio.to_thread(move, cluster.bootstrap, target) == ErrorCode.NONE
    await asyncio.to_thread(transact, cluster.bootstrap)
    assert await asyncio.to_thread(first_message, cluster.bootstrap) == "committed"


async def under_load(folder: Path, old: Source, upgrade) -> None:
    settings = {"initial.broker.registration.timeout.ms": "15000"}
    cluster = RollingCluster([old] * len(NODES), folder, (TOPIC, PARTITIONS), print, settings)
    async with cluster:
        await asyncio.to_thread(create_topic, cluster.bootstrap, TOPIC, PARTITIONS)
        load = Load(TOPIC, PARTITIONS, cluster.bootstrap, EVERY_S)
        cluster.watch.start()
        running = asyncio.create_task(load.run())
        try:
            assert await cluster.until(lambda: load.acknowledged > 500, TIMEOUT_S)
            await upgrade(cluster, old)
            load.draining = True
            assert await cluster.until(lambda: not load.waiting and load.read_all(), TIMEOUT_S)
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
            await asyncio.to_thread(load.close)
        await cluster.stop()
        load.history.verify({each: cluster.logs(TOPIC, each) for each in range(PARTITIONS)})
    assert (load.refused, load.faults) == ({}, [])


@pytest.mark.processes
@pytest.mark.parametrize(("release", "upgrade"), [(LAST_RELEASE, one_at_a_time), ("0.2.0", all_at_once)])
def test_no_record_is_lost_and_no_producer_sees_an_error(release, upgrade, tmp_path_factory):
    """0.2.0 is the last release that lacks reassignments and the consumer protocol."""
    asyncio.run(under_load(tmp_path_factory.mktemp("data"), released(COMMITS[release], tmp_path_factory), upgrade))
