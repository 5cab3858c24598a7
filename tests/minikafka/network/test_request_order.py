"""Several requests of one connection under way at once: what a later one sees, and what goes on side by side."""

from minikafka.handlers import HANDLERS
from minikafka.network.request_order import RULES, waits_for
from minikafka.wire.apis import APIS, BY_NAME
from minikafka.wire.compile import decode
from minikafka.wire.messages.fetch import FetchRequest, ListOffsetsRequest
from minikafka.wire.messages.groups import FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest
from minikafka.wire.messages.metadata import MetadataRequest
from minikafka.wire.messages.offsets import OffsetCommitRequest, OffsetFetchRequest
from minikafka.wire.messages.produce import ProduceRequest
from minikafka.wire.messages.topics import CreateTopicsRequest, DeleteTopicsRequest
from tests.golden.batches import batch
from tests.minikafka.simulated_nodes import Client, Nodes, in_world
from tests.waiting import eventually

ONE_OFFSETS_PARTITION = {"offsets_topic_num_partitions": 1, "offsets_topic_replication_factor": 3}


async def answers(client: Client, *requests: tuple[object, int]) -> list:
    """Send all these requests at once, then read the answers."""
    sent = [(APIS[request.__api_key__], version, client.send(request, version)) for request, version in requests]
    read = []
    for api, version, correlation_id in sent:
        frame = await client.frame()
        assert int.from_bytes(frame[:4], "big") == correlation_id
        read.append(decode(api.response, version, frame, 4 + api.response_header_version(version))[0])
    return read


def produce(topic: str, value: str, acks: int = -1) -> tuple[ProduceRequest, int]:
    part = ProduceRequest.Topic.Partition(index=0, records=batch(value))
    return ProduceRequest(
        acks=acks, timeout_ms=5000, topic_data=[ProduceRequest.Topic(name=topic, partition_data=[part])]
    ), 9


def latest(topic: str) -> tuple[ListOffsetsRequest, int]:
    part = ListOffsetsRequest.Topic.Partition(partition_index=0, timestamp=-1)
    return ListOffsetsRequest(replica_id=-1, topics=[ListOffsetsRequest.Topic(name=topic, partitions=[part])]), 5


def fetch(topic: str) -> tuple[FetchRequest, int]:
    """Return a fetch that does not wait, and its version."""
    part = FetchRequest.Topic.Partition(partition=0, fetch_offset=0, partition_max_bytes=1_000_000)
    topics = [FetchRequest.Topic(topic=topic, partitions=[part])]
    return FetchRequest(max_wait_ms=0, min_bytes=1, max_bytes=1_000_000, topics=topics), 11


def commit(group: str, offset: int) -> tuple[OffsetCommitRequest, int]:
    Topic = OffsetCommitRequest.Topic
    part = Topic.Partition(partition_index=0, committed_offset=offset)
    return OffsetCommitRequest(group_id=group, topics=[Topic(name="orders", partitions=[part])]), 8


def committed(group: str) -> tuple[OffsetFetchRequest, int]:
    topic = OffsetFetchRequest.Topic(name="orders", partition_indexes=[0])
    return OffsetFetchRequest(group_id=group, topics=[topic]), 5


async def coordinator(nodes: Nodes, group: str) -> Client:
    """Wait until the coordinator of `group` is ready, and return a connection to it."""
    client = await nodes.connect()
    while True:
        found = (await client.ask(FindCoordinatorRequest(key=group, key_type=0), 3)).node_id
        if found > 0:
            own = await nodes.connect(found)
            if (await own.ask(*committed(group))).error_code == 0:
                return own
        await eventually(lambda at=nodes.world.loop.now: nodes.world.loop.now > at + 0.05)


def test_an_offset_is_known_as_soon_as_its_commit_was_sent():
    """As with `commit_async(2)` and then `committed()`, which share a connection in all Python clients."""

    async def story(nodes: Nodes) -> list[int]:
        await (await nodes.connect()).create("orders", replicas=3)
        client = await coordinator(nodes, "readers")
        read = await answers(
            client, commit("readers", 1), committed("readers"), commit("readers", 2), committed("readers")
        )
        return [read[position].topics[0].partitions[0].committed_offset for position in (1, 3)]

    assert in_world(story, nodes=3, **ONE_OFFSETS_PARTITION) == [1, 2]


def test_the_end_of_a_partition_includes_what_was_produced_before_on_the_same_connection():
    async def story(nodes: Nodes) -> tuple[int, bytes]:
        client = await leader(nodes, "orders")
        _, end, _, fetched = await answers(
            client, produce("orders", "a"), latest("orders"), produce("orders", "b"), fetch("orders")
        )
        return end.topics[0].partitions[0].offset, bytes(fetched.responses[0].partitions[0].records)

    end, records = in_world(story, nodes=3)
    assert end == 1
    assert b"a" in records and b"b" in records


async def leader(nodes: Nodes, topic: str) -> Client:
    """Return a connection to the leader of a new topic with three replicas, all in sync."""
    client = await nodes.connect()
    await client.create(topic, replicas=3)
    image = nodes.node[1].broker.image
    return await nodes.connect(image.topic(topic).partitions[0].leader)


