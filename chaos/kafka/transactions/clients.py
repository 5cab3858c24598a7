"""Transactional clients under faults.

    Worker           consumes one partition of the input.  In one transaction it writes each record to the output, updates
                     a compacted table, and commits its offset.  Now and then it aborts, or dies and leaves a zombie behind.
    CarelessClient   writes during and after an abort, abandons transactions, and commits an offset both inside and
                     outside of a transaction.

Source: KIP-98, KIP-447, KIP-890.  Next: scenario.py runs and judges them.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from random import Random
from typing import Any

from chaos.frame import Violated
from chaos.kafka import clients as kafka_clients
from chaos.kafka import wire
from chaos.kafka.clients import MAY_BE_REPEATED, OUT_OF_ORDER_SEQUENCE, OUT_OF_RANGE, Client, Workload
from chaos.kafka.transactions.wire import (
    Pair,
    Request,
    Session,
    TopicPartition,
    fetch_committed,
    plain_commit,
    stable_offset,
)
from chaos.violations import Severity, found_now, with_story

INPUT = "input"
OUTPUT = ("output", 0)
TABLE = ("table", 0)
POISON = b"aborted"
"""The value of records whose transaction never commits."""
TIMEOUT_MS = 4000
RECORDS_MAX = 12  # in one transaction
GROUP = b"\0"
TRANSACTION = b"\1"
RETRIABLE = {*MAY_BE_REPEATED, 51, 88}  # CONCURRENT_TRANSACTIONS, UNSTABLE_OFFSET_COMMIT
ENDS_SESSION = {
    47: "INVALID_PRODUCER_EPOCH",
    48: "INVALID_TXN_STATE",
    49: "INVALID_PRODUCER_ID_MAPPING",  # from a coordinator that was isolated and replaced before the id was first used
    90: "PRODUCER_FENCED",
    120: "TRANSACTION_ABORTABLE",
}

Target = tuple[str, int | bytes]
"""The broker to ask: the leader of (topic, partition), or the coordinator of (name, GROUP) or (name, TRANSACTION)."""


class SessionEnded(Exception):
    """The producer cannot go on with its epoch."""


@dataclass
class Ledger:
    """What the clients of one run share: the clock, and what they were told."""

    wall_ms: Callable[[], int]
    epochs: set[tuple[int, int]] = field(default_factory=set)
    offsets: dict[tuple[str, TopicPartition], int] = field(default_factory=dict)  # by group and partition
    counts: Counter[str] = field(default_factory=Counter)


def table_row(partition: int, offset: int) -> Pair:
    """Return what an input record writes to the table.  A key is written three times, and a fourth of all are tombstones."""
    return b"%d:%d:%d" % (partition, offset // 9, offset % 3), None if offset % 4 == 3 else b"%d" % offset


class Transactor(Client):
    """A client that finds leaders and coordinators, and knows the steps of a transaction."""

    def __init__(
        self, name: str, environment: kafka_clients.Environment, workload: Workload, random: Random, ledger: Ledger
    ) -> None:
        super().__init__(name, environment, workload, random)
        self.ledger = ledger
        self.session = Session(name, 2)
        self.sequences: Counter[TopicPartition] = Counter()
        self._nodes: dict[Target, int] = {}
        self._leader_epochs: Counter[Target] = Counter()

    async def locate(self, target: Target) -> int:
        """Return the broker for `target`, asking until there is one."""
        name, which = target
        while self._nodes.get(target, -1) < 0:
            if isinstance(which, bytes):
                if response := await self.ask_anyone(wire.FIND_COORDINATOR, wire.string(name) + which):
                    self._nodes[target] = wire.find_coordinator(response)[1]
            elif response := await self.ask_anyone(wire.METADATA, wire.metadata_request(name)):
                state = wire.metadata(response)[1].get(which, wire.LeaderAndIsr(-1, -1))
                # A broker that is isolated still names the old leader, in an older epoch (KIP-320).
                if state.epoch >= self._leader_epochs[target]:
                    self._nodes[target], self._leader_epochs[target] = state.leader, state.epoch
            if self._nodes.get(target, -1) < 0:
                await self.pause()
        return self._nodes[target]

    async def exchange(self, node: int, *requests: Request) -> list[tuple[int, Any]]:
        """Send requests without waiting for responses in between.  Return their errors and results, or [] if one is lost."""
        try:
            connection = await self.connection(node)
            async with asyncio.timeout(self.workload.response_timeout_s):
                for number, request in enumerate(requests):
                    if number:
                        await asyncio.sleep(self.random.choice((0, 0.002, 0.01, 0.03)))
                    connection.send(request.key, request.body, request.version)
                return [request.read(await connection.receive()) for request in requests]
        except wire.LOST:
            self.drop(node)
            return []

    async def call(self, target: Target, *requests: Request) -> Any:
        """Repeat requests until all succeed, and return the result of the last.  Raises SessionEnded, Violated."""
        while True:
            responses = await self.exchange(await self.locate(target), *requests)
            error = next((error for error, _ in responses if error), 0)
            if responses and not error:
                return responses[-1][1]
            del self._nodes[target]
            await self.pause()
            # In the first protocol, only a new epoch keeps a lost request out of the next transaction.
            if error in ENDS_SESSION or (not responses and self.session.protocol == 1):
                raise SessionEnded
            if error == OUT_OF_ORDER_SEQUENCE:
                text = f"a batch of {self.session} to {target} is out of order: {responses}"
                found = f"{target} answers {self.session.name} with OUT_OF_ORDER_SEQUENCE_NUMBER"
                raise Violated(found_now(text, Severity.ERROR, "A producer's batches are out of order.", found))
            # OFFSET_OUT_OF_RANGE comes from a former leader that is still catching up.  The verdict finds real losses.
            if error and error not in RETRIABLE and error != OUT_OF_RANGE:
                meets = f"meets the fatal error {error} at {target}"
                raise Violated(with_story(f"{self.session} {meets}", Severity.ERROR, f"{self.session.name} {meets}"))

    async def find_leader(self, topic_partition: TopicPartition) -> None:
        """Fetch until the leader of a partition answers, so that `locate` knows it."""
        request = fetch_committed(topic_partition, 0)

        def read(answer: wire.Reader) -> tuple[int, None]:
            error, _ = request.read(answer)
            return 0 if error == OUT_OF_RANGE else error, None  # the operator may have deleted offset 0

        await self.call(topic_partition, request._replace(read=read))

    @property
    def coordinator(self) -> Target:
        return self.session.name, TRANSACTION

    async def start(self, name: str, protocol: int) -> None:
        """Become the producer of a transactional id, which fences all earlier ones."""
        self.session = Session(name, protocol)
        self._take_epoch(*await self.call(self.coordinator, self.session.init(TIMEOUT_MS)))

    def _take_epoch(self, producer_id: int, epoch: int) -> None:
        if (producer_id, epoch) in self.ledger.epochs:
            raise Violated(f"epoch {epoch} of producer {producer_id} was given out twice")
        self.ledger.epochs.add((producer_id, epoch))
        self.session = self.session._replace(producer_id=producer_id, epoch=epoch)
        self.sequences.clear()

    async def write(self, topic_partition: TopicPartition, pairs: list[Pair]) -> None:
        """Write records in the transaction, as two pipelined batches if there are several."""
        if self.session.protocol == 1:
            await self.call(self.coordinator, self.session.add_partition(topic_partition))
        requests = []
        for some in filter(None, (pairs[:1], pairs[1:])):
            requests.append(
                self.session.produce(topic_partition, some, self.sequences[topic_partition], self.ledger.wall_ms())
            )
            self.sequences[topic_partition] += len(some)
        await self.call(topic_partition, *requests)

    async def send_offset(self, group: str, topic_partition: TopicPartition, offset: int) -> None:
        """Commit an offset in the transaction."""
        if self.session.protocol == 1:
            await self.call(self.coordinator, self.session.add_offsets(group))
        await self.call((group, GROUP), self.session.commit_offset(group, topic_partition, offset))

    async def end(self, commit: bool) -> None:
        """Commit or abort the transaction."""
        if next_epoch := await self.call(self.coordinator, self.session.end(commit)):
            self._take_epoch(*next_epoch)
        self.ledger.counts["commits" if commit else "aborts"] += 1

    async def committed_offset(self, group: str, topic_partition: TopicPartition) -> int:
        """Return the stable offset of a group.

        A coordinator that was replaced without knowing it would answer from the past.  A consumer rules that out by
        joining the group, which needs a write; here a commit for another partition does the same.
        """
        return int(
            await self.call((group, GROUP), plain_commit(group, OUTPUT, 0), stable_offset(group, topic_partition))
        )


class Worker(Transactor):
    """Consumes, transforms and produces.  Its name is its transactional id and its group."""

    async def run(self, partition: int) -> None:
        """Work on a partition of the input forever, with a new session whenever one ends.  Raises Violated."""
        zombie = None
        while True:
            with suppress(SessionEnded):
                await self.start(self.name, self.random.choice((1, 2, 2)))
                if zombie is not None:
                    responses = await self.exchange(await self.locate(self.coordinator), zombie.end(commit=True))
                    if responses and not responses[0][0]:
                        text = f"the zombie {zombie} has committed after {self.session} began"
                        title = f"The producer {self.session.name} has committed in an epoch that was fenced."
                        raise Violated(with_story(text, Severity.WRONG, title))
                await self._transform((INPUT, partition))
                zombie = self.session

    async def _transform(self, source: TopicPartition) -> None:
        """Go on from the committed offset, and return in the middle of some transaction."""
        partition = source[1]
        known = self.ledger.offsets
        position = max(0, await self.committed_offset(self.name, source))
        if position < known.get((self.name, source), 0):
            raise Violated(f"the offset of {self.name} went back from {known[self.name, source]} to {position}")
        while True:
            known[self.name, source] = position
            fetched = await self.call(source, fetch_committed(source, position, self.workload.fetch_wait_ms))
            if not (offsets := list(fetched.records)[:RECORDS_MAX]):
                continue
            outcome = self.random.choices(("commit", "abort", "die"), (7, 2, 1))[0]
            rows = [table_row(partition, offset) for offset in offsets]
            outputs: list[Pair] = [(b"", b"%d:%d" % (partition, offset)) for offset in offsets]
            if outcome != "commit":
                rows = outputs = [(table_row(partition, self.random.randint(0, position))[0], POISON)]
            await self.write(OUTPUT, outputs)
            await self.write(TABLE, rows)
            await self.send_offset(self.name, source, offsets[-1] + 1)
            if outcome == "die":
                return
            await self.end(outcome == "commit")
            position = offsets[-1] + 1 if outcome == "commit" else position


class CarelessClient(Transactor):
    """Takes a new transactional id each time, so that no later marker hides a transaction that it has left hanging."""

    async def run(self, sender: Transactor) -> None:
        """Misuse transactions until `draining` is set.  The batch that races with an abort is sent by `sender`."""
        for number in count():
            if self.environment.draining:
                return
            with suppress(SessionEnded):
                await self.start(f"{self.name}-{number}", protocol=1)
                action = self.random.choices(("race", "commit twice", "abandon"), (7, 2, 1))[0]
                if action == "race":
                    await self._race(sender)
                elif action == "commit twice":
                    await self._commit_twice(self.session.name)
                else:
                    await self.write(TABLE, [(table_row(each, 0)[0], POISON) for each in (0, 1)])
            await asyncio.sleep(self.random.uniform(*self.workload.think_s))

    async def _race(self, sender: Transactor) -> None:
        await self.call(self.coordinator, self.session.add_partition(OUTPUT))
        poison = [(b"", POISON)], 0, self.ledger.wall_ms()
        late = self.session.produce(OUTPUT, *poison)
        await sender.find_leader(OUTPUT)
        await asyncio.gather(sender.exchange(await sender.locate(OUTPUT), late), self._abort_soon())
        await sender.exchange(await sender.locate(TABLE), self.session.produce(TABLE, *poison))  # it was never added

    async def _abort_soon(self) -> None:
        await asyncio.sleep(self.random.choice((0, 0.001, 0.01, 0.05)))
        with suppress(SessionEnded):
            await self.end(commit=False)

    async def _commit_twice(self, group: str) -> None:
        await self.send_offset(group, TABLE, 1)
        await self.call((group, GROUP), plain_commit(group, TABLE, 2))
        self.ledger.offsets[group, TABLE] = 2
        await self.end(commit=True)
