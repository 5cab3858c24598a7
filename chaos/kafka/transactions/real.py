"""`mini chaos server kafka-exactly-once`: kill -9 for a transactional program, its coordinators and its leaders.

    idempotent producer --> input --> real_worker.py --> output --> consumer with read_committed

The worker is killed every few seconds.  Beside that, one broker after the other is killed and started again.  The log
cleaners run all the time.  In the end, the consumer must have seen every input exactly once.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field
from itertools import cycle
from pathlib import Path
from random import Random

from chaos import frame, recording, timeline
from chaos.frame import ChaosTest, Layout, Note, Violated, cancel
from chaos.kafka import wire
from chaos.kafka.real import PARTITIONS, Plan
from chaos.kafka.real_clients import CLIENT, PRODUCER, confluent
from chaos.kafka.real_cluster import RealCluster
from chaos.kafka.transactions.clients import GROUP, TRANSACTION
from chaos.kafka.transactions.real_worker import INPUT, NAME, OUTPUT
from chaos.losses import Anomaly, Losses
from chaos.real import by_name
from chaos.violations import Severity, with_story
from tooling.plurals import count_of
from tooling.processes.child import Child, our_program

COORDINATORS = {"transaction coordinator": TRANSACTION, "group coordinator": GROUP}
SETTINGS = {
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
    "log.cleaner.backoff.ms": "1000",
    "log.cleaner.max.compaction.lag.ms": "3000",
    "log.cleaner.delete.retention.ms": "30000",
}
TIMEOUT_S = 90.0
EVERY_S = 0.02


@dataclass
class Report(frame.Report):
    """What happened.  `outputs` counts how often each value was seen."""

    kills: Counter[str] = field(default_factory=Counter)
    inputs: int = 0
    outputs: Counter[bytes] = field(default_factory=Counter)
    offsets_bytes: int = 0
    violations: list[str] = field(default_factory=list)

    LAYOUT = Layout(label_width=21)

    def losses(self) -> Losses:
        missing = sum(b"RECORD %d" % number not in self.outputs for number in range(self.inputs))
        anomalies = [
            Anomaly("missing in the output", missing),
            Anomaly("processed twice", self.outputs.total() - len(self.outputs)),
        ]
        return Losses(self.kills.total(), self.inputs, "inputs", anomalies)

    def rows(self) -> dict[str, object]:
        return {
            "killed": ", ".join(f"{role} {count_of(count, 'times')}" for role, count in sorted(self.kills.items())),
            "inputs": f"{self.inputs:,}",
            "outputs": f"{self.outputs.total():,}, of which {len(self.outputs):,} are different",
            "__consumer_offsets": f"{self.offsets_bytes:,} bytes on broker 1",
        }

    def judge(self) -> None:
        """Add a violation if the outputs are not the inputs in upper case, each once."""
        expected = Counter(b"RECORD %d" % number for number in range(self.inputs))
        for what, wrong in (("missing", expected - self.outputs), ("too many", self.outputs - expected)):
            if wrong:
                counted = f"{count_of(wrong.total(), 'outputs are')} {what}"
                severity = Severity.LOST if what == "missing" else Severity.DUPLICATED
                title = f'{counted}, such as "{min(wrong).decode(errors="replace")}".'
                self.violations.append(with_story(f"{counted}, such as {min(wrong)!r}", severity, title))


class ScriptedRun:
    """One run against a cluster that is up."""

    def __init__(self, cluster: RealCluster, random: Random) -> None:
        self.cluster = cluster
        self.random = random
        self.report = Report()
        self.worker = Child(
            NAME,
            our_program("chaos.kafka.transactions.real_worker", cluster.bootstrap),
            cluster.folder / "worker.log",
        )
        self.feeding = True
        self.striking = False

    async def run(self, chaos_test: Plan, seconds: float | None, rounds: int | None = None) -> None:
        """Kill the worker and brokers for `seconds` or `rounds`, then let the worker finish.  Raises Violated, ChildError."""
        cluster = self.cluster
        report = self.report
        tasks = [asyncio.create_task(each) for each in (self._feed_and_read(), self._kill_workers())]
        try:
            await self._until("the first output", lambda: bool(report.outputs) and cluster.all_in_sync())
            cluster.say("three brokers are up; a worker copies records in transactions")
            self.striking = True
            victims = cycle(chaos_test.faults)
            for _ in timeline.rounds_of(1, rounds, seconds):
                await self._kill_broker(next(victims))
            self.striking = False
            await asyncio.sleep(1)  # the last inputs follow all faults, so any duplicate is read before them
            self.feeding = False
            await self._until("the last output", lambda: len(report.outputs) >= report.inputs)
        finally:
            report.violations += map(repr, await cancel(tasks))
            self.worker.kill()

    async def _until(self, what: str, reached: Callable[[], bool]) -> None:
        await self.cluster.wait_until(what, reached, TIMEOUT_S)

    async def _feed_and_read(self) -> None:
        kafka = confluent()
        report = self.report
        client = CLIENT | {"bootstrap.servers": self.cluster.bootstrap}
        producer = kafka.Producer(client | PRODUCER | {"enable.idempotence": True})
        reading = {"group.id": "judge", "enable.auto.commit": False, "isolation.level": "read_committed"}
        with closing(kafka.Consumer(client | reading)) as consumer:
            consumer.assign([kafka.TopicPartition(OUTPUT, partition, 0) for partition in range(PARTITIONS)])
            while True:
                if self.feeding:
                    for partition in range(PARTITIONS):
                        producer.produce(INPUT, b"record %d" % report.inputs, partition=partition)
                        report.inputs += 1
                producer.poll(0)
                for record in consumer.consume(1000, 0):
                    if not record.error():
                        report.outputs[record.value()] += 1
                        recording.answered()
                await asyncio.sleep(EVERY_S)

    async def _kill_workers(self) -> None:
        while True:
            if not self.worker.running:
                self.worker.start()
            await asyncio.sleep(self.random.uniform(1.0, 4.0))
            if self.striking:
                timeline.fault(f"kill -9 the worker, at {len(self.report.outputs):,} outputs")
                self.report.kills[NAME] += 1
                recording.fault("killed", "the worker")
                self.worker.kill()

    async def _kill_broker(self, role: str) -> None:
        cluster = self.cluster
        node = await self._coordinator(COORDINATORS[role]) if role in COORDINATORS else cluster.leader()
        if node is not None:
            self.report.kills[role] += 1
            if role in COORDINATORS:
                cluster.say(f"kafka-{node} is the worker's {role}")
            cluster.kill(node)
            await asyncio.sleep(self.random.uniform(1.0, 4.0))
            cluster.start(node)
            await self._until("every replica to be in sync", cluster.all_in_sync)
        await asyncio.sleep(self.random.uniform(2.0, 4.0))

    async def _coordinator(self, kind: bytes) -> int | None:
        streams = await asyncio.open_connection("127.0.0.1", self.cluster.ports[1])
        with closing(wire.Connection(streams, "nemesis")) as connection:
            response = await connection.ask(wire.FIND_COORDINATOR, wire.string(NAME) + kind, TIMEOUT_S)
        error, node = wire.find_coordinator(response)
        return None if error else node


async def play(
    plan: Plan, folder: Path, random: Random, note: Note, *, seconds: float | None = None, rounds: int | None = None
) -> Report:
    """Start the brokers, kill them and the worker under load, and compare the outputs with the inputs."""
    confluent()  # if it is missing, say so before anything starts
    if not seconds and not rounds:
        seconds = plan.seconds
    async with RealCluster(folder, (OUTPUT, PARTITIONS), note, SETTINGS) as cluster:
        for topic in (INPUT, OUTPUT):
            await cluster.create_topic(topic, PARTITIONS)
        cluster.watch.start()
        course = ScriptedRun(cluster, random)
        try:
            await course.run(plan, seconds, rounds)
        except Violated as violated:
            if not course.report.kills:  # the setup has failed
                raise
            course.report.violations.append(str(violated))
        cluster.watch.stop()
    course.report.offsets_bytes = sum(path.stat().st_size for path in folder.glob("1/__consumer_offsets-*/*.log"))
    course.report.judge()
    return course.report


CHAOS_TESTS = by_name(
    ChaosTest(
        "kafka-exactly-once",
        "kill -9 for a transactional worker, its coordinators and its leaders: every input is in the output once",
        play,
        Plan((*COORDINATORS, "leader")),
        needs="librdkafka, from the Python package confluent-kafka",
    ),
)
