"""The state of a Kafka cluster, read through Kafka's own protocol.

    every broker          the offset of its metadata, its groups, its full disks, and the log end of each replica
    every controller      whether it is the active one
    the freshest broker   the brokers and the partitions; a broker that is isolated has older metadata
    every leader          the high watermarks

All nodes are asked at the same time.  A node that fails is left out of the later steps, so it is waited for only once.

A *voter* is a controller, and one of the voters is the *active* one.  A *move* is the reassignment of a partition.
Throughout, `timeout_s` is the timeout of each request, and `dialler` opens the connections, with TLS and SASL if needed.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import closing, suppress
from typing import Any, NamedTuple

from minikafka.client.admin import BROKER
from minikafka.client.cluster import Address, parse_bootstrap
from minikafka.client.connection import ClientConnection, connect
from minikafka.client.consumer import Consumed, Fetched, records_of
from minikafka.client.offsets import EARLIEST, LATEST, TopicPartition
from minikafka.network.controller_channel import wrap
from minikafka.network.peer_link import dial
from minikafka.records.batch import BadBatch
from minikafka.security.sockets import UNPROTECTED, Dialler, NotAdmitted
from minikafka.wire.apis import APIS
from minikafka.wire.compile import decode
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.cluster import (
    ApiVersionsRequest,
    DescribeLogDirsRequest,
    DescribeQuorumRequest,
    DescribeQuorumResponse,
)
from minikafka.wire.messages.configs import DescribeConfigsRequest
from minikafka.wire.messages.controller import EnvelopeRequest
from minikafka.wire.messages.fetch import FetchRequest, ListOffsetsRequest
from minikafka.wire.messages.groups import ConsumerGroupDescribeRequest, DescribeGroupsRequest, ListGroupsRequest
from minikafka.wire.messages.metadata import DescribeClusterRequest, MetadataRequest, MetadataResponse
from minikafka.wire.messages.offsets import OffsetFetchRequest
from minikafka.wire.messages.topics import ListPartitionReassignmentsRequest

CONSUMER = -1
DEBUGGER = -2
"""The replica ids for ListOffsets.  A consumer gets the high watermark, and a debugger gets the end of the log."""
METADATA = "__cluster_metadata"  # the topic of the controllers' own log
GROUPS_MAX = 20  # of each broker, unless the caller's limit is higher
FETCH_BYTES = 256 * 1024
TEXT_BYTES = 200  # of each key and value

Status = dict[str, Any]


class _Cached(NamedTuple):
    """A response that depends only on a broker's metadata."""

    metadata_version: tuple[str, int]  # the cluster's id, and the offset of the broker's metadata
    response: Any


_cache: dict[tuple[Address, type], _Cached] = {}
"""The last such response of each broker to each kind of request.  Describing 3,000 partitions is costly."""


def read(
    addresses: Sequence[str],
    timeout_s: float = 1.0,
    limit: int = 100,
    topic: str | None = None,
    dialler: Dialler = UNPROTECTED,
) -> Status:
    """Return the brokers, the voters, the controller, the first `limit` partitions, the groups, and totals.

    The partitions are those of `topic`, or of all topics except Kafka's internal ones.  What no node has told is None.
    `groups_unknown` lists the brokers whose groups may be missing.
    Raises ConnectionError if no broker answers.
    """
    return asyncio.run(reading(addresses, timeout_s, limit, topic, dialler))


async def reading(
    addresses: Sequence[str], timeout_s: float, limit: int, topic: str | None = None, dialler: Dialler = UNPROTECTED
) -> Status:
    """Return the same as `read`, on the running loop."""
    with closing(Nodes(timeout_s, dialler)) as nodes:
        await nodes.find(addresses)
        voters_known = await voters_by_broker(nodes)
        controller, status = await asyncio.gather(active_controller(nodes), cluster_of(nodes, limit, topic))

        # Only the active controller knows the moves, and a moving partition always has a replica that is out of sync.
        moves = {}
        if controller and status["totals"]["under_replicated"]:
            moves = await moves_of(nodes, controller["id"])
        for row in status["partitions"]:
            adding, removing = moves.get((row["topic"], row["index"]), ([], []))
            row["adding"] = adding
            row["removing"] = removing
        counted_moves = [name for name, _ in moves if not topic or name == topic]
        status["totals"]["moving"] = len(counted_moves)

        return {"controller": controller, "voters": _voter_rows(voters_known), **status}


