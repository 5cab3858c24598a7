"""The state of a Kafka cluster, read through Kafka's own protocol.

    every broker          the offset of its metadata, its groups, its full disks, and the log end of each replica
    every controller      whether it is the active one
    the freshest broker   the brokers and the partitions; a broker that is isolated has older metadata
    every leader          the high watermarks

All nodes are asked at the same time.  A node that fails is left out of the later steps, so it is waited for only once.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import closing, suppress
from typing import Any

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

CONSUMER, DEBUGGER = -1, -2
"""The replica ids for ListOffsets.  A consumer gets the high watermark, and a debugger gets the end of the log."""
METADATA = "__cluster_metadata"
GROUPS_MAX = 20  # of each broker
FETCH_BYTES = 256 * 1024
TEXT_BYTES = 200  # of each key and value

Status = dict[str, Any]

_responses: dict[tuple[Address, type], tuple[tuple[str, int], Any]] = {}
"""The last responses that depend only on a broker's metadata.  Describing 3,000 partitions is costly."""


def read(
    addresses: Sequence[str],
    patience_s: float = 1.0,
    limit: int = 100,
    topic: str | None = None,
    dialler: Dialler = UNPROTECTED,
) -> Status:
    """Return the brokers, the voters, the controller, the first `limit` partitions, the groups, and totals.

    The partitions are those of `topic`, or of all topics except Kafka's internal ones.  What no node has told is None.
    Raises ConnectionError if no broker answers.
    """
    return asyncio.run(reading(addresses, patience_s, limit, topic, dialler))


async def reading(
    addresses: Sequence[str], patience_s: float, limit: int, topic: str | None = None, dialler: Dialler = UNPROTECTED
) -> Status:
    """Return the same as `read`, on the running loop."""
    with closing(Nodes(patience_s, dialler)) as nodes:
        await nodes.find(addresses)
        known = await voters_by_broker(nodes)
        controller, status = await asyncio.gather(active_controller(nodes), cluster_of(nodes, limit, topic))
        # Only the active controller knows the moves, and a moving partition always has a replica that is out of sync.
        moving = await moves_of(nodes, controller["id"]) if controller and status["totals"]["under_replicated"] else {}
        for row in status["partitions"]:
            row["adding"], row["removing"] = moving.get((row["topic"], row["index"]), ([], []))
        status["totals"]["moving"] = sum(name == topic or not topic for name, _ in moving)
        voters = {voter: address for each in known.values() for voter, address in each.items()}
        voters |= {broker: each[broker] for broker, each in known.items() if broker in each}
        rows = [{"id": voter, "address": voters[voter]} for voter in sorted(voters) if len(voters) > 1]
        return {"controller": controller, "voters": rows, **status}


def controller_state(address: str, patience_s: float = 1.0, dialler: Dialler = UNPROTECTED) -> str | None:
    """Return why the controller at `address` does not vote, "" if it votes, or None if it does not answer."""
    response = asyncio.run(ask_controller(parse_bootstrap(address)[0], quorum_request(), patience_s, dialler))
    return None if response is None else response.error_message or ""


def last_records(
    addresses: Sequence[str], topic: str, count: int = 10, patience_s: float = 1.0, dialler: Dialler = UNPROTECTED
) -> list[Status]:
    """Return the newest `count` committed records of a topic, oldest first.  Raises ConnectionError."""

    async def run() -> list[Consumed]:
        with closing(Nodes(patience_s, dialler)) as nodes:
            await nodes.find(addresses)
            found = [each for each in await nodes.topics() if each.name == topic]
            tails = [tails_of(nodes, broker, each, count) for each in found for broker in nodes.brokers]
            return [record for tail in await asyncio.gather(*tails) for record in tail]

    def text(data: bytes | None) -> str | None:
        return None if data is None else bytes(data[:TEXT_BYTES]).decode(errors="backslashreplace")

    records = sorted(asyncio.run(run()), key=lambda record: (record.timestamp_ms, record.offset))
    return [
        {"partition": each.partition, "offset": each.offset, "timestamp_ms": each.timestamp_ms}
        | {"key": text(each.key), "value": text(each.value)}
        for each in records[-count:]
    ]


