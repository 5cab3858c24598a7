"""A Kafka cluster under a lasting fault."""

import asyncio
import struct
import time
from contextlib import closing
from functools import partial
from itertools import count

from lab.faults import simulated_servers as servers
from lab.faults.kafka import wire
from minikafka.wire.errors import ErrorCode
from tests.contracts.partial_faults.frame import Row, System, until

REQUEST_TIMEOUT_MS = 30_000  # the default of Kafka's clients
SPREAD_S = 10


def name_of(error):
    return ErrorCode(error).name if error else None


class Kafka(System):
    """C is the active controller.  A, B and C lead one partition each at first, and pA, pB and pC write to these."""

    letters = "CAB"
    replicas = "ABC"
    decision = "(?i)fenced|of sync|in sync|now leads|of term"
    timeout_s = 45

    async def start(self, world, arguments):
        self.cluster = servers.Kafka(world, len(self.letters), arguments)
        await until(self.cluster.is_ready)
        controller = self.cluster.leader()
        hosts = sorted(self.cluster.hosts, key=lambda host: host != controller)
        self.roles = dict(zip(self.letters, hosts, strict=True))
        self.ids = {role: int(host[-1]) for role, host in self.roles.items()}
        self.numbers = count()
        await self.create_assigned("t", [self.replicas[index:] + self.replicas[:index] for index in range(3)])
        await asyncio.sleep(1)
        await self.status()
        producers = {f"p{role}": partial(self.produce, index) for index, role in enumerate(self.replicas)}
        return {**producers, "admin": self.create_topic}

    def controller(self):
        return self.cluster.leader() or self.roles["B"]

    def named(self, ids):
        return "".join(sorted(role for role, number in self.ids.items() if number in ids)) or "-"

    async def ask(self, host, key, body):
        with closing(wire.Connection(await asyncio.open_connection(host, 9092), "contract")) as connection:
            return await connection.ask(key, body, self.timeout_s)

    async def metadata(self, host, topic):
        return wire.metadata(await self.ask(host, wire.METADATA, wire.metadata_request(topic)))

    async def create_assigned(self, topic, assignment):
        """Create a topic.  `assignment` has the letters of each partition's three replicas."""
        body = struct.pack(">i", 1) + wire.string(topic) + struct.pack(">ihi", -1, -1, len(assignment))
        for index, roles in enumerate(assignment):
            body += struct.pack(">5i", index, 3, *(self.ids[role] for role in roles))
        body += struct.pack(">iib", 0, REQUEST_TIMEOUT_MS, 0)
        error, reason = wire.create_topics(await self.ask(self.controller(), wire.CREATE_TOPICS, body))
        assert not error, reason

    async def create_topic(self):
        """Create a topic.  After SPREAD_S, each broker to which clients are sent must know it."""
        topic = f"new-{next(self.numbers)}"
        request = wire.create_topics_request(topic, 1, 1, {}, REQUEST_TIMEOUT_MS)
        error, _ = wire.create_topics(await self.ask(self.controller(), wire.CREATE_TOPICS, request))
        if error:
            return name_of(error)
        await asyncio.sleep(SPREAD_S)
        brokers, _ = await self.metadata(self.controller(), topic)
        for number, host in brokers.items():
            _, partitions = await self.metadata(host, topic)
            if not partitions:
                return f"unknown to {self.named([number])}"
        return None

    async def produce(self, index):
        leader = self.partitions[index].leader
        if leader < 0:
            return "LEADER_NOT_AVAILABLE"
        batch = wire.batch_of([b"x"], int(time.time() * 1000))
        request = wire.produce_request("t", index, batch, REQUEST_TIMEOUT_MS)
        error, _ = wire.produce(await self.ask(f"kafka-{leader}", wire.PRODUCE, request))
        return name_of(error)

    async def status(self):
        """Return the controller, the unfenced brokers, and the leader and the ISR of each partition."""
        host = self.controller()
        brokers, self.partitions = await self.metadata(host, "t")
        shown = [f"{self.named([each.leader])}/{self.named(each.isr)}" for each in self.partitions.values()]
        return f"controller {self.named([int(host[-1])])}, brokers {self.named(brokers)}, {' '.join(shown)}"


class Kafka5(Kafka):
    """Of five nodes, A, B and D hold the partitions.  So they can lose each other, and still reach the controller."""

    letters = "CABDE"
    replicas = "ABD"


HEALTHY = "controller C, brokers ABC, A/ABC B/ABC C/ABC"
ROWS = [
    Row(Kafka, "", HEALTHY),
    Row(Kafka, "A|B", "controller C, brokers ABC, A/AC B/BC C/ABC", "out of sync", in_ci=True),
    Row(Kafka5, "A|C", "controller C, brokers BCDE, B/BD B/BD D/BD", "reaches no active controller"),
]