def _voter_rows(voters_known: dict[int, dict[int, str]]) -> list[Status]:
    """Return the id and the address of each voter, from what each broker knows.  A single voter is not listed."""
    addresses: dict[int, str] = {}
    for voters in voters_known.values():
        addresses.update(voters)
    # A node knows its own address best, because the others may reach it through relays.
    for broker, voters in voters_known.items():
        if broker in voters:
            addresses[broker] = voters[broker]
    if len(addresses) <= 1:
        return []
    return [{"id": voter, "address": address} for voter, address in sorted(addresses.items())]


def controller_state(address: str, timeout_s: float = 1.0, dialler: Dialler = UNPROTECTED) -> str | None:
    """Return why the controller at `address` does not vote, "" if it votes, or None if it does not answer."""
    response = asyncio.run(ask_controller(parse_bootstrap(address)[0], quorum_request(), timeout_s, dialler))
    return None if response is None else response.error_message or ""


def last_records(
    addresses: Sequence[str], topic: str, count: int = 10, timeout_s: float = 1.0, dialler: Dialler = UNPROTECTED
) -> list[Status]:
    """Return the newest `count` committed records of a topic, oldest first.  Raises ConnectionError."""

    async def fetch_tails() -> list[Consumed]:
        with closing(Nodes(timeout_s, dialler)) as nodes:
            await nodes.find(addresses)
            matching = [each for each in await nodes.topics() if each.name == topic]
            fetches = [tails_of(nodes, broker, each, count) for each in matching for broker in nodes.brokers]
            tails = await asyncio.gather(*fetches)
            return [record for tail in tails for record in tail]

    def text(data: bytes | None) -> str | None:
        return None if data is None else bytes(data[:TEXT_BYTES]).decode(errors="backslashreplace")

    records = sorted(asyncio.run(fetch_tails()), key=lambda record: (record.timestamp_ms, record.offset))
    return [
        {
            "partition": record.partition,
            "offset": record.offset,
            "timestamp_ms": record.timestamp_ms,
            "key": text(record.key),
            "value": text(record.value),
        }
        for record in records[-count:]
    ]


