"""Kafka in one file: partitioned logs, replication, failover, idempotent producers and consumer groups.

    python nano_kafka.py    starts a controller and three brokers, and prints what to type

The idea.  Producers send records to a *topic*, such as "orders".  A topic is split into *partitions*, and each is an
append-only log.  A record's position in it is its *offset*.  Reading removes nothing: a consumer only remembers the offset
that it has reached.  The servers are called *brokers*.

Here every broker has a replica of every partition.  One replica is the *leader*: clients talk to it, and the *followers*
copy from it.  The leader and the followers that keep up are the *in-sync replicas*, or ISR.  A record is *committed* when
the whole ISR has it.  If a leader dies, the *controller* picks another from the ISR, so that one has all committed records.

    leader                     0 1 2 3 4 5 6
    follower in the ISR        0 1 2 3 4
    follower out of the ISR    0 1       ^ the high watermark is 5: consumers see only the offsets below it

A producer chooses what it waits for: the commit (acks=all), the leader's append (acks=1), or nothing (acks=0).
An *idempotent* producer numbers its records.

Guarantee.  A record that was acknowledged with acks=all, or that a consumer has seen, keeps its offset through kills,
freezes and network partitions.  An idempotent producer's retry is not stored twice.  A consumer group that saves its
offsets after its work processes each record at least once.

Records are lost in a failover if they were sent with acks=1 or 0, and not yet copied.  Nothing is fsynced, so a power
failure can lose any record.  So can a lost folder, unless it is a broker's and the other brokers keep running in sync.
With fewer than MIN_ISR in-sync replicas nothing is committed, and a new leader serves no reads.  While the controller is
down, no leader or ISR changes.

What works: producing, consuming alone or in a group, and creating topics, with clients such as kcat, confluent-kafka,
kafka-python and aiokafka.  A topic has no settings, and its replication factor is the number of brokers.  A broker prints
why it refuses anything else.

Left out, and where the full server has it:
    segments, retention, search by time, logs larger than memory    minikafka/log/
    checksums, and any look inside a batch                          minikafka/records/
    a controller that is replicated with Raft                       minikafka/controller/
    group members that survive a failover of their coordinator      minikafka/groups/
    transactions                                                    minikafka/transactions/
    all other requests and versions                                 minikafka/handlers/
"""

import argparse
import asyncio
import json
import logging
import os
import re
import secrets
import shlex
import signal
import socket
import struct
import subprocess
import sys
import time
from asyncio import StreamReader, StreamWriter
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import asdict, dataclass, field, replace
from enum import IntEnum
from io import BytesIO
from pathlib import Path
from time import monotonic
from typing import Any, NamedTuple

say = logging.getLogger(__name__).info  # prints what the node decides

HOST = "127.0.0.1"
DEFAULT_PARTITIONS = 3  # of a topic
MAX_PARTITIONS = 16
MIN_ISR = 2  # a committed record is on at least this many brokers
ACKS_ALL = -1  # how a request writes acks=all
TICK = 0.2  # seconds between two heartbeats, and between two retries
BROKER_TIMEOUT = 3.0  # the controller takes a broker for dead after this silence
MAX_LAG = 4.0  # a follower leaves the ISR if it has not caught up for this long
MIB = 1024 * 1024
MAX_FETCH_BYTES = 1 * MIB
MAX_BATCH_BYTES = 2 * MIB
MAX_FRAME_BYTES = 64 * MIB
OFFSETS_TOPIC = "__consumer_offsets"

Message = dict[str, Any]  # a request or a response; APIS in part 7 lists the fields


class Code(IntEnum):
    OFFSET_OUT_OF_RANGE = 1
    CORRUPT_MESSAGE = 2
    UNKNOWN_TOPIC_OR_PARTITION = 3
    LEADER_NOT_AVAILABLE = 5
    NOT_LEADER_OR_FOLLOWER = 6  # the client asks for the metadata again, and retries
    REQUEST_TIMED_OUT = 7
    MESSAGE_TOO_LARGE = 10
    COORDINATOR_NOT_AVAILABLE = 15
    NOT_COORDINATOR = 16
    INVALID_TOPIC_EXCEPTION = 17
    NOT_ENOUGH_REPLICAS = 19
    ILLEGAL_GENERATION = 22
    INCONSISTENT_GROUP_PROTOCOL = 23
    UNKNOWN_MEMBER_ID = 25
    REBALANCE_IN_PROGRESS = 27
    UNSUPPORTED_VERSION = 35
    TOPIC_ALREADY_EXISTS = 36
    INVALID_PARTITIONS = 37
    INVALID_REPLICATION_FACTOR = 38
    INVALID_REQUEST = 42
    OUT_OF_ORDER_SEQUENCE_NUMBER = 45


class KafkaError(Exception):
    """Carries the Code for a response, and a reason to print.  Errors that clients handle by themselves have no reason."""

    def __init__(self, code: Code, reason: str = "") -> None:
        super().__init__(code)
        self.code = code
        self.reason = reason


def require(condition: object, otherwise: Code, reason: str = "") -> None:
    """Refuse the current request with the error `otherwise`, unless the condition holds."""
    if not condition:
        raise KafkaError(otherwise, reason)


# One thread runs everything, so the state can change under a function only at an `await`.  Many requests wait for such a
# change.  They share one event, and each checks its own condition whenever anything has changed.

state_changed = asyncio.Event()


def wake_waiters() -> None:
    state_changed.set()  # all who wait now will run, even though we clear the event at once
    state_changed.clear()


