"""The traffic of Kafka: a topic with a lane for each partition, and a consumer group that reads it with some lag.

Unless a setting is changed, the lanes use acks=all without idempotence.  So an order that is retried after a timeout may be
stored twice.  The topic has no retention by time or size, which could delete orders before a check.  The check deletes the
retired ones instead.
"""

import asyncio
import random
import struct
import time
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import cycle, takewhile

from chaos.frame import LOST
from chaos.kafka import wire
from chaos.kafka.admin import DELETE, SET, TOPIC_RESOURCE, one
from chaos.kafka.clients import MAY_BE_REPEATED
from chaos.kafka.groups import wire as group_wire
from lab.traffic.client import Client, Failed
from lab.traffic.ledger import Reading, order, orders_in
from lab.traffic.settings import Setting

PARTITIONS = 3
DEFAULT_REPLICAS = -1
CONFIGS = {"retention.ms": "-1", "retention.bytes": "-1", "segment.bytes": "1048576", "segment.ms": "300000"}
EARLIEST = -2
FETCH_BYTES = 32_768
METADATA_S = 0.5
ANSWER_S = 6.0
TIMEOUT_MS = 5000
TIMEOUTS = group_wire.Timeouts(session_ms=10_000, rebalance_ms=5000)
POLL_S = 1.5  # the consumer sleeps this long after each partition, so that its lag can be seen
UNKNOWN_TOPIC = 3
TOPIC_ALREADY_EXISTS = 36
GROUP_ID_NOT_FOUND = 69
NOT_ENOUGH_REPLICAS = 19
NOT_ENOUGH_REPLICAS_AFTER_APPEND = 20
NO_PRODUCER = (-1, -1, -1)

ACKS = Setting(
    "acks",
    "kafka",
    ("1", "all"),
    default="all",
    description="the producer waits for the leader alone (1), or for all in-sync replicas",
)
MIN_ISR = Setting(
    "min.insync.replicas",
    "kafka",
    ("2", "3"),
    default="2",
    description="with fewer in-sync replicas than this, the leader refuses writes with acks=all",
)
IDEMPOTENCE = Setting(
    "idempotence",
    "kafka",
    ("off", "on"),
    default="off",
    description="with enable.idempotence, the producer numbers its records, so the leader can drop a retry",
)


@dataclass
class Producer:
    """An idempotent producer.  It outlives its lane's connections, so that a retry has the same sequence number."""

    id: int
    epoch: int
    sequence: int = 0
    unacknowledged: int | None = None  # the order that was sent with `sequence`


def demand(error: int, *harmless: int) -> None:
    """Raise Failed if an error code is neither zero nor `harmless`."""
    if error and error not in harmless:
        raise Failed(MAY_BE_REPEATED.get(error, f"error {error}"))