class Nodes:
    """A connection to each node that answers.  Unlike a client, it never retries, since a failure is a result here."""

    def __init__(self, timeout_s: float, dialler: Dialler = UNPROTECTED) -> None:
        self.timeout_s = timeout_s
        self.dialler = dialler
        self._refusal = ""  # why TLS or authentication failed
        self.brokers: dict[int, Any] = {}  # as DescribeCluster lists them, with the fenced ones
        self.groups_unknown: set[int] = set()  # the brokers that may coordinate groups, and have not told them all
        self.zookeeper_controller: int | None = None  # only Apache Kafka before 4.0 can have one
        self._connections: dict[Address, ClientConnection | None] = {}  # None if the attempt has failed
        self._metadata_offsets: dict[Address, int] = {}  # of the nodes that answer; the highest is the freshest
        self._cluster_id = ""

    def close(self) -> None:
        for connection in self._connections.values():
            if connection is not None:
                connection.close()

    async def ask(self, node: int | Address, request: Any) -> Any:
        """Return the response of the broker with that id, or of the node at that address.  Return None if it fails."""
        address = self.address_of(node) if isinstance(node, int) else node
        with suppress(OSError, KafkaError):
            if address not in self._connections:
                self._connections[address] = None  # so that a failed attempt is not repeated
                self._connections[address] = await self._connect(address)
            if (connection := self._connections[address]) is not None:
                return await connection.ask(request, self.timeout_s)
        return None

    async def _connect(self, address: Address) -> ClientConnection:
        try:
            return await connect(*address, "mini-status", lambda _: None, self.timeout_s, self.dialler)
        except NotAdmitted as error:
            self._refusal = f": {error}"
            raise

    def address_of(self, broker: int) -> Address:
        return self.brokers[broker].host, self.brokers[broker].port

    def answers(self, broker: int) -> bool:
        """Return whether `broker` has answered its first request."""
        return self.address_of(broker) in self._metadata_offsets

    async def find(self, addresses: Sequence[str]) -> None:
        """Connect to `addresses`, and to the further brokers that they name.  Raises ConnectionError."""
        bootstrap = set(parse_bootstrap(",".join(addresses)))
        await asyncio.gather(*map(self._learn_metadata_offset, bootstrap))
        described = await self._ask_freshest(self.ask, DescribeClusterRequest(include_fenced_brokers=True))
        self._cluster_id = described.cluster_id
        if self._use_zookeeper() and described.controller_id >= 0:  # with Raft, this id is that of a random broker
            self.zookeeper_controller = described.controller_id
        self.brokers = {each.broker_id: each for each in sorted(described.brokers, key=lambda each: each.broker_id)}
        further = {(each.host, each.port) for each in described.brokers} - self._connections.keys()
        await asyncio.gather(*map(self._learn_metadata_offset, further))

    def _use_zookeeper(self) -> bool:
        """Return whether the brokers have ZooKeeper in place of Raft.  Then none of them offers DescribeQuorum."""
        connections = [each for each in self._connections.values() if each is not None]  # an idle one is false
        return not any(DescribeQuorumRequest.__api_key__ in each.versions for each in connections)

    async def topics(self) -> list[MetadataResponse.Topic]:
        """Return all topics, sorted by name.  Raises ConnectionError."""
        response = await self._ask_freshest(self.recall, MetadataRequest(topics=None, allow_auto_topic_creation=False))
        return sorted((each for each in response.topics if each.partitions), key=lambda each: each.name)

    async def recall(self, address: Address, request: Any) -> Any:
        """Return a broker's earlier response to this kind of request if its metadata is still the same, or else ask."""
        key = (address, type(request))
        metadata_version = (self._cluster_id, self._metadata_offsets[address])
        cached = _cache.get(key)
        if cached is not None and cached.metadata_version == metadata_version:
            return cached.response
        response = await self.ask(address, request)
        if response:
            _cache[key] = _Cached(metadata_version, response)
        return response

    async def _learn_metadata_offset(self, address: Address) -> None:
        """Ask a node for the offset of its metadata, which ApiVersions reports as the epoch of its features."""
        request = ApiVersionsRequest(client_software_name="mini", client_software_version="1")
        if response := await self.ask(address, request):
            self._metadata_offsets[address] = response.finalized_features_epoch

    async def _ask_freshest(self, ask: Callable[[Address, Any], Awaitable[Any]], request: Any) -> Any:
        """Return the response of the broker with the newest metadata that answers.  Raises ConnectionError."""
        freshest_first = sorted(self._metadata_offsets, key=lambda each: (-self._metadata_offsets[each], each))
        for address in freshest_first:
            if response := await ask(address, request):
                return response
        addresses = ", ".join(f"{host}:{port}" for host, port in sorted(self._connections))
        raise ConnectionError(f"no broker answers at {addresses}{self._refusal}")


async def voters_by_broker(nodes: Nodes) -> dict[int, dict[int, str]]:
    """Return, for each broker that answers, the address at which it dials each controller."""

    async def voters_known_to(broker: int) -> dict[int, str]:
        keys = ["controller.quorum.voters"]
        own = DescribeConfigsRequest.Resource(resource_type=BROKER, resource_name=str(broker), configuration_keys=keys)
        response = await nodes.recall(nodes.address_of(broker), DescribeConfigsRequest(resources=[own]))
        if not response:
            return {}
        setting = "".join(config.value or "" for config in response.results[0].configs)  # 1@host:port,2@host:port
        entries = [entry.split("@") for entry in setting.split(",") if "@" in entry]
        return {int(voter): address for voter, address in entries}

    answering = [broker for broker in nodes.brokers if nodes.answers(broker)]
    voters = await asyncio.gather(*map(voters_known_to, answering))
    return dict(zip(answering, voters, strict=True))