async def wait_until(condition: Callable[[], object], timeout: float) -> None:
    """Return when the condition holds or the time is up.  The caller must check which."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout):
            while not condition():
                await state_changed.wait()


class Clock:
    """Measures how long others have been silent.  A node that was frozen itself must not take all others for dead."""

    seconds = 0.0
    read_at = 0.0

    def now(self) -> float:
        """Return the time.  A running node reads it often, so a long gap was our own pause, and counts as one second."""
        gap = monotonic() - self.read_at
        self.read_at = monotonic()
        self.seconds += min(gap, 1.0)
        return self.seconds


clock = Clock()


# ---- 1. The log


@dataclass
class Batch:
    """Records that a producer has sent together.  The broker reads only their header, so they may stay compressed."""

    offset: int  # of the first record; the leader sets it
    epoch: int  # the leader epoch in which it was appended; each election starts a new one
    count: int
    producer: tuple[int, int]  # an id, and a number that the producer raises when it restarts its sequence
    sequence: int  # the producer's own number for the first record; -1 if the producer is not idempotent
    data: bytes

    @property
    def end(self) -> int:
        """The offset after the last record.  Every "end" in this file is exclusive."""
        return self.offset + self.count


class Log:
    """The batches of one replica.  The file is read only at a start."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.touch()
        self.batches = decode_batches(path.read_bytes())
        self.truncate(self.end)  # a crash may have left half a batch in the file

    @property
    def end(self) -> int:
        return self.batches[-1].end if self.batches else 0

    def append(self, batches: list[Batch]) -> None:
        with exit_on_disk_error(), self.path.open("ab") as file:
            file.write(encode_batches(batches))  # what the kernel has survives kill -9
        self.batches += batches

    def read(self, start: int, end: int, max_bytes: int) -> list[Batch]:
        """Return whole batches, from the one that has the offset `start`.  The last one may exceed `max_bytes`."""
        first = bisect_right(self.batches, start, key=lambda batch: batch.end)
        found = []
        size = 0
        for batch in self.batches[first:]:
            if batch.end > end or size > max_bytes:
                break
            found.append(batch)
            size += len(batch.data)
        return found

    def truncate(self, end: int) -> None:
        """Keep only the batches below the offset `end`."""
        self.batches = [batch for batch in self.batches if batch.end <= end]
        with exit_on_disk_error():
            os.truncate(self.path, sum(len(batch.data) for batch in self.batches))

    def last_up_to(self, epoch: int) -> tuple[int, int]:
        """Return the epoch and the end of the last batch whose epoch is at most `epoch`."""
        count = bisect_right(self.batches, epoch, key=lambda each: each.epoch)
        if count == 0:
            return -1, 0
        last = self.batches[count - 1]
        return last.epoch, last.end

    def find_duplicate(self, new: Batch) -> Batch | None:
        """Return the stored batch that `new` is a retry of, if any.  Refuse a batch that has overtaken an earlier one.

        The sequence numbers are in the log itself, so a new leader recognises a retry too.
        """
        if new.sequence < 0:
            return None
        newest_first = (old for old in reversed(self.batches) if old.producer == new.producer)
        previous = next((old for old in newest_first if old.sequence <= new.sequence), None)
        if previous and (previous.sequence, previous.count) == (new.sequence, new.count):
            return previous
        expected = previous.sequence + previous.count if previous else 0
        require(new.sequence == expected, Code.OUT_OF_ORDER_SEQUENCE_NUMBER, f"the next sequence number is {expected}")
        return None


@contextmanager
def exit_on_disk_error() -> Iterator[None]:
    try:
        yield
    except OSError as error:  # memory and disk may differ now, and only a restart makes them equal
        say(f"cannot write to the disk: {error}")
        os._exit(1)


# ---- 2. Replication.  All of it protects one invariant: every member of the controller's ISR has every committed record.


@dataclass
class PartitionState:
    """What the controller has decided for a partition.  A broker's copy may be out of date."""

    leader: int
    isr: list[int]
    epoch: int = 0  # counts the elections
    version: int = 0  # counts all changes, also those of the ISR


@dataclass
class Progress:
    """What a leader knows of a follower."""

    end: int = 0  # the follower has all records below this offset
    target: int = 0  # our log's end when the follower last caught up
    caught_up_at: float = field(default_factory=clock.now)


class Leader:
    """A replica's role as the leader, for one epoch.

    A leader that is frozen or partitioned may not know that it has been replaced.  It still cannot commit anything new:
    its successor is in its ISR and has stopped fetching from it, and only the controller can shrink that ISR.
    """

    def __init__(self, name: str, log: Log, state: PartitionState) -> None:
        self.name = name
        self.log = log
        self.state = state
        self.followers = {broker: Progress() for broker in state.isr if broker != state.leader}
        self.high_watermark = 0  # the followers' first fetches will raise it
        self.inherited_end = log.end  # an earlier leader may have committed everything up to here
        self.proposed_isr: list[int] = []  # a leader can only ask the controller for another ISR; see `propose_isr`
        self.deposed = False

    async def produce(self, batch: Batch, acks_all: bool, timeout: float) -> int:
        """Append a batch and return its offset.  After an error, the batch may still be committed later."""
        require(not acks_all or len(self.state.isr) >= MIN_ISR, Code.NOT_ENOUGH_REPLICAS)
        if duplicate := self.log.find_duplicate(batch):
            say(f"{self.name}: a producer has retried the batch at offset {duplicate.offset}")
            batch = duplicate
        else:
            batch = replace(batch, offset=self.log.end, epoch=self.state.epoch)
            self.log.append([batch])
            self.advance_high_watermark()
        if acks_all:
            await self.wait_as_leader(lambda: self.high_watermark >= batch.end, timeout)
            require(self.high_watermark >= batch.end, Code.REQUEST_TIMED_OUT)
        return batch.offset

    async def serve_follower(self, broker: int, epoch: int, last_epoch: int, end: int) -> Message:
        """Answer a follower whose log ends at `end`, with a batch of `last_epoch`.  Its fetch is also its acknowledgement."""
        require(epoch == self.state.epoch, Code.NOT_LEADER_OR_FOLLOWER)
        # An epoch has one leader.  So if our log has the follower's last offset in the same epoch, both agree up to there.
        our_epoch, our_end = self.log.last_up_to(last_epoch)
        if our_epoch != last_epoch or our_end < end:
            return {"diverged": [our_epoch, our_end]}

        follower = self.followers.setdefault(broker, Progress())
        follower.end = end
        # No follower ever reaches the end of a busy log.  So it has caught up if it reaches the end that we last noted.
        if end >= follower.target:
            follower.caught_up_at = clock.now()
            follower.target = self.log.end
        self.advance_high_watermark()
        await self.wait_as_leader(lambda: self.log.end > end, timeout=1)  # long polling
        batches = self.log.read(end, self.log.end, MAX_FETCH_BYTES)
        return {"batches": encode_batches(batches).hex()}

    async def wait_as_leader(self, condition: Callable[[], bool], timeout: float) -> None:
        """Wait, and then check that our epoch has not ended.  If it has, the log may hold another leader's records."""
        await wait_until(lambda: condition() or self.deposed, timeout)
        require(not self.deposed, Code.NOT_LEADER_OR_FOLLOWER)

    def advance_high_watermark(self) -> None:
        """Commit the records that every replica has which the controller could elect."""
        # The controller may have accepted our proposal already, or may never do so.  So we wait for both ISRs.
        electable = {*self.state.isr, *self.proposed_isr}
        if len(self.state.isr) >= MIN_ISR:
            ends = [self.followers[broker].end for broker in electable - {self.state.leader}]
            self.high_watermark = max(self.high_watermark, min([self.log.end, *ends]))
        wake_waiters()

    def readable_end(self) -> int:
        """Return the high watermark for a consumer.  A new leader's is too low at first, and would hide committed records."""
        require(self.high_watermark >= self.inherited_end, Code.NOT_LEADER_OR_FOLLOWER)
        return self.high_watermark

    def propose_isr(self) -> list[int]:
        """Return the ISR that we want, or [] for no change.  A slow follower must leave, or it would block all commits."""
        if not self.proposed_isr:
            isr = sorted([self.state.leader, *filter(self.is_in_sync, self.followers)])
            self.proposed_isr = isr if isr != self.state.isr else []
        return self.proposed_isr

    def is_in_sync(self, broker: int) -> bool:
        """Return whether a follower belongs in the ISR."""
        follower = self.followers[broker]
        has_all_committed = broker in self.state.isr or follower.end >= max(self.high_watermark, self.inherited_end)
        return has_all_committed and clock.now() - follower.caught_up_at < MAX_LAG

    def update(self, state: PartitionState) -> None:
        """Take a newer state of the same epoch.  Our proposal was either accepted, or is now too old to be accepted."""
        self.state = state
        self.proposed_isr = []
        self.followers = {broker: each for broker, each in self.followers.items() if broker in state.isr}
        self.advance_high_watermark()