@dataclass
class Kafka(Client):
    """A client of the brokers.  The topic and the group have the traffic's name."""

    SETTINGS = (ACKS, MIN_ISR, IDEMPOTENCE)

    connections: dict[int, wire.Connection] = field(default_factory=dict)
    leaders: dict[int, wire.LeaderAndIsr] = field(default_factory=dict)

    def lanes(self) -> int:
        return PARTITIONS

    async def open(self) -> None:
        """Find the leaders, and create the topic if no broker knows it."""
        await self._look_up()
        if self.leaders and not self.shared.get("is_configured"):  # a lab that was killed could not restore its setting
            await self._set_min_isr(None)
        self.shared["is_configured"] = True
        if not self.leaders:
            request = wire.create_topics_request(self.name, PARTITIONS, DEFAULT_REPLICAS, CONFIGS, TIMEOUT_MS)
            demand(
                wire.create_topics(await self._ask(self.any_broker, wire.CREATE_TOPICS, request))[0],
                TOPIC_ALREADY_EXISTS,
            )
        while not self.leaders:
            await asyncio.sleep(0.05)
            await self._look_up()

    async def apply(self, setting: Setting, value: str) -> None:
        """Set the topic's min.insync.replicas.  At the default, the topic follows the brokers' setting again."""
        if setting is MIN_ISR:
            await self.open()
            await self._set_min_isr(None if value == setting.default else value)

    async def _set_min_isr(self, value: str | None) -> None:
        change = one(MIN_ISR.name) + bytes([DELETE if value is None else SET]) + wire.string(value)
        request = struct.pack(">ib", 1, TOPIC_RESOURCE) + wire.string(self.name) + change + b"\0"
        response = await self._ask(self.any_broker, wire.INCREMENTAL_ALTER_CONFIGS, request)
        _throttle_ms, _count, error = (response.take(form) for form in "iih")
        demand(error)

    async def unsettled(self) -> str:
        await self._look_up()
        is_whole = self.leaders and all(len(state.isr) == len(state.replicas) for state in self.leaders.values())
        return "" if is_whole else "a replica is not in sync"

    async def _look_up(self) -> None:
        """Ask all brokers for the leaders.  The highest leader epoch counts, since a broker that is isolated is behind."""

        async def ask(broker: int) -> None:
            response = await self._ask(broker, wire.METADATA, wire.metadata_request(self.name), METADATA_S)
            for partition, state in wire.metadata(response)[1].items():
                if state.epoch >= self.leaders.get(partition, state).epoch:
                    self.leaders[partition] = state
            answered.append(broker)

        answered: list[int] = []
        brokers = [number for number, node in enumerate(self.nodes(), 1) if node["state"] == "running"]
        await asyncio.gather(*map(ask, brokers), return_exceptions=True)
        if not answered:
            raise Failed("no broker answers")
        self.any_broker = random.choice(answered)

    async def _ask(self, broker: int, key: int, body: bytes, answer_s: float = ANSWER_S) -> wire.Reader:
        if broker < 1:
            raise Failed("LEADER_NOT_AVAILABLE")
        connection = self.connections.pop(broker, None)  # it is used again only after a whole response
        connection = connection or wire.Connection(await self.connect(self.nodes()[broker - 1]), self.name)
        response = await connection.ask(key, body, answer_s)
        self.connections[broker] = connection
        return response

    async def _ask_leader(self, partition: int, key: int, body: bytes) -> wire.Reader:
        return await self._ask(self.leaders[partition].leader, key, body)

    # Writing and reading

    async def send(self, number: int) -> None:
        acks = 1 if self.value_of(ACKS) == "1" else wire.ALL
        if self.value_of(IDEMPOTENCE) == "on":
            error = await self._produce_once(number, acks)
        else:
            error, _ = await self._produce(self.lane, order(number), acks)
        if error in (NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND):
            self.counts["refused"] += 1
            self.ledger.note("refused", number)
        demand(error)

    async def _produce_once(self, number: int, acks: int) -> int:
        """Send an order as an idempotent producer, and return the error code."""
        producers: dict[int, Producer] = self.shared.setdefault("producers", {})
        producer = producers.get(self.lane)

        # If the traffic has stopped before an acknowledgement, the leader could take the next order for a retry.
        if producer is None or producer.unacknowledged not in (None, number):
            response = await self._ask_leader(self.lane, wire.INIT_PRODUCER_ID, wire.init_producer_id_request())
            error, *id_and_epoch = wire.init_producer_id(response)
            demand(error)
            producer = producers[self.lane] = Producer(*id_and_epoch)
        producer.unacknowledged = number
        error, _ = await self._produce(self.lane, order(number), acks, (producer.id, producer.epoch, producer.sequence))
        if not error:
            producer.sequence = producer.sequence + 1
            producer.unacknowledged = None
        elif error not in MAY_BE_REPEATED:  # such as OUT_OF_ORDER_SEQUENCE_NUMBER, after a loss with acks=1
            del producers[self.lane]
        return error

    async def _produce(
        self, partition: int, value: bytes, acks: int = wire.ALL, producer: tuple[int, int, int] = NO_PRODUCER
    ) -> tuple[int, int]:
        """Append a record to a partition, and return the error code and the offset."""
        batch = wire.batch_of([value], int(time.time() * 1000), producer)
        request = wire.produce_request(self.name, partition, batch, TIMEOUT_MS, acks)
        return wire.produce(await self._ask_leader(partition, wire.PRODUCE, request))

    async def offset(self, partition: int, which: int) -> int:
        """Return the EARLIEST or the LATEST offset of a partition."""
        request = wire.list_offsets_request(self.name, partition, self.leaders[partition].epoch, which)
        error, offset, _ = wire.list_offsets(await self._ask_leader(partition, wire.LIST_OFFSETS, request))
        demand(error)
        return offset

    async def _records(self, partition: int, start: int, end: int) -> list[wire.Stored]:
        """Return the records of a partition from `start`, or from its first one, up to `end` at least."""
        records: list[wire.Stored] = []
        position = max(start, await self.offset(partition, EARLIEST))
        while position < end:
            request = wire.fetch_request(
                self.name, partition, self.leaders[partition].epoch, position, 100, FETCH_BYTES
            )
            fetched = wire.fetch(await self._ask_leader(partition, wire.FETCH, request))
            demand(fetched.error)
            records += [record for record in wire.records_of(fetched.records) if record.offset >= position]
            position = records[-1].offset + 1 if records else position
        return records

    async def read_back(self, reading: Reading) -> None:
        """Read all partitions.  If an order is missing, append a record to each, and read up to that record.

        A leader that was isolated still answers, but lacks the newest orders.  Only the true leader can commit a record.
        """
        positions = dict.fromkeys(range(PARTITIONS), 0)
        retired_up_to = {}

        async def read(partition: int, end: int) -> list[wire.Stored]:
            records = await self._records(partition, positions[partition], end)
            for record in records:
                reading.found.update(orders_in(record.value))
                positions[partition] = record.offset + 1
            return records

        for partition in positions:
            with suppress(Failed, *LOST):
                records = await read(partition, await self.offset(partition, wire.LATEST))
                for record in takewhile(self._is_retired, records):
                    retired_up_to[partition] = record.offset + 1
        if reading.missing:
            for partition in positions:
                error, offset = await self._produce(partition, b"check")
                demand(error)
                await read(partition, offset + 1)
            reading.lost = reading.missing
        for partition, offset in retired_up_to.items():
            request = one(self.name) + struct.pack(">iiqi", 1, partition, offset, 0)
            await self._ask_leader(partition, wire.DELETE_RECORDS, request)

    def _is_retired(self, record: wire.Stored) -> bool:
        return all(number < self.ledger.floor for number in orders_in(record.value))

    # The group

    async def consume(self) -> None:
        """Be the group's only member: read what is new in each partition, commit that, and sleep."""
        coordinator = await self._coordinator()
        me = wire.Membership(instance=self.name)
        request = group_wire.join_group_request(self.name, self.name, me, TIMEOUTS)
        joined = group_wire.join_group(await self._ask(coordinator, wire.JOIN_GROUP, request))
        demand(joined.error)
        me = wire.Membership(joined.generation, joined.member, self.name)
        request = group_wire.sync_group_request(
            self.name, me, {me.member: group_wire.share(self.name, [*self.leaders])}
        )
        demand(group_wire.sync_group(await self._ask(coordinator, wire.SYNC_GROUP, request))[0])
        for partition in cycle(self.leaders):
            request = wire.offset_fetch_request(self.name, self.name, partition)
            error, committed = wire.offset_fetch(await self._ask(coordinator, wire.OFFSET_FETCH, request))
            demand(error)
            if records := await self._records(partition, committed, await self.offset(partition, wire.LATEST)):
                request = wire.offset_commit_request(self.name, self.name, partition, records[-1].offset + 1, me)
                demand(wire.offset_commit(await self._ask(coordinator, wire.OFFSET_COMMIT, request)))
            request = group_wire.heartbeat_request(self.name, me)
            demand(group_wire.error_of(await self._ask(coordinator, wire.HEARTBEAT, request)))
            await asyncio.sleep(POLL_S)

    async def _coordinator(self) -> int:
        request = wire.find_coordinator_request(self.name)
        error, broker = wire.find_coordinator(await self._ask(self.any_broker, wire.FIND_COORDINATOR, request))
        demand(error)
        return broker

    async def remove(self) -> None:
        """Remove the group's member, the group, and the topic."""
        await self._look_up()
        if self.leaders:
            coordinator = await self._coordinator()
            request = group_wire.leave_group_request(self.name, wire.Membership(instance=self.name))
            await self._ask(coordinator, wire.LEAVE_GROUP, request)
            response = await self._ask(coordinator, wire.DELETE_GROUPS, one(self.name))
            demand(wire.delete_topics(response), GROUP_ID_NOT_FOUND)  # both responses have the same fields
            response = await self._ask(
                self.any_broker, wire.DELETE_TOPICS, wire.delete_topics_request(self.name, TIMEOUT_MS)
            )
            demand(wire.delete_topics(response), UNKNOWN_TOPIC)