async def active_controller(nodes: Nodes) -> Status | None:
    """Return the id and epoch of the active controller, or None.  With ZooKeeper, the epoch is None.

    The controllers are asked directly.  A broker would forward the request, and wait while no controller is active.
    """
    if nodes.zookeeper_controller is not None:
        return {"id": nodes.zookeeper_controller, "epoch": None}
    voters_known = await voters_by_broker(nodes)

    # From a broker that is a controller, only its own address is taken, because it may reach the others through relays.
    addresses: set[Address] = set()
    for broker, voters in voters_known.items():
        usable = [voters[broker]] if broker in voters else voters.values()
        for address in usable:
            addresses.update(parse_bootstrap(address))
    questions = [ask_controller(address, quorum_request(), nodes.timeout_s, nodes.dialler) for address in addresses]
    responses = await asyncio.gather(*questions)

    # A single broker names no voters, and Apache Kafka's controllers do not answer this way.  Then a broker is asked.
    if voters_known and not any(responses):
        first_broker = next(iter(voters_known))
        responses = [await nodes.ask(first_broker, quorum_request())]

    # An isolated controller may still believe that it is active, so the highest epoch counts.
    claims = []
    for response in filter(None, responses):
        for topic in response.topics:
            claims += [
                {"id": log.leader_id, "epoch": log.leader_epoch} for log in topic.partitions if not log.error_code
            ]
    return max(claims, key=lambda claim: claim["epoch"], default=None)


def quorum_request() -> DescribeQuorumRequest:
    """Return the request that asks who leads the controllers' own log, and so is the active controller."""
    Topic = DescribeQuorumRequest.Topic
    return DescribeQuorumRequest(topics=[Topic(topic_name=METADATA, partitions=[Topic.Partition(partition_index=0)])])


async def ask_controller(
    address: Address, request: DescribeQuorumRequest, timeout_s: float, dialler: Dialler = UNPROTECTED
) -> Any:
    """Return a controller's response, which has no topics if it is not the active one.  Return None if it fails."""
    with suppress(OSError, KafkaError):
        dialling = dial(ClientConnection, *address, "mini-status", lambda _: None, dialler)
        with closing(await asyncio.wait_for(dialling, timeout_s)) as connection:
            # A controller takes requests only inside an Envelope, as brokers forward them.  Its version is not negotiated.
            connection.versions[EnvelopeRequest.__api_key__] = (0, 0)
            envelope = await connection.ask(wrap(request), timeout_s)
        if envelope.error_code == ErrorCode.NOT_CONTROLLER:
            reason = str(envelope.response_data or b"", errors="replace")
            return DescribeQuorumResponse(topics=[], error_message=reason)
        if not envelope.error_code:
            version = APIS[request.__api_key__].newest
            response, _ = decode(DescribeQuorumResponse, version, envelope.response_data)
            return response
    return None


async def moves_of(nodes: Nodes, controller: int) -> dict[TopicPartition, tuple[list[int], list[int]]]:
    """Return the replicas that each moving partition gains, and those that it loses."""
    # A controller that is no broker is reached through a broker, if possible one that answers.
    broker = controller if controller in nodes.brokers else max(nodes.brokers, key=nodes.answers)
    response = await nodes.ask(broker, ListPartitionReassignmentsRequest(topics=None))
    if not response:
        return {}
    return {
        (topic.name, each.partition_index): (each.adding_replicas, each.removing_replicas)
        for topic in response.topics
        for each in topic.partitions
    }