class Replica:
    """One broker's copy of one partition.  It follows, except while it has a `leader` role."""

    def __init__(self, broker: int, path: Path) -> None:
        self.broker = broker
        self.name = path.stem
        self.log = Log(path)
        self.state = PartitionState(leader=-1, isr=[], epoch=-1, version=-1)
        self.leader: Leader | None = None

    def update(self, state: PartitionState) -> None:
        """Take the controller's state.  A new epoch ends our old role, and may make us the leader."""
        if state.epoch != self.state.epoch:
            if self.leader:
                self.leader.deposed = True
            self.leader = Leader(self.name, self.log, state) if state.leader == self.broker else None
        if self.leader and state.version != self.state.version:
            self.leader.update(state)
        self.state = state

    async def follow_forever(self, ports: list[int]) -> None:
        peers = [Peer(port) for port in ports]
        while True:
            if self.leader:
                await asyncio.sleep(TICK)
                continue
            has_fetched = await self.fetch_from(peers[self.state.leader])
            if not has_fetched:
                await asyncio.sleep(TICK)

    async def fetch_from(self, leader: Peer) -> bool:
        """Fetch once, and append or truncate.  Return False if there was no usable reply.

        A follower may have uncommitted records that the new leader never got.  Offsets alone cannot show that:

            offset                 0 1 2 3 4
            the leader's epochs    0 0 1 1 1
            our epochs             0 0 0 0      The leader says that epoch 0 ends at 2, so we drop offsets 2 and 3.
        """
        epoch = self.state.epoch
        last_epoch, end = self.log.last_up_to(epoch)
        reply = await leader.call(partition=self.name, broker=self.broker, epoch=epoch, last_epoch=last_epoch, end=end)
        if reply is None or self.state.epoch != epoch:  # a late reply of a deposed leader must not touch the log
            return False
        if "diverged" in reply:
            their_epoch, their_end = reply["diverged"]
            _, our_end = self.log.last_up_to(their_epoch)
            self.log.truncate(min(our_end, their_end))  # if the logs still differ, the next fetch goes back further
            say(f"{self.name}: the log has diverged from the leader's; truncated it from {end} to {self.log.end}")
        else:
            self.log.append(decode_batches(bytes.fromhex(reply["batches"])))
        return True


# ---- 3. The controller: the only node that changes a PartitionState.  No record passes through it.


class Controller:
    """Knows which brokers are alive, and decides the leader and the ISR of each partition."""

    def __init__(self, folder: Path, brokers: list[int]) -> None:
        self.path = folder / "controller.json"
        self.brokers = brokers
        self.saved = json.loads(self.path.read_text()) if self.path.exists() else {"partitions": {}, "processes": []}
        self.partitions = {name: PartitionState(**state) for name, state in self.saved["partitions"].items()}
        # A process is one run of a broker: its node_id, host and port, and an incarnation that differs after each restart.
        self.processes: dict[int, Message] = {process["node_id"]: process for process in self.saved["processes"]}
        self.heard_at = dict.fromkeys(brokers, clock.now())

    async def serve_peer(self, process: Message, topics: dict[str, int], proposals: Message) -> Message:
        """Handle a broker's heartbeat, which also brings its requests.  Reply with the state of the whole cluster."""
        self.register(process)
        alive = [broker for broker in self.brokers if clock.now() - self.heard_at[broker] < BROKER_TIMEOUT]

        # Carry out the broker's requests.
        for topic, partition_count in topics.items():
            self.create_topic(topic, partition_count)
        for name, (version, isr) in proposals.items():
            if version == self.partitions[name].version:  # otherwise the sender may not even be the leader any more
                self.set_isr(name, isr, "the leader has proposed it")

        # Remove the dead brokers from each ISR.
        for name, state in self.partitions.items():
            survivors = [broker for broker in state.isr if broker in alive]
            # Without a survivor, the partition waits for one.  Any other replica may lack committed records.
            if survivors and survivors != state.isr:
                self.set_isr(name, survivors, "a broker is silent")

        self.save()  # before any broker hears of it, or a restarted controller could give one epoch to two leaders
        brokers = [process for broker, process in self.processes.items() if broker in alive]
        return {"brokers": brokers, "partitions": self.saved["partitions"]}

    def register(self, process: Message) -> None:
        """Note a sign of life.  A restarted broker may have lost data, so it leaves each ISR that has other members."""
        broker = process["node_id"]
        if broker in self.processes and process["incarnation"] != self.processes[broker]["incarnation"]:
            for name, state in self.partitions.items():
                others = [each for each in state.isr if each != broker]
                if not others:  # it leads again, but in a new epoch, so that followers notice what it has lost
                    state.epoch += 1
                self.set_isr(name, others or state.isr, f"broker {broker} has restarted")
        self.processes[broker] = process
        self.heard_at[broker] = clock.now()

    def create_topic(self, topic: str, partition_count: int) -> None:
        if f"{topic}-0" not in self.partitions:
            for index in range(partition_count):
                leader = self.brokers[index % len(self.brokers)]  # spread the leaders, and with them the load
                self.partitions[f"{topic}-{index}"] = PartitionState(leader, isr=self.brokers)
                say(f"{topic}-{index}: created with leader {leader}")

    def set_isr(self, name: str, isr: list[int], reason: str) -> None:
        """Change an ISR.  If the leader is not in it any more, elect another: this is the whole failover."""
        state = self.partitions[name]
        state.isr = isr
        state.version += 1
        if state.leader not in isr:
            state.leader = isr[0]
            state.epoch += 1
        say(f"{name}: leader {state.leader} in epoch {state.epoch}, ISR {isr}, because {reason}")

    def save(self) -> None:
        partitions = {name: asdict(state) for name, state in self.partitions.items()}
        current = {"partitions": partitions, "processes": list(self.processes.values())}
        if current != self.saved:
            with exit_on_disk_error():
                draft = self.path.with_suffix(".new")
                draft.write_text(json.dumps(current))
                draft.replace(self.path)  # kill -9 leaves the old file or the new one; a power failure may not
            self.saved = current


