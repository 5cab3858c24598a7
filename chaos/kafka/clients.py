"""Textbook clients of a Kafka cluster: they look up the leader, use it until that fails, and try again.

    Producer   uses acks=all.  A plain one has one batch in flight and repeats it until it is acknowledged, so the log may
               hold duplicates.  An idempotent one has up to five in flight, each with a sequence number, and repeats
               them in order, so the log holds each record once.  A plain one may use acks=1 instead, which guarantees little.
    Consumer   fetches from its position, asks where the partition ends, and commits its position.

An idempotent producer sends its very first batch alone, because a broker accepts any sequence number from an unknown
producer.  If the leader changed and the second batch arrived first, the first batch would be out of order forever.

No client gives up: each retries until the run is over.

Source: Kafka's `Sender`, `RecordAccumulator`, `TransactionManager`; KIP-98, KIP-207, KIP-320.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from random import Random
from typing import Protocol

from chaos.frame import Violated
from chaos.kafka import wire
from chaos.kafka.checker import Commits, History, Sent
from chaos.kafka.wire import LOST, Connection, LeaderAndIsr
from chaos.violations import Severity, found_now

TOPIC = "chaos"
TIMESTAMP_MS = 1_700_000_000_000
IN_FLIGHT_MAX = 5
"""Brokers remember that many batches of a producer; Kafka's clients send no more at once for that reason."""

OUT_OF_RANGE = 1
OUT_OF_ORDER_SEQUENCE = 45
DUPLICATE_SEQUENCE = 46
MAY_BE_REPEATED = {
    2: "CORRUPT_MESSAGE", 3: "UNKNOWN_TOPIC_OR_PARTITION", 5: "LEADER_NOT_AVAILABLE", 6: "NOT_LEADER_OR_FOLLOWER",
    7: "REQUEST_TIMED_OUT", 13: "NETWORK_EXCEPTION", 14: "COORDINATOR_LOAD_IN_PROGRESS", 15: "COORDINATOR_NOT_AVAILABLE",
    16: "NOT_COORDINATOR", 19: "NOT_ENOUGH_REPLICAS", 20: "NOT_ENOUGH_REPLICAS_AFTER_APPEND", 41: "NOT_CONTROLLER",
    56: "KAFKA_STORAGE_ERROR", 74: "FENCED_LEADER_EPOCH", 75: "UNKNOWN_LEADER_EPOCH", 78: "OFFSET_NOT_AVAILABLE",
}  # fmt: skip
"""The errors after which a client retries, as Kafka's own clients do.  Any other error ends the run."""
FATAL = {OUT_OF_RANGE: "OFFSET_OUT_OF_RANGE", OUT_OF_ORDER_SEQUENCE: "OUT_OF_ORDER_SEQUENCE_NUMBER"}


class Environment(Protocol):
    """The run as its clients see it.  It tells them how to reach the cluster, and when to stop."""

    over: bool
    draining: bool
    """If true, clients send nothing new, but what is in flight must still arrive."""

    async def connect(self, node: int) -> wire.Streams: ...
    def nodes(self) -> list[int]: ...


@dataclass(frozen=True)
class Workload:
    """The settings of the clients' workload.  Times are in seconds."""

    think_s: tuple[float, float] = (0.005, 0.05)
    response_timeout_s: float = 1.5
    retry_s: tuple[float, float] = (0.02, 0.15)
    batch_records: int = 3
    record_bytes: int = 20
    produce_timeout_ms: int = 1000
    fetch_wait_ms: int = 200
    fetch_bytes: int = 4000
    group_chance: float = 0.2
    """The probability that a consumer commits, or resumes from its committed offset, instead of fetching."""
    acks: int = wire.ALL  # of the plain producers; an idempotent one needs acks=all
    codec: int = 0