async def cluster_of(nodes: Nodes, limit: int, topic: str | None) -> Status:
    """Return all of the status except the controller."""
    # Learn the partitions and the groups, and choose what is shown.
    if topic:
        topics = [each for each in await nodes.topics() if each.name == topic]
    else:
        topics = [each for each in await nodes.topics() if not each.is_internal]
    partitions = {
        (each.name or "", partition.partition_index): partition for each in topics for partition in each.partitions
    }
    shown = sorted(partitions)[:limit]
    group_count, groups = await _groups_of_all_brokers(nodes, max(limit, GROUPS_MAX))
    consumed = {key for group in groups for key in group["committed"] if key in partitions}

    # Each broker tells its log ends, and the high watermarks of the partitions that it leads.
    log_ends: dict[int, dict[TopicPartition, int]] = {}
    high_watermarks: dict[TopicPartition, int] = {}

    async def ask_for_offsets(broker: int) -> None:
        held = [key for key in shown if broker in partitions[key].replica_nodes]
        led = [key for key in {*shown, *consumed} if partitions[key].leader_id == broker]
        high_watermarks.update(await offsets_of(nodes, broker, led, LATEST, CONSUMER))
        log_ends[broker] = await offsets_of(nodes, broker, held, LATEST, DEBUGGER)

    await asyncio.gather(*map(ask_for_offsets, nodes.brokers))
    full_paths = await asyncio.gather(*(full_log_dirs(nodes, broker) for broker in nodes.brokers))

    # A group's committed offsets are shown as its topics and its lag.
    for group in groups:
        committed = {key: offset for key, offset in group.pop("committed").items() if key in partitions}
        group["topics"] = sorted({name for name, _ in committed})[:limit]
        group["lag"] = _lag(committed, high_watermarks)

    # Put it all together.
    def broker_row(broker: int, paths: list[str]) -> Status:
        described = nodes.brokers[broker]
        return {
            "id": broker,
            "address": f"{described.host}:{described.port}",
            "fenced": described.is_fenced,
            "answers": nodes.answers(broker),
            "leads": sum(each.leader_id == broker for each in partitions.values()),
            "full_log_dirs": paths,
        }

    def partition_row(key: TopicPartition) -> Status:
        name, index = key
        partition = partitions[key]
        return {
            "topic": name,
            "index": index,
            "leader": partition.leader_id if partition.leader_id >= 0 else None,
            "leader_epoch": partition.leader_epoch,
            "replicas": partition.replica_nodes,
            "isr": partition.isr_nodes,
            "log_ends": [log_ends.get(broker, {}).get(key) for broker in partition.replica_nodes],
            "high_watermark": high_watermarks.get(key),
        }

    return {
        "brokers": [broker_row(broker, paths) for broker, paths in zip(nodes.brokers, full_paths, strict=True)],
        "topics": [{"name": each.name, "partitions": len(each.partitions)} for each in topics[:limit]],
        "partitions": [partition_row(key) for key in shown],
        "groups": groups,
        "groups_unknown": sorted(nodes.groups_unknown),
        "totals": {
            "topics": len(topics),
            "partitions": len(partitions),
            "under_replicated": sum(len(each.isr_nodes) < len(each.replica_nodes) for each in partitions.values()),
            "leaderless": sum(each.leader_id < 0 for each in partitions.values()),
            "groups": group_count,
        },
    }


def _lag(committed: dict[TopicPartition, int], high_watermarks: dict[TopicPartition, int]) -> int | None:
    """Return how many records a group has yet to read.  Return None if it has no offsets, or a watermark is unknown."""
    if not committed or any(key not in high_watermarks for key in committed):
        return None
    return sum(max(0, high_watermarks[key] - offset) for key, offset in committed.items())


async def full_log_dirs(nodes: Nodes, broker: int) -> list[str]:
    """Return the paths of a broker's log directories whose disks are full."""
    response = await nodes.ask(broker, DescribeLogDirsRequest(topics=[])) if nodes.answers(broker) else None
    if not response:
        return []
    return [each.log_dir for each in response.results if each.usable_bytes == 0]


async def _groups_of_all_brokers(nodes: Nodes, limit: int) -> tuple[int, list[Status]]:
    """Return how many groups the cluster has, and the rows of `groups_of` for all brokers, sorted by name."""
    total = 0
    rows: list[Status] = []
    for count, groups in await asyncio.gather(*(groups_of(nodes, broker, limit) for broker in nodes.brokers)):
        total += count
        rows += groups
    return total, sorted(rows, key=lambda group: group["name"])