class Nodes:
    """A connection to each node that answers.  Unlike `Cluster`, it never retries, since a failure is a result here."""

    def __init__(self, patience_s: float, dialler: Dialler = UNPROTECTED) -> None:
        self.patience_s = patience_s
        self.dialler = dialler
        self._refusal = ""  # why TLS or authentication failed
        self.brokers: dict[int, Any] = {}  # as DescribeCluster lists them, with the fenced ones
        self._connections: dict[Address, ClientConnection | None] = {}
        self._metadata_offsets: dict[Address, int] = {}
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
                self._connections[address] = None
                self._connections[address] = await self._connect(address)
            if (connection := self._connections[address]) is not None:
                return await connection.ask(request, self.patience_s)
        return None

    async def _connect(self, address: Address) -> ClientConnection:
        try:
            return await connect(*address, "mini-status", lambda _: None, self.patience_s, self.dialler)
        except NotAdmitted as error:
            self._refusal = f": {error}"
            raise

    def address_of(self, broker: int) -> Address:
        return self.brokers[broker].host, self.brokers[broker].port

    def answers(self, broker: int) -> bool:
        return self.address_of(broker) in self._metadata_offsets

    async def find(self, addresses: Sequence[str]) -> None:
        """Connect to `addresses`, and to the further brokers that they name.  Raises ConnectionError."""
        await asyncio.gather(*map(self._greet, set(parse_bootstrap(",".join(addresses)))))
        described = await self._ask_freshest(self.ask, DescribeClusterRequest(include_fenced_brokers=True))
        self._cluster_id = described.cluster_id
        self.brokers = {each.broker_id: each for each in sorted(described.brokers, key=lambda each: each.broker_id)}
        further = {(each.host, each.port) for each in described.brokers} - self._connections.keys()
        await asyncio.gather(*map(self._greet, further))

    async def topics(self) -> list[MetadataResponse.Topic]:
        """Return all topics, sorted by name.  Raises ConnectionError."""
        response = await self._ask_freshest(self.recall, MetadataRequest(topics=None, allow_auto_topic_creation=False))
        return sorted((each for each in response.topics if each.partitions), key=lambda each: each.name)

    async def recall(self, address: Address, request: Any) -> Any:
        """Return a broker's earlier response to this kind of request if its metadata is still the same, or else ask."""
        key = (address, type(request))
        version = (self._cluster_id, self._metadata_offsets[address])
        remembered, response = _responses.get(key, (None, None))
        if remembered != version and (response := await self.ask(address, request)):
            _responses[key] = version, response
        return response

    async def _greet(self, address: Address) -> None:
        hello = ApiVersionsRequest(client_software_name="mini", client_software_version="1")
        if response := await self.ask(address, hello):
            self._metadata_offsets[address] = response.finalized_features_epoch

    async def _ask_freshest(self, ask: Callable[[Address, Any], Awaitable[Any]], request: Any) -> Any:
        for address in sorted(self._metadata_offsets, key=lambda each: (-self._metadata_offsets[each], each)):
            if response := await ask(address, request):
                return response
        asked = ", ".join(f"{host}:{port}" for host, port in sorted(self._connections))
        raise ConnectionError(f"no broker answers at {asked}{self._refusal}")


async def voters_by_broker(nodes: Nodes) -> dict[int, dict[int, str]]:
    """Return, for each broker that answers, the address at which it dials each controller."""

    async def voters_known_to(broker: int) -> dict[int, str]:
        keys = ["controller.quorum.voters"]
        own = DescribeConfigsRequest.Resource(resource_type=BROKER, resource_name=str(broker), configuration_keys=keys)
        response = await nodes.recall(nodes.address_of(broker), DescribeConfigsRequest(resources=[own]))
        text = "".join(each.value or "" for each in response.results[0].configs) if response else ""
        return {int(voter): address for voter, address in (each.split("@") for each in text.split(",") if "@" in each)}

    answering = list(filter(nodes.answers, nodes.brokers))
    return dict(zip(answering, await asyncio.gather(*map(voters_known_to, answering)), strict=True))