# ---- 4. The broker: it obeys the controller, and serves producers and consumers


class Broker:
    """Holds a replica of each partition.  A method that takes a `request` answers the API of its name."""

    def __init__(self, node_id: int, folder: Path, ports: list[int]) -> None:
        self.node_id = node_id
        self.folder = folder
        self.ports = ports  # by node id; node 0 is the controller
        incarnation = secrets.token_hex(8)  # differs after each restart
        self.process = {"node_id": node_id, "host": HOST, "port": ports[node_id], "incarnation": incarnation}
        self.alive: dict[int, Message] = {}  # the `process` of each broker that the controller hears from
        self.replicas: dict[str, Replica] = {}  # by the name of the partition, such as "orders-2"
        self.wanted_topics = {OFFSETS_TOPIC: 1}  # with their numbers of partitions
        self.confirmed_at = 0.0  # our roles were still right at this time
        self.coordinator = Coordinator(self)

    async def heartbeat_forever(self, tasks: asyncio.TaskGroup) -> None:
        """Tell the controller that we are alive and what we ask for, and take the roles in its reply."""
        controller = Peer(self.ports[0])
        while True:
            proposals = self.isr_proposals()
            sent_at = monotonic()
            cluster = await controller.call(process=self.process, topics=self.wanted_topics, proposals=proposals)
            if cluster:  # without a reply, every replica keeps its role
                self.update(cluster, tasks)
                self.confirmed_at = sent_at
                wake_waiters()
            for group in self.coordinator.groups.values():
                group.remove_silent_members()
            await asyncio.sleep(TICK)

    def isr_proposals(self) -> Message:
        """Return the new ISRs that our leaders ask for, each with the version of the state that it would replace."""
        proposals = {}
        leaders = [replica.leader for replica in self.replicas.values() if replica.leader]
        for leader in leaders:
            if isr := leader.propose_isr():
                proposals[leader.name] = (leader.state.version, isr)
        return proposals

    def update(self, cluster: Message, tasks: asyncio.TaskGroup) -> None:
        """Take the controller's state of the cluster, and start a replica for each new partition."""
        self.alive = {process["node_id"]: process for process in cluster["brokers"]}
        for name, state in cluster["partitions"].items():
            if name not in self.replicas:
                self.replicas[name] = Replica(self.node_id, self.folder / f"{name}.log")
                tasks.create_task(self.replicas[name].follow_forever(self.ports))
            self.replicas[name].update(PartitionState(**state))

    def leader_of(self, partition: str) -> Leader:
        """Return our role as the leader of a partition, or raise the error that sends the client elsewhere."""
        require(partition in self.replicas, Code.UNKNOWN_TOPIC_OR_PARTITION)
        if leader := self.replicas[partition].leader:
            return leader
        raise KafkaError(Code.NOT_LEADER_OR_FOLLOWER)

    async def _confirm_role(self, leader: Leader) -> None:
        """Wait until the controller confirms that we still lead, or raise the error that sends the client elsewhere."""
        now = monotonic()
        await leader.wait_as_leader(lambda: self.confirmed_at > now, BROKER_TIMEOUT)
        require(self.confirmed_at > now, Code.NOT_LEADER_OR_FOLLOWER)

    async def serve_peer(self, partition: str, **fetch: int) -> Message:
        """Answer a follower's fetch, which is the only call between two brokers."""
        return await self.leader_of(partition).serve_follower(**fetch)

    async def produce(self, request: Message) -> Message:
        """Append one batch to each partition of the request, and return their offsets."""

        async def append(partition: str, fields: Message) -> Message:
            require(partition != f"{OFFSETS_TOPIC}-0", Code.INVALID_TOPIC_EXCEPTION, "this topic is internal")
            require(len(fields["records"]) <= MAX_BATCH_BYTES, Code.MESSAGE_TOO_LARGE, "a batch has at most 2 MiB")
            batches = decode_batches(fields["records"])
            require(len(batches) == 1, Code.CORRUPT_MESSAGE, "send one whole batch for each partition")
            acks_all = request["acks"] == ACKS_ALL
            timeout = request["timeout_ms"] / 1000
            leader = self.leader_of(partition)
            try:
                offset = await leader.produce(batches[0], acks_all, timeout)
            except KafkaError as error:
                # Our successor may have the missing batches, and "out of order" is fatal for a producer.
                if error.code == Code.OUT_OF_ORDER_SEQUENCE_NUMBER:
                    await self._confirm_role(leader)
                raise
            return {"offset": offset, "timestamp": -1}

        return await for_each_partition(request, append)

    async def fetch(self, request: Message) -> Message:
        """Return committed records.  If there are none yet, hold the request, so that the consumer need not poll quickly."""

        def has_records() -> bool:
            for partition, fields in partitions_in(request):
                leader = self.replicas[partition].leader if partition in self.replicas else None
                if leader and leader.high_watermark > fields["offset"]:
                    return True
            return False

        async def read(partition: str, fields: Message) -> Message:
            leader = self.leader_of(partition)
            end = leader.readable_end()
            if not 0 <= fields["offset"] <= leader.log.end:
                # The consumer may have read from our successor, and "out of range" makes it jump.  So ask who leads first.
                await self._confirm_role(leader)
                raise KafkaError(Code.OFFSET_OUT_OF_RANGE, f"{partition} has no offset {fields['offset']}")
            batches = leader.log.read(fields["offset"], end, fields["max_bytes"])
            return {"high_watermark": end, "last_stable_offset": end, "records": encode_batches(batches)}

        await wait_until(has_records, request["max_wait_ms"] / 1000)
        return await for_each_partition(request, read)

    async def list_offsets(self, request: Message) -> Message:
        """Tell a new consumer where a log begins or ends.  It asks for those with two special timestamps."""
        earliest = -2
        latest = -1

        async def look_up(partition: str, fields: Message) -> Message:
            offsets = {earliest: 0, latest: self.leader_of(partition).readable_end()}
            require(fields["timestamp"] in offsets, Code.INVALID_REQUEST, "there is no search by time")
            return {"offset": offsets[fields["timestamp"]], "timestamp": -1}

        return await for_each_partition(request, look_up)

    async def init_producer_id(self, request: Message) -> Message:
        """Give an idempotent producer the id under which it numbers its records."""
        require(not request["transactional_id"], Code.INVALID_REQUEST, "there are no transactions")
        return {"producer_id": secrets.randbits(63)}

    async def metadata(self, request: Message) -> Message:
        """Tell a client who leads what.  The client itself picks the partition of a record, and goes to its leader."""

        async def describe(topic: str) -> Message:
            if request["auto_create"]:
                await self.ensure_topic(topic, DEFAULT_PARTITIONS)
            indexes = [index for index in range(MAX_PARTITIONS) if f"{topic}-{index}" in self.replicas]
            require(indexes, Code.UNKNOWN_TOPIC_OR_PARTITION)
            return {"partitions": [self.describe_partition(topic, index) for index in indexes]}

        if request["topics"] is None:  # the client asks for all topics
            names = sorted({topic_of(partition) for partition in self.replicas} - {OFFSETS_TOPIC})
        else:
            names = [topic["name"] for topic in request["topics"]]
        topics = [{"name": name} | await or_error(describe(name)) for name in names]
        # Clients send CreateTopics to the "controller".  We name ourselves, and pass it on in our heartbeat.
        return {"brokers": self.alive.values(), "cluster_id": "nano", "controller_id": self.node_id, "topics": topics}

    def describe_partition(self, topic: str, index: int) -> Message:
        state = self.replicas[f"{topic}-{index}"].state
        return {
            "index": index,
            "error": 0 if state.leader in self.alive else Code.LEADER_NOT_AVAILABLE,
            "leader": state.leader if state.leader in self.alive else -1,
            "replicas": [{"id": broker} for broker in range(1, len(self.ports))],
            "isr": [{"id": broker} for broker in state.isr],
        }

    async def create_topics(self, request: Message) -> Message:
        async def create(topic: Message) -> Message:
            require(f"{topic['name']}-0" not in self.replicas, Code.TOPIC_ALREADY_EXISTS, f"{topic['name']} exists")

            count = DEFAULT_PARTITIONS if topic["partition_count"] == -1 else topic["partition_count"]
            reason = f"a topic has 1 to {MAX_PARTITIONS} partitions"
            require(1 <= count <= MAX_PARTITIONS, Code.INVALID_PARTITIONS, reason)

            brokers = len(self.ports) - 1
            reason = f"every broker has every partition, so the replication factor must be {brokers} or -1"
            require(topic["replication_factor"] in (-1, brokers), Code.INVALID_REPLICATION_FACTOR, reason)

            extras = topic["assignments"] or topic["configs"] or request["validate_only"]
            require(not extras, Code.INVALID_REQUEST, "assignments, configs and validate_only are left out")
            await self.ensure_topic(topic["name"], count)
            return {}

        return {"topics": [topic | await or_error(create(topic)) for topic in request["topics"]]}

    async def ensure_topic(self, topic: str, partition_count: int) -> None:
        """Ask for a topic in our next heartbeat, and wait until it exists."""
        is_file_name = re.fullmatch(r"[a-zA-Z0-9._-]{1,200}", topic)
        require(
            is_file_name, Code.INVALID_TOPIC_EXCEPTION, "a topic's name has 1 to 200 letters, digits, '.', '_' or '-'"
        )
        self.wanted_topics.setdefault(topic, partition_count)
        await wait_until(lambda: f"{topic}-0" in self.replicas, BROKER_TIMEOUT)
        require(f"{topic}-0" in self.replicas, Code.LEADER_NOT_AVAILABLE)

    async def api_versions(self, request: Message) -> Message:
        """Answer a client's first request.  The client then uses the highest version that both sides know."""
        # We claim all versions from 0, because the client kcat does not compress otherwise.
        apis = [{"key": key, "min": 0, "max": max(api.versions)} for key, api in APIS.items()]
        return {"apis": apis, "error": Code.UNSUPPORTED_VERSION if request["version"] > 0 else 0}