class Client:
    """What all clients do: find the leader, keep a connection to it, and drop connections that fail."""

    def __init__(self, name: str, environment: Environment, workload: Workload, random: Random) -> None:
        self.name = name
        self.environment = environment
        self.workload = workload
        self.random = random
        self.leaders: dict[int, LeaderAndIsr] = {}
        self._connections: dict[int, Connection] = {}

    async def connection(self, node: int) -> Connection:
        """Return the connection to a broker, and open it if necessary.  Raises OSError, TimeoutError."""
        found = self._connections.get(node)
        if found is None:
            async with asyncio.timeout(self.workload.response_timeout_s):
                found = Connection(await self.environment.connect(node), self.name)
            self._connections[node] = found
        return found

    def drop(self, node: int) -> None:
        found = self._connections.pop(node, None)
        if found is not None:
            found.close()

    def close(self) -> None:
        for node in list(self._connections):
            self.drop(node)

    async def ask(
        self, node: int, key: int, body: bytes, response_timeout_s: float | None = None, version: int | None = None
    ) -> wire.Reader | None:
        """Send a request and return its response.  If none comes, drop the connection and return None."""
        try:
            return await (await self.connection(node)).ask(
                key, body, response_timeout_s or self.workload.response_timeout_s, version
            )
        except LOST:
            self.drop(node)
            return None

    async def ask_anyone(self, key: int, body: bytes) -> wire.Reader | None:
        return await self.ask(self.random.choice(self.environment.nodes()), key, body)

    async def refresh(self) -> None:
        """Ask a random broker for the leaders.  Ignore leader epochs older than those we know (KIP-320)."""
        response = await self.ask_anyone(wire.METADATA, wire.metadata_request(TOPIC))
        if response is None:
            return
        _, leaders = wire.metadata(response)
        for partition, state in leaders.items():
            if partition not in self.leaders or state.epoch >= self.leaders[partition].epoch:
                self.leaders[partition] = state

    async def leader_of(self, partition: int) -> LeaderAndIsr:
        """Return the leader of a partition, asking until there is one."""
        while (state := self.leaders.get(partition)) is None or state.leader < 0:
            await self.pause()
            await self.refresh()
        return state

    async def find_coordinator(self, group: str) -> int | None:
        """Ask a random broker for a group's coordinator.  Return None if it names none or is silent.  Raises Violated."""
        response = await self.ask_anyone(wire.FIND_COORDINATOR, wire.find_coordinator_request(group))
        error, node = wire.find_coordinator(response) if response is not None else (0, -1)
        self.check(error, f"looks for the coordinator of {group}")
        return None if error or node < 0 else node

    def check(self, error: int, what: str) -> None:
        """Raise Violated if `error` is not retriable."""
        if error and error not in MAY_BE_REPEATED:
            raise Violated(f"{self.name} {what}: error {error}")

    async def pause(self) -> None:
        await asyncio.sleep(self.random.uniform(*self.workload.retry_s))


@dataclass
class Batch:
    """Records in flight.  `first` is the number of the first record, which is also its sequence number."""

    first: int
    values: list[bytes]
    attempts: int = 0
    done: bool = False


