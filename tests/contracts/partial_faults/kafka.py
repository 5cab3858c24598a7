"""A Kafka cluster under a lasting fault."""

import asyncio
import struct
import time
from contextlib import closing
from functools import partial
from itertools import count

from chaos import simulated_servers as servers
from chaos.kafka import wire
from chaos.kafka.transactions.wire import Session
from chaos.planted import Change
from minikafka.network.controller_channel import ControllerChannel
from minikafka.replication.partition import Partition
from minikafka.wire.errors import ErrorCode
from tests.contracts.partial_faults.frame import Row, System, until

REQUEST_TIMEOUT_MS = 30_000  # the default of Kafka's clients
SPREAD_S = 10
TRANSACTION_LOG = "__transaction_state"
NOT_YET = (ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.REQUEST_TIMED_OUT)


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

    async def ask(self, host, key, body, version=None):
        with closing(wire.Connection(await asyncio.open_connection(host, 9092), "contract")) as connection:
            return await connection.ask(key, body, self.timeout_s, version)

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
    """A Kafka cluster of five nodes, in which A, B and D have the replicas.

    The controller is another node, so a test can cut the links between the replicas and leave those to the controller.
    """

    letters = "CABDE"
    replicas = "ABD"


class Transactions(Kafka):
    """A is the transaction coordinator at first.  The producers tA and tB write to the partitions of A and of B."""

    timeout_s = 60
    rest_s = 4

    async def start(self, world, arguments):
        await super().start(world, arguments)
        await self.create_assigned(TRANSACTION_LOG, ["ABC"])
        await asyncio.sleep(1)
        return {"tA": partial(self.transact, 0), "tB": partial(self.transact, 1)}

    async def transact(self, index):
        """Start a producer, and commit one record."""
        place = "t", index
        session = Session(f"producer-{index}", protocol=2)
        error, identity = await self.ask_leader((TRANSACTION_LOG, 0), session.init(60_000))
        if error:
            return name_of(error)
        session = Session(session.name, session.protocol, *identity)
        produce = session.produce(place, [(b"k", b"x")], 0, int(time.time() * 1000))
        error, _ = await self.ask_leader(place, produce)
        if not error:
            error, _ = await self.ask_leader((TRANSACTION_LOG, 0), session.end(commit=True))
        return name_of(error)

    async def ask_leader(self, place, request):
        """Return the error and the result of a request.  Repeat it as a client does, while the error means "not yet"."""
        deadline = time.monotonic() + REQUEST_TIMEOUT_MS / 1000
        while True:
            host = self.cluster.leader(*place) or self.controller()
            error, result = request.read(await self.ask(host, request.key, request.body, request.version))
            if error not in NOT_YET or time.monotonic() > deadline:
                return error, result
            await asyncio.sleep(1)


HEALTHY = "controller C, brokers ABC, A/ABC B/ABC C/ABC"
IN_SYNC = "controller ., brokers ABC, ./ABC ./ABC ./ABC"  # the leaders may have moved when the fault began
WITHOUT_A = "controller C, brokers BC, B/BC B/BC C/BC"
APART = "controller C, brokers ABC, A/AC B/BC C/ABC"
NO_CONTROLLER = "reaches no active controller"
SLOW_CONTROLLER = "Controller . is slow"
LATE_LEADER = "does not answer the fetches"
LONG_SESSION = "--broker.session.timeout.ms 9000"
SHORT_LAG = "--replica.lag.time.max.ms 10000"  # so that the writes from before the ISR shrinks end before the count
BELOW_MINIMUM = f"A|B --min.insync.replicas 3 {SHORT_LAG}"
"""Below the minimum, Apache Kafka 4.1.1 answers NOT_ENOUGH_REPLICAS too."""
UNVERIFIED = {"tB": "NOT_ENOUGH_REPLICAS"}
"""B cannot ask the coordinator, and refuses as Kafka's `ReplicaManager` does.  So A stays in sync with B."""