def topic_of(partition: str) -> str:
    topic, _, _ = partition.rpartition("-")
    return topic


def partitions_in(request: Message) -> list[tuple[str, Message]]:
    """Return the name of each partition in a request, with the request's fields for it."""
    partitions = []
    for topic in request["topics"]:
        for fields in topic["partitions"]:
            partitions.append((f"{topic['name']}-{fields['index']}", fields))
    return partitions


async def for_each_partition(request: Message, handle: Callable[[str, Message], Awaitable[Message]]) -> Message:
    """Handle all partitions of a request at once.  The request, with the results written into it, becomes the response."""

    async def fill_in(partition: str, fields: Message) -> None:
        fields.update(await or_error(handle(partition, fields)))

    await asyncio.gather(*(fill_in(partition, fields) for partition, fields in partitions_in(request)))
    return {"topics": request["topics"]}


async def or_error(response: Awaitable[Message]) -> Message:
    """Return the response, or the fields that report its KafkaError."""
    try:
        return await response
    except KafkaError as error:
        if error.reason:
            say(f"refused with {error.code.name}: {error.reason}")
        return {"error": error.code, "error_message": error.reason}  # only CreateTopics has a field for the reason


# ---- 5. Consumer groups: each partition is read by one member.  When members come or go, the group *rebalances*:
#
#     1. The members learn of it from an error in reply to their heartbeats.
#     2. Each sends JoinGroup.  When all have, a new *generation* begins, and one member is named the group leader.
#     3. Each sends SyncGroup.  The group leader's request says who reads which partitions, and each gets its share.
#
# So a client assigns the partitions.  The broker passes subscriptions and assignments on without decoding them.


@dataclass
class Member:
    subscriptions: dict[str, bytes]  # one for each assignment strategy that the member knows, such as "range"
    session_timeout: float
    heard_at: float
    is_joining: bool = True