class Producer(Client):
    """Sends to one partition until `draining` is set.  Then everything that it has sent must be acknowledged."""

    def __init__(
        self,
        name: str,
        environment: Environment,
        workload: Workload,
        random: Random,
        partition: int,
        idempotent: bool,
        history: History,
    ) -> None:
        super().__init__(name, environment, workload, random)
        self.history = history
        self.sent: Sent = history.producer(name, partition, idempotent)
        self.partition = partition
        self.idempotent = idempotent
        self.acks = wire.ALL if idempotent else workload.acks
        self.sent.ordered = self.acks == wire.ALL
        self.identity = (-1, -1)
        self.window: list[Batch] = []
        self.acknowledged = self.retried = 0
        self.errors: dict[str, int] = {}

    @property
    def idle(self) -> bool:
        return not self.window

    async def run(self) -> None:
        try:
            if self.idempotent:
                await self._init_producer_id()
            while not self.environment.over:
                await self._round()
        finally:
            self.close()

    async def _init_producer_id(self) -> None:
        while True:
            response = await self.ask_anyone(wire.INIT_PRODUCER_ID, wire.init_producer_id_request())
            if response is not None:
                error, number, epoch = wire.init_producer_id(response)
                if not error:
                    self.identity = number, epoch
                    return
                self._count_retriable(error)
            await self.pause()

    def _count_retriable(self, error: int) -> None:
        name = MAY_BE_REPEATED.get(error)
        if name is None:
            text = f"producer {self.name} of partition {self.partition} meets error {error}, which is fatal"
            raise Violated(_fatal(text, "producer", self.partition, error))
        self.errors[name] = self.errors.get(name, 0) + 1

    async def _round(self) -> None:
        """Send on one connection until something goes wrong.  The next round begins with the unacknowledged batches."""
        state = await self.leader_of(self.partition)
        try:
            connection = await self.connection(state.leader)
        except LOST:
            ok = False
        else:
            ok = await self._stream(connection)
            if not ok:
                self.drop(state.leader) if self.broken else None
        if not ok:
            await self.pause()
            await self.refresh()

    async def _stream(self, connection: Connection) -> bool:
        """Send batches and read their responses.  Return False if the leader must be looked up again."""
        self.broken = False
        waiting = [batch for batch in self.window if not batch.done]
        in_flight: list[Batch] = []
        ok = True
        while ok or in_flight:
            # Send up to the limit.  After an error, only the outstanding responses are read.
            limit = IN_FLIGHT_MAX if self.idempotent and self.acknowledged else 1
            while ok and len(in_flight) < limit and (batch := self._next(waiting, limit)) is not None:
                self._send(connection, batch)
                in_flight.append(batch)
                if self.random.random() < 0.5:
                    break
            if not in_flight:
                if self.environment.over or self.environment.draining:
                    await asyncio.sleep(self.workload.think_s[1])
                    return True
                await asyncio.sleep(self.random.uniform(*self.workload.think_s))
                continue
            # Read the response to the oldest batch.
            try:
                async with asyncio.timeout(self.workload.response_timeout_s):
                    error, offset = wire.produce(await connection.receive())
            except LOST:
                self.broken = True
                return False
            ok = self._on_response(in_flight.pop(0), error, offset) and ok
            if ok and self.random.random() < 0.5:
                await asyncio.sleep(self.random.uniform(*self.workload.think_s))
        return False

    def _next(self, waiting: list[Batch], limit: int) -> Batch | None:
        """Return the next batch to send: a retry if one waits, or else a new batch if the window has room."""
        if waiting:
            return waiting.pop(0)
        if self.environment.draining or len(self.window) >= limit:
            return None
        first = len(self.sent.values)
        count = self.random.randint(1, self.workload.batch_records)
        values = [
            f"{self.name}:{first + each}:".encode().ljust(self.workload.record_bytes, b".") for each in range(count)
        ]
        self.sent.values += values
        batch = Batch(first, values)
        self.window.append(batch)
        return batch

    def _send(self, connection: Connection, batch: Batch) -> None:
        identity = (*self.identity, batch.first) if self.idempotent else (-1, -1, -1)
        if batch.attempts > 0:
            self.retried += 1
        batch.attempts += 1
        data = wire.batch_of(batch.values, self._timestamp_ms(batch), identity, self.workload.codec)
        body = wire.produce_request(TOPIC, self.partition, data, self.workload.produce_timeout_ms, self.acks)
        connection.send(wire.PRODUCE, body)

    def _timestamp_ms(self, batch: Batch) -> int:
        # The producers of a partition count at different speeds, so its timestamps go up and down.
        return TIMESTAMP_MS + batch.first

    def _on_response(self, batch: Batch, error: int, offset: int) -> bool:
        """Handle the response to a batch.  Return whether to go on sending on this connection."""
        if error == OUT_OF_ORDER_SEQUENCE and self.window[0] is not batch:
            return False  # an earlier batch has not arrived yet
        if error not in (0, DUPLICATE_SEQUENCE):
            self._count_retriable(error)
            return False
        batch.done = True
        self.acknowledged += len(batch.values)
        guaranteed = len(batch.values) if self.acks == wire.ALL or self.history.acks_of_one_count else 0
        for index in range(guaranteed):
            its_offset = offset + index if not error and offset >= 0 else -1
            self.sent.offsets[batch.first + index] = its_offset
        while self.window and self.window[0].done:
            self.window.pop(0)
        return True


class Reading(Client):
    """A client that reads records, and keeps its position in each partition."""

    def __init__(
        self, name: str, environment: Environment, workload: Workload, random: Random, partitions: int, history: History
    ) -> None:
        super().__init__(name, environment, workload, random)
        self.history = history
        self.positions = dict.fromkeys(range(partitions), 0)
        self.read = self.resumed = 0

    def took(self, partition: int, record: wire.Stored) -> None:
        """Note that a record was read, and move the position past it.  Raises Violated."""
        self.history.was_read(partition, record)
        self.positions[partition] = record.offset + 1
        self.read += 1

    async def fetch(self, partition: int, state: LeaderAndIsr) -> bool:
        """Fetch from the current position.  Return False if the leader must be looked up again.  Raises Violated."""
        offset = self.positions[partition]
        before = self.history.known_end(partition)
        body = wire.fetch_request(
            TOPIC, partition, state.epoch, offset, self.workload.fetch_wait_ms, self.workload.fetch_bytes
        )
        response = await self.ask(state.leader, wire.FETCH, body)
        if response is None:
            return False
        fetched = wire.fetch(response)
        if fetched.error == OUT_OF_RANGE and offset < self.history.deleted[partition]:
            self.positions[partition] = self.history.deleted[partition]
            return True
        if fetched.error == OUT_OF_RANGE and state.epoch < self.history.read_in[partition]:
            # This former leader is isolated.  A real client sees that by the epoch of its offset (KIP-320).
            return False
        if fetched.error:
            if fetched.error not in MAY_BE_REPEATED:
                text = f"consumer {self.name} meets error {fetched.error} at offset {offset} of {partition}"
                raise Violated(_fatal(text, "consumer", partition, fetched.error))
            return False
        self.history.read_in[partition] = max(self.history.read_in[partition], state.epoch)
        if before[0] == state.epoch:  # a new leader's high watermark may lag in Fetch, though not in ListOffsets
            self.history.note_readable_end(partition, state.epoch, fetched.high_watermark, state.leader, before)
        for record in wire.records_of(fetched.records):
            if record.offset >= fetched.high_watermark:
                text = f"{record} was given to a consumer, the high watermark is {fetched.high_watermark}"
                found = (
                    f"a fetch returns offset {record.offset}, although the high watermark is {fetched.high_watermark}"
                )
                raise Violated(found_now(text, Severity.WRONG, "A consumer has read an uncommitted record.", found))
            if record.offset >= self.positions[partition]:
                self.took(partition, record)
        return True