ROWS = [
    Row(Kafka, "", HEALTHY),
    Row(Kafka, "A|B", APART, LATE_LEADER),
    Row(Kafka, "A>B", APART, LATE_LEADER),
    Row(Kafka, "A|C", WITHOUT_A, NO_CONTROLLER),
    Row(Kafka, "A>C", WITHOUT_A, NO_CONTROLLER),
    Row(Kafka, "C>A", WITHOUT_A, NO_CONTROLLER),
    Row(Kafka, "A~B=1.5", HEALTHY, LATE_LEADER),
    Row(Kafka, "A~B=3", HEALTHY, LATE_LEADER),
    Row(Kafka, "A~C=0.3", HEALTHY),
    Row(Kafka, "A~C=0.5", IN_SYNC, SLOW_CONTROLLER),
    Row(Kafka, "A~C=0.8", IN_SYNC, SLOW_CONTROLLER, in_ci=True),
    Row(Kafka, "A~C=1.2", IN_SYNC, SLOW_CONTROLLER),
    Row(Kafka, "A~C=1.3", WITHOUT_A, NO_CONTROLLER, in_ci=True),  # a round trip is just longer than a session
    Row(Kafka, "A~B=1 A~C=1", IN_SYNC, SLOW_CONTROLLER),
    Row(Kafka, "A~B=3 A~C=3", WITHOUT_A, NO_CONTROLLER),
    Row(Kafka, f"A~C=3 {LONG_SESSION}", IN_SYNC, SLOW_CONTROLLER),
    Row(Kafka, "C~A=1 C~B=1", IN_SYNC, SLOW_CONTROLLER),
    Row(Kafka, "C~A=3 C~B=3", "controller [AB], brokers AB, A/AB B/AB A/AB", NO_CONTROLLER),
    Row(Kafka, "A*20", HEALTHY),
    Row(Kafka, "C*1", IN_SYNC),
    Row(Kafka, "C*20", IN_SYNC),
    Row(Kafka, "A*1 B*1 C*1 --controller.quorum.election.timeout.ms 3000", HEALTHY),
    Row(Kafka5, "A|C", "controller C, brokers BCDE, B/BD B/BD D/BD", NO_CONTROLLER),
    Row(
        Kafka5,
        f"A|B A|D {SHORT_LAG}",
        "controller C, brokers ABCDE, A/A B/BD D/BD",
        LATE_LEADER,
        errors={"pA": "NOT_ENOUGH_REPLICAS"},
    ),
    Row(
        Kafka,
        BELOW_MINIMUM,
        APART,
        LATE_LEADER,
        errors={"pA": "NOT_ENOUGH_REPLICAS", "pB": "NOT_ENOUGH_REPLICAS"},
        in_ci=True,
    ),
    Row(Transactions, "", HEALTHY),
    Row(Transactions, "A|C", WITHOUT_A, NO_CONTROLLER),
    Row(Transactions, f"A|B {SHORT_LAG}", ".*, A/AC B/ABC C/ABC", LATE_LEADER, UNVERIFIED),
    Row(Transactions, f"B>A {SHORT_LAG}", ".*, A/AC B/ABC C/ABC", LATE_LEADER, UNVERIFIED),
    Row(Transactions, "A~C=0.8", IN_SYNC, SLOW_CONTROLLER),
    Row(Transactions, "A~B=1.5", HEALTHY, LATE_LEADER, in_ci=True),
    Row(Transactions, "A~B=2.6", HEALTHY, LATE_LEADER),
    Row(Transactions, "A*20", HEALTHY),
]

PLANTED_BUGS = [
    (
        "Kafka A~C=0.8",
        Change(ControllerChannel._ask, "self._round_trips.timeout_s(voter, try_s)", "try_s"),
        "unknown to A|The decisions go on",
    ),
    (
        f"Kafka {BELOW_MINIMUM}",
        Change(Partition.expand_isr, "== self.log.log_end_offset", "!= NOT_KNOWN"),
        "The decisions go on",
    ),
]