class Group:
    """The members of one consumer group, and the state of its rebalance."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.members: dict[str, Member] = {}
        self.generation = 0
        self.is_rebalancing = False  # true during steps 1 and 2
        self.join_response: Message = {}
        self.assignments: dict[str, bytes] = {}

    async def join(self, member_id: str, member: Member, timeout: float) -> Message:
        """Wait until all members have joined.  At the timeout, go on without the missing ones."""
        require(self.common_strategies(member), Code.INCONSISTENT_GROUP_PROTOCOL, "the members share no strategy")
        self.members[member_id] = member
        self.start_rebalance(f"{member_id} joins")
        generation = self.generation
        await wait_until(lambda: self.generation != generation or self.all_have_joined(), timeout)
        require(member_id in self.members, Code.UNKNOWN_MEMBER_ID)
        if self.generation == generation:  # the first request that gets here does this for all
            self.start_generation(group_leader=member_id)
        return self.join_response | {"member_id": member_id}

    def all_have_joined(self) -> bool:
        return all(each.is_joining for each in self.members.values())

    def common_strategies(self, member: Member) -> list[str]:
        """Return the assignment strategies of `member` that all other members know too."""
        others = self.members.values()
        return [name for name in member.subscriptions if all(name in other.subscriptions for other in others)]

    def start_rebalance(self, reason: str) -> None:
        say(f"group {self.name!r} rebalances: {reason}")
        self.is_rebalancing = True
        wake_waiters()

    def start_generation(self, group_leader: str) -> None:
        """End step 2: drop the members that have not joined, and prepare the response for the others."""
        self.members = {member_id: member for member_id, member in self.members.items() if member.is_joining}
        self.generation += 1
        self.is_rebalancing = False
        self.assignments = {}

        strategy = self.common_strategies(self.members[group_leader])[0]
        members = []
        for member_id, member in self.members.items():
            member.is_joining = False
            member.heard_at = clock.now()
            members.append({"member_id": member_id, "subscription": member.subscriptions[strategy]})
        self.join_response = dict(generation=self.generation, strategy=strategy, leader=group_leader, members=members)
        say(f"group {self.name!r}: generation {self.generation} has {list(self.members)}")
        wake_waiters()

    async def sync(self, member_id: str, generation: int, assignments: dict[str, bytes]) -> bytes:
        """Wait until the group leader has sent the assignments, and return that of this member."""
        member = self.check_in(member_id, generation)
        if member_id == self.join_response["leader"]:
            self.assignments = assignments
            wake_waiters()
        await wait_until(lambda: self.assignments or self.is_rebalancing, member.session_timeout)
        self.check_in(member_id, generation)  # another generation may have begun during the wait
        require(self.assignments and not self.is_rebalancing, Code.REBALANCE_IN_PROGRESS)
        return self.assignments.get(member_id, b"")

    def check_in(self, member_id: str, generation: int) -> Member:
        """Note a sign of life.  Fence off a member that has missed a rebalance, since others may have its partitions."""
        require(member_id in self.members, Code.UNKNOWN_MEMBER_ID)
        require(generation == self.generation, Code.ILLEGAL_GENERATION)
        self.members[member_id].heard_at = clock.now()
        return self.members[member_id]

    def remove(self, member_id: str, reason: str) -> None:
        if self.members.pop(member_id, None):
            self.start_rebalance(f"{member_id} {reason}")

    def remove_silent_members(self) -> None:
        for member_id, member in list(self.members.items()):
            if not member.is_joining and clock.now() - member.heard_at > member.session_timeout:
                self.remove(member_id, "is silent")


# ---- 6. The group coordinator
#
# A group "commits an offset" to remember how far it has read.  Each such offset is a record in OFFSETS_TOPIC, so it is
# replicated like any other record.  The broker that leads that topic's only partition coordinates all groups.  Members are
# only in its memory: after a failover they join again, and read again from their last committed offsets.


class Coordinator:
    """Answers the requests of consumer groups."""

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.groups: dict[tuple[int, str], Group] = {}  # by leader epoch and name, so each epoch starts empty

    @contextmanager
    def leading_offsets(self) -> Iterator[Leader]:
        """Yield our role as the leader of the offsets.  Any error of that partition makes the client look for us again."""
        try:
            yield self.broker.leader_of(f"{OFFSETS_TOPIC}-0")
        except KafkaError:
            raise KafkaError(Code.NOT_COORDINATOR) from None

    def group_of(self, request: Message) -> Group:
        with self.leading_offsets() as leader:
            leader.readable_end()  # raises until we know the committed offsets, which a new member asks for at once
            return self.groups.setdefault((leader.state.epoch, request["group"]), Group(request["group"]))

    async def find_coordinator(self, request: Message) -> Message:
        leader = self.broker.replicas[f"{OFFSETS_TOPIC}-0"].state.leader
        require(leader in self.broker.alive, Code.COORDINATOR_NOT_AVAILABLE)
        return self.broker.alive[leader]

    async def join_group(self, request: Message) -> Message:
        member_id = request["member_id"] or f"member-{secrets.token_hex(4)}"
        subscriptions = {each["name"]: each["subscription"] for each in request["strategies"]}
        member = Member(subscriptions, request["session_timeout_ms"] / 1000, heard_at=clock.now())
        return await self.group_of(request).join(member_id, member, request["rebalance_timeout_ms"] / 1000)

    async def sync_group(self, request: Message) -> Message:
        assignments = {each["member_id"]: each["assignment"] for each in request["assignments"]}
        group = self.group_of(request)
        return {"assignment": await group.sync(request["member_id"], request["generation"], assignments)}

    async def heartbeat(self, request: Message) -> Message:
        group = self.group_of(request)
        group.check_in(request["member_id"], request["generation"])
        require(not group.is_rebalancing, Code.REBALANCE_IN_PROGRESS)
        return {}

    async def leave_group(self, request: Message) -> Message:
        self.group_of(request).remove(request["member_id"], "leaves")
        return {}

    async def offset_commit(self, request: Message) -> Message:
        """Append a record for each of the group's offsets, and answer when the whole ISR has them."""

        async def commit(partition: str, fields: Message) -> Message:
            group = self.group_of(request)
            if request["member_id"] or group.members:  # a client that is no member may commit for an empty group
                group.check_in(request["member_id"], request["generation"])
            with self.leading_offsets() as leader:
                batch = batch_of_json([group.name, partition, fields["offset"]])
                await leader.produce(batch, acks_all=True, timeout=2 * MAX_LAG)
            return {}

        return await for_each_partition(request, commit)

    async def offset_fetch(self, request: Message) -> Message:
        """Return the group's offset in each partition, or -1.  The log is read from its start, so the last commit wins."""
        require(request["topics"] is not None, Code.INVALID_REQUEST, "name the partitions whose offsets you want")
        with self.leading_offsets() as leader:
            commits = map(json_of_batch, leader.log.read(0, leader.readable_end(), max_bytes=sys.maxsize))
        latest = {partition: offset for group, partition, offset in commits if group == request["group"]}
        for partition, fields in partitions_in(request):
            fields["offset"] = latest.get(partition, -1)
        return {"topics": request["topics"]}


# ---- 7. The wire.  A frame is a size of four bytes, a header, and the fields of a request or a response.


class Api(NamedTuple):
    handler: str  # the name of the method that answers
    versions: list[int]
    request: str
    response: str


def per_partition(fields: str) -> str:
    return f" topics:[ name:str partitions:[ index:i32 {fields} ] ] "