class Consumer(Reading):
    """Reads every partition, asks where it ends, commits its position, and now and then resumes from the commit."""

    def __init__(
        self, name: str, environment: Environment, workload: Workload, random: Random, partitions: int, history: History
    ) -> None:
        super().__init__(name, environment, workload, random, partitions, history)
        self.commits = {partition: Commits() for partition in range(partitions)}
        self.coordinator: int | None = None

    async def run(self) -> None:
        try:
            while not self.environment.over:
                for partition in self.positions:
                    await self._step(partition)
                await asyncio.sleep(self.random.uniform(*self.workload.think_s))
        finally:
            self.close()

    async def _step(self, partition: int) -> None:
        state = await self.leader_of(partition)
        chance = self.random.random()
        if chance < self.workload.group_chance:
            await self._in_group(partition)
            return
        action: Callable[[int, LeaderAndIsr], Awaitable[bool]] = (
            self._list_offsets if chance < self.workload.group_chance + 0.2 else self.fetch
        )
        if not await action(partition, state):
            await self.pause()
            await self.refresh()

    async def _list_offsets(self, partition: int, state: LeaderAndIsr) -> bool:
        before = self.history.known_end(partition)
        response = await self.ask(
            state.leader, wire.LIST_OFFSETS, wire.list_offsets_request(TOPIC, partition, state.epoch)
        )
        if response is None:
            return False
        error, end, _ = wire.list_offsets(response)
        if error:
            if error not in MAY_BE_REPEATED:
                raise Violated(f"consumer {self.name} asks where {partition} ends: error {error}")
            return False
        self.history.note_readable_end(partition, state.epoch, end, state.leader, before)
        return True

    # -- its group ----------------------------------------------------------------------------------------------------

    async def _in_group(self, partition: int) -> None:
        """Commit or resume, if a coordinator can be found."""
        if self.coordinator is None:
            self.coordinator = await self.find_coordinator(self.name)
            if self.coordinator is None:
                await self.pause()
                return
        action = self._resume if self.random.random() < 0.3 else self._commit
        if not await action(partition, self.coordinator):
            self.coordinator = None

    async def _commit(self, partition: int, coordinator: int) -> bool:
        commits = self.commits[partition]
        offset = self.positions[partition]
        body = wire.offset_commit_request(self.name, TOPIC, partition, offset)
        new = offset not in commits.uncertain
        commits.uncertain.add(offset)
        response = await self.ask(coordinator, wire.OFFSET_COMMIT, body)
        if response is None:
            return False
        error = wire.offset_commit(response)
        self.check(error, "commits")
        if error:
            return False
        commits.known = offset
        if new:
            commits.uncertain.discard(offset)
        return True

    async def _resume(self, partition: int, coordinator: int) -> bool:
        """Go back to the committed offset, as after a restart.  Records that are read again must be the same as before."""
        response = await self.ask(
            coordinator, wire.OFFSET_FETCH, wire.offset_fetch_request(self.name, TOPIC, partition)
        )
        if response is None:
            return False
        error, offset = wire.offset_fetch(response)
        self.check(error, "asks what it has committed")
        if error:
            return False
        try:
            self.commits[partition].verify(f"group {self.name} of partition {partition}", offset)
        except Violated:
            # As in Kafka, a former coordinator that is isolated answers from its memory.  But it can commit nothing.
            if await self._commit(partition, coordinator):
                raise
            return False
        self.positions[partition] = max(0, offset)
        self.resumed += 1
        return True


def _fatal(text: str, client: str, partition: int, error: int) -> str:
    """Return the violation `text`, with a story that names the error."""
    found = f"the leader of partition {partition} answers with the error {FATAL.get(error, error)}"
    return found_now(text, Severity.ERROR, f"A {client} gets an error that no retry can fix.", found)