def test_produces_do_not_wait_for_each_others_replicas():
    async def story(nodes: Nodes) -> list[int]:
        client = await leader(nodes, "orders")
        partitions = [each for node in nodes.node.values() for each in node.broker.partitions.values() if each.leading]
        partition = next(each for each in partitions if each.topic == "orders")
        for follower in partition.followers:
            nodes.world.network.slow(f"n{follower}", f"n{partition.me}", 0.3)
        for value in "abcde":
            client.send(*produce("orders", value))
        await eventually(lambda: partition.log.log_end_offset == 5)
        assert partition.log.high_watermark == 0
        return [int.from_bytes((await client.frame())[:4], "big") for _ in range(5)]

    assert in_world(story, nodes=3) == [1, 2, 3, 4, 5]


def test_a_topic_can_be_written_to_as_soon_as_its_creation_was_sent():
    async def story(nodes: Nodes) -> list[int]:
        client = await nodes.connect()
        topic = CreateTopicsRequest.Topic(name="orders", num_partitions=1, replication_factor=1)
        created, known, produced, deleted, unknown = await answers(
            client,
            (CreateTopicsRequest(timeout_ms=5000, topics=[topic]), 5),
            (MetadataRequest(topics=[MetadataRequest.Topic(name="orders")]), 5),
            produce("orders", "a", acks=1),
            (DeleteTopicsRequest(timeout_ms=5000, topic_names=["orders"]), 4),
            produce("orders", "b", acks=1),
        )
        return [
            created.topics[0].error_code,
            known.topics[0].error_code,
            produced.responses[0].partition_responses[0].error_code,
            deleted.responses[0].error_code,
            unknown.responses[0].partition_responses[0].error_code,
        ]

    assert in_world(story) == [0, 0, 0, 0, 3]


def join(group: str, member_id: str) -> tuple[JoinGroupRequest, int]:
    protocol = JoinGroupRequest.Protocol(name="range", metadata=b"")
    return JoinGroupRequest(
        group_id=group,
        session_timeout_ms=10_000,
        rebalance_timeout_ms=10_000,
        member_id=member_id,
        protocol_type="consumer",
        protocols=[protocol],
    ), 5


def test_a_heartbeat_behind_a_join_is_about_the_generation_that_was_joined():
    """An answer during the rebalance would be REBALANCE_IN_PROGRESS, and the client would join again."""

    async def story(nodes: Nodes) -> tuple[int, int]:
        client = await coordinator(nodes, "readers")
        member_id = (await client.ask(*join("readers", ""))).member_id
        heartbeat = HeartbeatRequest(group_id="readers", generation_id=1, member_id=member_id)
        joined, beaten = await answers(client, join("readers", member_id), (heartbeat, 3))
        return joined.generation_id, beaten.error_code

    settings = ONE_OFFSETS_PARTITION | {"group_initial_rebalance_delay_ms": 500}
    assert in_world(story, nodes=3, **settings) == (1, 0)


def test_a_group_does_not_wait_for_a_member_that_leaves_behind_its_own_join():
    async def story(nodes: Nodes) -> float:
        client = await coordinator(nodes, "readers")
        member_id = (await client.ask(*join("readers", ""))).member_id
        began = nodes.world.loop.now
        member = LeaveGroupRequest.Member(member_id=member_id)
        await answers(client, join("readers", member_id), (LeaveGroupRequest(group_id="readers", members=[member]), 4))
        return nodes.world.loop.now - began

    settings = ONE_OFFSETS_PARTITION | {"group_initial_rebalance_delay_ms": 9_000}
    assert in_world(story, nodes=3, **settings) < 1


def test_what_was_sent_before_the_client_closed_is_still_done():
    async def story(nodes: Nodes) -> None:
        client, other = await coordinator(nodes, "readers"), await coordinator(nodes, "readers")
        await (await nodes.connect()).create("orders", replicas=3)
        member_id = (await client.ask(*join("readers", ""))).member_id
        await client.ask(*join("readers", member_id))
        member = LeaveGroupRequest.Member(member_id=member_id)
        client.send(*commit("others", 7))
        client.send(LeaveGroupRequest(group_id="readers", members=[member]), 4)
        client.writer.close()
        node = next(each for each in nodes.node.values() if each.coordination.led)
        await eventually(lambda: not node.coordination.find("readers").coordinator.groups["readers"].members, 5)
        assert (await other.ask(*committed("others"))).topics[0].partitions[0].committed_offset == 7

    in_world(story, nodes=3, **ONE_OFFSETS_PARTITION)


def test_a_request_waits_for_nothing_that_changes_nothing():
    fetches, metadata = BY_NAME["Fetch"].key, BY_NAME["Metadata"].key
    assert not any({fetches, metadata} & waits_for(APIS[key].name) for key in HANDLERS["broker"])


def test_an_api_without_a_rule_is_worked_on_one_after_the_other():
    assert waits_for("CreateTopics") >= {
        BY_NAME["CreateTopics"].key,
        BY_NAME["Produce"].key,
        BY_NAME["OffsetCommit"].key,
    }


def test_every_rule_is_of_an_api_that_is_served():
    served = {APIS[key].name for handlers in HANDLERS.values() for key in handlers}
    assert set(RULES) <= served