# `name:[ ... ]` is an array.  Arrays, strings and bytes have their length before them, and -1 means null.
REQUEST_HEADER = "api_key:i16 version:i16 correlation_id:i32 client_id:str"
MEMBER = "group:str generation:i32 member_id:str "
APIS = {  # by the `api_key` of the header
    0: Api("produce", [3],
           "transactional_id:str acks:i16 timeout_ms:i32" + per_partition("records:bytes"),
           per_partition("error:i16 offset:i64 timestamp:i64") + "throttle_ms:i32"),
    1: Api("fetch", [4],
           "replica_id:i32 max_wait_ms:i32 min_bytes:i32 max_bytes:i32 isolation_level:i8"
           + per_partition("offset:i64 max_bytes:i32"),
           "throttle_ms:i32"
           + per_partition("error:i16 high_watermark:i64 last_stable_offset:i64 aborted:[ ] records:bytes")),
    2: Api("list_offsets", [1],
           "replica_id:i32" + per_partition("timestamp:i64"),
           per_partition("error:i16 timestamp:i64 offset:i64")),
    3: Api("metadata", [4],
           "topics:[ name:str ] auto_create:i8",
           "throttle_ms:i32 brokers:[ node_id:i32 host:str port:i32 rack:str ] cluster_id:str controller_id:i32 "
           "topics:[ error:i16 name:str is_internal:i8 "
           "partitions:[ error:i16 index:i32 leader:i32 replicas:[ id:i32 ] isr:[ id:i32 ] ] ]"),
    8: Api("offset_commit", [2],
           MEMBER + "retention_ms:i64" + per_partition("offset:i64 metadata:str"),
           per_partition("error:i16")),
    9: Api("offset_fetch", [2],
           "group:str" + per_partition(""),
           per_partition("offset:i64 metadata:str error:i16") + "error:i16"),
    10: Api("find_coordinator", [0], "group:str", "error:i16 node_id:i32 host:str port:i32"),
    11: Api("join_group", [2],
            "group:str session_timeout_ms:i32 rebalance_timeout_ms:i32 member_id:str protocol_type:str "
            "strategies:[ name:str subscription:bytes ]",
            "throttle_ms:i32 error:i16 generation:i32 strategy:str leader:str member_id:str "
            "members:[ member_id:str subscription:bytes ]"),
    12: Api("heartbeat", [0], MEMBER, "error:i16"),
    13: Api("leave_group", [0], "group:str member_id:str", "error:i16"),
    14: Api("sync_group", [0], MEMBER + "assignments:[ member_id:str assignment:bytes ]", "error:i16 assignment:bytes"),
    18: Api("api_versions", [0], "", "error:i16 apis:[ key:i16 min:i16 max:i16 ]"),
    19: Api("create_topics", [2, 3, 4],
            "topics:[ name:str partition_count:i32 replication_factor:i16 assignments:[ index:i32 brokers:[ id:i32 ] ] "
            "configs:[ name:str value:str ] ] timeout_ms:i32 validate_only:i8",
            "throttle_ms:i32 topics:[ name:str error:i16 error_message:str ]"),
    22: Api("init_producer_id", [0],
            "transactional_id:str timeout_ms:i32",
            "throttle_ms:i32 error:i16 producer_id:i64 epoch:i16"),
}  # fmt: skip

INTEGERS = {"i8": ">b", "i16": ">h", "i32": ">i", "i64": ">q"}
Schema = str | list["Schema"] | dict[str, "Schema"]  # a plain type, an array of one schema, or named fields


def parse_schema(layout: str) -> Schema:
    """Turn a layout such as `name:str ids:[ id:i32 ]` into {"name": "str", "ids": [{"id": "i32"}]}."""
    words = iter(layout.split())

    def fields_until_bracket() -> Schema:
        fields: dict[str, Schema] = {}
        for word in words:  # the nested calls take their words from the same iterator
            if word == "]":
                break
            name, kind = word.split(":")
            fields[name] = [fields_until_bracket()] if kind == "[" else kind
        return fields

    return fields_until_bracket()


def decode(schema: Schema, source: BytesIO) -> Any:
    """Read one value.  A null array becomes None, and null strings and bytes become empty."""
    match schema:
        case dict():
            return {name: decode(kind, source) for name, kind in schema.items()}
        case list():
            length = decode("i32", source)
            return None if length < 0 else [decode(schema[0], source) for _ in range(length)]
        case "str":
            length = max(0, decode("i16", source))
            return source.read(length).decode()
        case "bytes":
            length = max(0, decode("i32", source))
            return source.read(length)
        case _:
            size = struct.calcsize(INTEGERS[schema])
            (number,) = struct.unpack(INTEGERS[schema], source.read(size))
            return number


def encode(schema: Schema, value: Any) -> bytes:
    """Encode a value.  A field that a response lacks is sent as zero or empty, and an `error` of zero means success."""
    match schema:
        case dict():
            return b"".join(encode(kind, value.get(name)) for name, kind in schema.items())
        case list():
            items = [encode(schema[0], item) for item in value or []]
            return encode("i32", len(items)) + b"".join(items)
        case "str":
            text: bytes = (value or "").encode()
            return encode("i16", len(text)) + text
        case "bytes":
            data: bytes = value or b""
            return encode("i32", len(data)) + data
        case _:
            return struct.pack(INTEGERS[schema], value or 0)


# A batch has the same bytes on the wire and on disk.  Its header has the offset, the length of all that follows the length,
# the leader epoch, 27 bytes that we skip, the two parts of `producer`, the sequence number, and the number of records.
BATCH_HEADER = struct.Struct(">q i i 27x q h i i")
LENGTH_ENDS_AT = 12


def decode_batches(data: bytes) -> list[Batch]:
    """Return the whole batches at the start of `data`."""
    batches = []
    start = 0
    while start + BATCH_HEADER.size <= len(data):
        offset, length, epoch, producer_id, producer_epoch, sequence, count = BATCH_HEADER.unpack_from(data, start)
        end = start + LENGTH_ENDS_AT + length
        is_whole = start + BATCH_HEADER.size <= end <= len(data)
        if count < 1 or not is_whole:
            break
        batches.append(Batch(offset, epoch, count, (producer_id, producer_epoch), sequence, data[start:end]))
        start = end
    return batches


def encode_batches(batches: list[Batch]) -> bytes:
    """Write each batch's offset and epoch into its bytes.  The producer's checksum does not cover those fields."""
    pieces = []
    for batch in batches:
        stamp = struct.pack(">q i i", batch.offset, len(batch.data) - LENGTH_ENDS_AT, batch.epoch)
        pieces += [stamp, batch.data[len(stamp) :]]
    return b"".join(pieces)