async def groups_of(nodes: Nodes, broker: int, limit: int = GROUPS_MAX) -> tuple[int, list[Status]]:
    """Return how many groups a broker coordinates, and the first `limit` of them with their committed offsets."""
    if nodes.brokers[broker].is_fenced:
        return 0, []
    listed = await nodes.ask(broker, ListGroupsRequest())
    if not listed or listed.error_code:
        nodes.groups_unknown.add(broker)
    if not listed or not listed.groups:
        return 0, []
    count = len(listed.groups)
    names = sorted(group.group_id for group in listed.groups)[:limit]
    types = {group.group_id: group.group_type or "classic" for group in listed.groups}

    # Each of the two protocols for groups has its own request.  DescribeGroups has an error for a group of the other.
    classic = await nodes.ask(broker, DescribeGroupsRequest(groups=names))
    consumer_names = [name for name in names if types[name] == "consumer"]
    consumer = None
    if consumer_names:
        consumer = await nodes.ask(broker, ConsumerGroupDescribeRequest(group_ids=consumer_names))
    committed = await _committed_offsets(nodes, broker, names)
    if not classic or committed is None:
        nodes.groups_unknown.add(broker)
        return count, []

    described = classic.groups + (consumer.groups if consumer else [])
    rows = [
        {
            "name": group.group_id,
            "state": group.group_state,
            "members": len(group.members),
            "coordinator": broker,
            "type": types[group.group_id],
            "committed": committed[group.group_id],
        }
        for group in described
        if not group.error_code
    ]
    return count, rows


async def _committed_offsets(
    nodes: Nodes, broker: int, names: list[str]
) -> dict[str, dict[TopicPartition, int]] | None:
    """Return the committed offsets of the groups `names`, by group and partition, or None if `broker` fails."""
    groups = [OffsetFetchRequest.Group(group_id=name, topics=None) for name in names]  # None asks for all topics
    response = await nodes.ask(broker, OffsetFetchRequest(groups=groups, topics=None))
    if not response:
        return None
    committed: dict[str, dict[TopicPartition, int]] = defaultdict(dict)
    for group in response.groups:
        for topic in group.topics:
            for partition in topic.partitions:
                committed[group.group_id][topic.name, partition.partition_index] = partition.committed_offset
    return committed


async def offsets_of(
    nodes: Nodes, broker: int, partitions: Iterable[TopicPartition], when: int, replica_id: int
) -> dict[TopicPartition, int]:
    """Return the offsets that one broker reports.  A partition with an error is left out.

    when         EARLIEST or LATEST
    replica_id   CONSUMER or DEBUGGER
    """
    Topic = ListOffsetsRequest.Topic
    by_topic: dict[str, list[ListOffsetsRequest.Topic.Partition]] = defaultdict(list)
    for name, index in partitions:
        by_topic[name].append(Topic.Partition(partition_index=index, timestamp=when))
    topics = [Topic(name=name, partitions=of_topic) for name, of_topic in by_topic.items()]
    request = ListOffsetsRequest(replica_id=replica_id, topics=topics, timeout_ms=int(nodes.timeout_s * 1000))
    response = await nodes.ask(broker, request) if topics else None
    if not response:
        return {}
    return {
        (topic.name, each.partition_index): each.offset
        for topic in response.topics
        for each in topic.partitions
        if not each.error_code
    }


async def tails_of(nodes: Nodes, leader: int, topic: MetadataResponse.Topic, count: int) -> list[Consumed]:
    """Return the last `count` records of each partition that a broker leads, as far as FETCH_BYTES holds them."""
    name = topic.name or ""
    Topic = FetchRequest.Topic

    # Find the offset at which the tail of each partition begins.  An empty partition has none.
    led = [(name, each.partition_index) for each in topic.partitions if each.leader_id == leader]
    starts = await offsets_of(nodes, leader, led, EARLIEST, CONSUMER)
    ends = await offsets_of(nodes, leader, starts, LATEST, CONSUMER)
    tail_offsets = {key: max(starts[key], end - count) for key, end in ends.items() if end > starts[key]}
    if not tail_offsets:
        return []

    # Fetch all tails with one request.
    partitions = [
        Topic.Partition(partition=index, fetch_offset=offset, partition_max_bytes=FETCH_BYTES)
        for (_, index), offset in tail_offsets.items()
    ]
    requested = Topic(topic=name, topic_id=topic.topic_id, partitions=partitions)
    response = await nodes.ask(leader, FetchRequest(max_bytes=FETCH_BYTES, topics=[requested]))
    if not response:
        return []

    records: list[Consumed] = []
    for fetched_topic in response.responses:
        for partition in fetched_topic.partitions:
            if partition.records:
                key = (name, partition.partition_index)
                with suppress(BadBatch):
                    records += records_of(Fetched(key, tail_offsets[key], partition), read_committed=False)
    return records