async def active_controller(nodes: Nodes) -> Status | None:
    """Return the id and epoch of the active controller, or None.

    The controllers are asked directly.  A broker would forward the request, and wait while no controller is active.
    """
    known = await voters_by_broker(nodes)

    # A broker that is a controller names only itself, because it may reach the others through relays.
    named = [each.get(broker) or ",".join(each.values()) for broker, each in known.items() if each]
    voters = {voter for text in named for voter in parse_bootstrap(text)}
    responses = await asyncio.gather(
        *(ask_controller(voter, quorum_request(), nodes.patience_s, nodes.dialler) for voter in voters)
    )
    if not any(responses):  # a single broker names no voters, and Apache Kafka's controllers take no such Envelope
        responses = [await nodes.ask(broker, quorum_request()) for broker in list(known)[:1]]
    logs = [
        log for each in responses if each for topic in each.topics for log in topic.partitions if not log.error_code
    ]
    claims = [{"id": log.leader_id, "epoch": log.leader_epoch} for log in logs]
    return max(claims, key=lambda claim: claim["epoch"], default=None)


def quorum_request() -> DescribeQuorumRequest:
    Topic = DescribeQuorumRequest.Topic
    return DescribeQuorumRequest(topics=[Topic(topic_name=METADATA, partitions=[Topic.Partition(partition_index=0)])])


async def ask_controller(
    address: Address, request: DescribeQuorumRequest, patience_s: float, dialler: Dialler = UNPROTECTED
) -> Any:
    """Return a controller's response, which has no topics if it is not the active one.  Return None if it fails."""
    with suppress(OSError, KafkaError):
        dialling = dial(ClientConnection, *address, "mini-status", lambda _: None, dialler)
        with closing(await asyncio.wait_for(dialling, patience_s)) as connection:
            connection.versions[EnvelopeRequest.__api_key__] = (0, 0)  # it serves nothing else, not even ApiVersions
            envelope = await connection.ask(wrap(request), patience_s)
        if envelope.error_code == ErrorCode.NOT_CONTROLLER:
            return DescribeQuorumResponse(topics=[], error_message=str(envelope.response_data or b"", errors="replace"))
        if not envelope.error_code:
            return decode(DescribeQuorumResponse, APIS[request.__api_key__].newest, envelope.response_data)[0]
    return None


async def moves_of(nodes: Nodes, controller: int) -> dict[TopicPartition, tuple[list[int], list[int]]]:
    """Return the replicas that each moving partition gains, and those that it loses."""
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
    partitions = {(found.name or "", each.partition_index): each for found in topics for each in found.partitions}
    shown = sorted(partitions)[:limit]
    listed = await asyncio.gather(*(groups_of(nodes, broker) for broker in nodes.brokers))
    groups = sorted((group for _, some in listed for group in some), key=lambda group: group["name"])
    committed = {place for group in groups for place in group["committed"] if place in partitions}

    # Each broker tells its log ends, and the high watermarks of the partitions that it leads.
    log_ends: dict[int, dict[TopicPartition, int]] = {}
    high_watermarks: dict[TopicPartition, int] = {}

    async def ask_for_offsets(broker: int) -> None:
        held = [place for place in shown if broker in partitions[place].replica_nodes]
        led = [place for place in {*shown, *committed} if partitions[place].leader_id == broker]
        high_watermarks.update(await offsets_of(nodes, broker, led, LATEST, CONSUMER))
        log_ends[broker] = await offsets_of(nodes, broker, held, LATEST, DEBUGGER)

    await asyncio.gather(*map(ask_for_offsets, nodes.brokers))
    full = await asyncio.gather(*(full_log_dirs(nodes, broker) for broker in nodes.brokers))
    for group in groups:
        offsets = {place: offset for place, offset in group.pop("committed").items() if place in partitions}
        lags = [max(0, high_watermarks[place] - at) for place, at in offsets.items() if place in high_watermarks]
        group["topics"] = sorted({name for name, _ in offsets})[:limit]
        group["lag"] = sum(lags) if offsets and len(lags) == len(offsets) else None

    # Put it all together.
    def broker_row(broker: int, described: Any, full_paths: list[str]) -> Status:
        leads = sum(each.leader_id == broker for each in partitions.values())
        state = {"fenced": described.is_fenced, "answers": nodes.answers(broker), "leads": leads}
        return {"id": broker, "address": f"{described.host}:{described.port}", **state, "full_log_dirs": full_paths}

    def partition_row(place: TopicPartition) -> Status:
        each = partitions[place]
        return {
            "topic": place[0],
            "index": place[1],
            "leader": each.leader_id if each.leader_id >= 0 else None,
            "leader_epoch": each.leader_epoch,
            "replicas": each.replica_nodes,
            "isr": each.isr_nodes,
            "log_ends": [log_ends.get(broker, {}).get(place) for broker in each.replica_nodes],
            "high_watermark": high_watermarks.get(place),
        }

    return {
        "brokers": [broker_row(*each, paths) for each, paths in zip(nodes.brokers.items(), full, strict=True)],
        "topics": [{"name": each.name, "partitions": len(each.partitions)} for each in topics[:limit]],
        "partitions": [partition_row(place) for place in shown],
        "groups": groups,
        "totals": {
            "topics": len(topics),
            "partitions": len(partitions),
            "under_replicated": sum(len(each.isr_nodes) < len(each.replica_nodes) for each in partitions.values()),
            "leaderless": sum(each.leader_id < 0 for each in partitions.values()),
            "groups": sum(count for count, _ in listed),
        },
    }