def batch_of_json(value: object) -> Batch:
    """Return a batch for OFFSETS_TOPIC.  No client reads it, so its one record can be JSON."""
    header = BATCH_HEADER.pack(0, 0, 0, -1, -1, -1, 1)  # no producer, one record; `encode_batches` fills in the zeros
    data = header + json.dumps(value).encode()
    return Batch(offset=0, epoch=0, count=1, producer=(-1, -1), sequence=-1, data=data)


def json_of_batch(batch: Batch) -> Any:
    return json.loads(batch.data[BATCH_HEADER.size :])


async def read_frame(reader: StreamReader) -> bytes:
    size = int.from_bytes(await reader.readexactly(4))
    if size > MAX_FRAME_BYTES:
        raise ValueError(f"a frame of {size} bytes")
    return await reader.readexactly(size)


class Peer:
    """A connection to another node, for one call at a time.  Between our own nodes, a frame holds JSON."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.streams: tuple[StreamReader, StreamWriter] | None = None

    async def call(self, **arguments: object) -> Message | None:
        """Call the node's `serve_peer`.  Return None after an error or a timeout; the call may still take effect."""
        try:
            async with asyncio.timeout(BROKER_TIMEOUT):
                self.streams = self.streams or await asyncio.open_connection(HOST, self.port)
                reader, writer = self.streams
                writer.write(encode("bytes", json.dumps(arguments).encode()))
                reply: Message = json.loads(await read_frame(reader))
                return None if "error" in reply else reply
        except OSError, EOFError, ValueError:
            if self.streams:
                _, writer = self.streams
                writer.close()  # otherwise a late reply would be taken for that of the next call
            self.streams = None
            return None


async def respond(node: Broker | Controller, frame: bytes) -> bytes | None:
    """Decode a request, call its handler, and return the encoded response."""
    if frame.startswith(b"{"):  # JSON, so it comes from one of our own nodes
        reply = await or_error(node.serve_peer(**json.loads(frame)))
        return json.dumps(reply).encode()
    if isinstance(node, Controller):
        raise ValueError("this is the controller, and clients must connect to a broker")

    source = BytesIO(frame)
    header = decode(parse_schema(REQUEST_HEADER), source)
    api = APIS.get(header["api_key"])
    # ApiVersions is answered in any version, because the client cannot know our versions yet.
    if api is None or (header["version"] not in api.versions and api.handler != "api_versions"):
        raise ValueError(f"unsupported request {header}")  # without its schema we cannot even encode an error
    request = header | decode(parse_schema(api.request), source)

    handler = getattr(node, api.handler, None) or getattr(node.coordinator, api.handler)
    response = await or_error(handler(request))
    if request.get("acks") == 0:  # this producer wants no response, so only a closed connection tells it of an error
        if any("error" in fields for _, fields in partitions_in(response)):
            raise ValueError("a batch with acks=0 was refused")  # the producer then asks again who leads
        return None
    return encode("i32", header["correlation_id"]) + encode(parse_schema(api.response), response)


async def serve(node: Broker | Controller, reader: StreamReader, writer: StreamWriter) -> None:
    """Answer the requests of one connection, one after the other."""
    with closing(writer), suppress(OSError, EOFError):
        try:
            while True:
                frame = await read_frame(reader)
                if response := await respond(node, frame):
                    writer.write(encode("bytes", response))
                    await writer.drain()
        except (ValueError, TypeError, KeyError, struct.error) as error:
            say(f"closing a connection: {error!r}")


# ---- 8. Starting

TRY_IT = """
The first node is the controller, and the others are brokers 1, 2 and so on.  In another terminal, use the
client kcat to produce ten records, to list the leaders, and to consume in a group:
    seq 10 | kcat -b 127.0.0.1:{1},127.0.0.1:{2} -P -t orders -p 0
    kcat -b 127.0.0.1:{1},127.0.0.1:{2} -L
    kcat -b 127.0.0.1:{1},127.0.0.1:{2} -G packers -X auto.offset.reset=earliest -e orders
Then kill the leader of partition 0, and repeat all three.  Restart it, and watch it return to the ISR.
Records, leaders and the group's offsets outlast this run.  To begin afresh, stop it and delete {folder}/kafka-*.
"""


async def run_node(port: int, folder: Path, peers: list[int]) -> None:
    listener = socket.create_server((HOST, port))  # first, so that a second start fails before it touches the files
    folder.mkdir(parents=True, exist_ok=True)
    node_id = peers.index(port)
    brokers = list(range(1, len(peers)))
    node = Controller(folder, brokers) if node_id == 0 else Broker(node_id, folder, peers)
    async with asyncio.TaskGroup() as tasks:
        if isinstance(node, Broker):
            tasks.create_task(node.heartbeat_forever(tasks))
            say("waiting for the controller")
            while not node.replicas:  # or we would tell clients that their topics do not exist
                await state_changed.wait()
        server = await asyncio.start_server(lambda reader, writer: serve(node, reader, writer), sock=listener)
        say(f"ready as broker {node_id}" if node_id else "ready as the controller")
        await server.serve_forever()


def run_cluster(folder: Path, peers: list[int]) -> None:
    """Run each node as a process, until Ctrl-C or until one of them exits with an error."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as cleanup, suppress(KeyboardInterrupt):
        nodes = []
        for port in peers:
            arguments = ["--port", port, "--dir", folder / f"kafka-{port}", "--peers", *peers]
            command = [sys.executable, sys.argv[0], *map(str, arguments)]
            nodes.append(subprocess.Popen(command))
            cleanup.callback(nodes[-1].kill)
            print(f"[{port}] to kill: kill -9 {nodes[-1].pid}    to restart: {shlex.join(command)}")
        print(TRY_IT.format(*peers, folder=folder), flush=True)
        while all(node.poll() != 1 for node in nodes):  # 1 means an error; a killed node has another exit code
            time.sleep(0.2)
        sys.exit(1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--port", type=int, help="run only the node with this port")
    parser.add_argument("--dir", type=Path, help="the folder for the data")
    parser.add_argument("--peers", type=int, nargs="+", help="the ports of all nodes; the first is the controller")
    options = parser.parse_args()
    peers = options.peers or [9400, 9401, 9402, 9403]
    has_duplicates = len(set(peers)) < len(peers)
    if len(peers) < 3 or has_duplicates or options.port not in (None, *peers):
        parser.error("--peers needs at least 3 different ports, and --port must be one of them")
    if options.port is None:
        return run_cluster(options.dir or Path("nano-data"), peers)
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # there is no graceful shutdown: every stop is a crash
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format=f"[{options.port}] %(message)s")
    try:
        asyncio.run(run_node(options.port, options.dir or Path(f"nano-data/kafka-{options.port}"), peers))
    except (OSError, OverflowError, ValueError) as error:
        sys.exit(f"[{options.port}] cannot start: {error}")


if __name__ == "__main__":
    main()