async def full_log_dirs(nodes: Nodes, broker: int) -> list[str]:
    """Return the paths of a broker's log directories whose disks are full."""
    response = await nodes.ask(broker, DescribeLogDirsRequest(topics=[])) if nodes.answers(broker) else None
    if not response:
        return []
    return [each.log_dir for each in response.results if each.usable_bytes == 0]


async def groups_of(nodes: Nodes, broker: int) -> tuple[int, list[Status]]:
    """Return how many groups a broker coordinates, and the first of them with their committed offsets."""
    listed = None if nodes.brokers[broker].is_fenced else await nodes.ask(broker, ListGroupsRequest())
    if not listed or not listed.groups:
        return 0, []
    names = sorted(each.group_id for each in listed.groups)[:GROUPS_MAX]
    described = await nodes.ask(broker, DescribeGroupsRequest(groups=names))
    types = {each.group_id: each.group_type or "classic" for each in listed.groups}
    newer = [name for name in names if types[name] == "consumer"]
    also = await nodes.ask(broker, ConsumerGroupDescribeRequest(group_ids=newer)) if newer else None
    wanted = [OffsetFetchRequest.Group(group_id=name, topics=None) for name in names]
    fetched = await nodes.ask(broker, OffsetFetchRequest(groups=wanted, topics=None))
    if not described or not fetched:
        return len(listed.groups), []
    committed: dict[str, dict[TopicPartition, int]] = defaultdict(dict)
    for group in fetched.groups:
        for topic in group.topics:
            committed[group.group_id] |= {
                (topic.name, one.partition_index): one.committed_offset for one in topic.partitions
            }
    return len(listed.groups), [
        {"name": each.group_id, "state": each.group_state, "members": len(each.members), "coordinator": broker}
        | {"type": types[each.group_id], "committed": committed[each.group_id]}
        for each in described.groups + (also.groups if also else [])
        if not each.error_code
    ]


async def offsets_of(
    nodes: Nodes, broker: int, places: Iterable[TopicPartition], when: int, asker: int
) -> dict[TopicPartition, int]:
    """Return the EARLIEST or LATEST offsets that one broker tells.  A partition with an error is left out."""
    Topic = ListOffsetsRequest.Topic
    topics: dict[str, list[ListOffsetsRequest.Topic.Partition]] = defaultdict(list)
    for name, index in places:
        topics[name].append(Topic.Partition(partition_index=index, timestamp=when))
    asked = [Topic(name=name, partitions=partitions) for name, partitions in topics.items()]
    request = ListOffsetsRequest(replica_id=asker, topics=asked, timeout_ms=int(nodes.patience_s * 1000))
    response = await nodes.ask(broker, request) if asked else None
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
    places = [(name, each.partition_index) for each in topic.partitions if each.leader_id == leader]
    starts = await offsets_of(nodes, leader, places, EARLIEST, CONSUMER)
    ends = await offsets_of(nodes, leader, starts, LATEST, CONSUMER)
    offsets = {place: max(starts[place], end - count) for place, end in ends.items() if end > starts[place]}
    if not offsets:
        return []
    wanted = [
        Topic.Partition(partition=index, fetch_offset=offset, partition_max_bytes=FETCH_BYTES)
        for (_, index), offset in offsets.items()
    ]
    asked = Topic(topic=name, topic_id=topic.topic_id, partitions=wanted)
    response = await nodes.ask(leader, FetchRequest(max_bytes=FETCH_BYTES, topics=[asked]))
    if not response:
        return []
    records: list[Consumed] = []
    for data in (each for found in response.responses for each in found.partitions):
        place = name, data.partition_index
        with suppress(BadBatch):
            records += records_of(Fetched(place, offsets[place], data), read_committed=False) if data.records else ()
    return records
