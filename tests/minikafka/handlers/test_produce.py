"""What a producer is told of a batch that is refused."""

from minikafka.records.batch import build_batch, read_records
from minikafka.records.compression import Codec
from minikafka.records.record import Record
from minikafka.replication.partition import Partition
from minikafka.wire.compile import decode
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.fetch import FetchRequest
from minikafka.wire.messages.produce import ProduceRequest, ProduceResponse
from tests.minikafka.simulated_nodes import Client, Nodes, in_world
from tests.waiting import eventually

Answer = ProduceResponse.Topic.Partition


def to(topic: str, *records: bytearray) -> ProduceRequest.Topic:
    parts = [ProduceRequest.Topic.Partition(index=0, records=each) for each in records]
    return ProduceRequest.Topic(name=topic, partition_data=parts)


def one(value: bytes) -> bytearray:
    return build_batch([Record(None, value)], timestamp_ms=1)


def answered(records: bytearray, version: int, **configs: str) -> Answer:
    async def story(nodes: Nodes) -> Answer:
        client = await nodes.connect()
        await client.create("orders", **configs)
        topics = [to("orders", records)]
        response = await client.ask(ProduceRequest(acks=1, timeout_ms=1000, topic_data=topics), version)
        return response.responses[0].partition_responses[0]

    return in_world(story)


def test_records_without_a_key_on_a_compacted_topic_are_named_one_by_one():
    answer = answered(build_batch([Record(b"k", b""), Record(None, b"")], timestamp_ms=1), 9, cleanup_policy="compact")
    assert (answer.error_code, answer.base_offset, answer.log_start_offset) == (ErrorCode.INVALID_RECORD, -1, 0)
    assert [error.batch_index for error in answer.record_errors] == [1]
    assert answer.error_message is not None and "1 record errors in total" in answer.error_message


def test_a_corrupt_batch_is_told_by_its_code_alone():
    records = build_batch([Record(None, b"x")], timestamp_ms=1)
    records[-1] ^= 1
    answer = answered(records, 9)
    assert answer == Answer(error_code=ErrorCode.CORRUPT_MESSAGE, base_offset=-1)


def test_zstd_is_refused_before_version_7():
    records = build_batch([Record(None, b"x")], timestamp_ms=1, codec=Codec.ZSTD)
    assert answered(records, 6).error_code == ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
    assert answered(records, 7).error_code == ErrorCode.NONE


def test_of_a_partition_named_twice_the_last_records_are_written():
    """KafkaApis.handleProduceRequest keeps them by partition."""

    async def story(nodes: Nodes) -> None:
        client = await nodes.connect()
        await client.create("orders")
        await client.create("bills")
        topics = [to("orders", one(b"1"), one(b"2")), to("bills", one(b"3")), to("orders", one(b"4"))]
        response = await client.ask(ProduceRequest(acks=1, timeout_ms=1000, topic_data=topics), 9)
        assert response.responses == [
            ProduceResponse.Topic(name=name, partition_responses=[Answer(log_start_offset=0)])
            for name in ("orders", "bills")
        ]
        part = FetchRequest.Topic.Partition(partition=0, partition_max_bytes=1000)
        requested = [FetchRequest.Topic(topic="orders", partitions=[part])]
        fetched = await client.ask(FetchRequest(max_wait_ms=5000, min_bytes=1, topics=requested), 4)
        records = fetched.responses[0].partitions[0].records
        assert [record.value for record in read_records(records)] == [b"4"]

    in_world(story)


async def to_a_leader_without_followers(nodes: Nodes) -> tuple[Client, Partition]:
    """Return a connection to the leader of "orders", and that leader.  Its two followers are cut off for a minute."""
    client = await nodes.connect()
    await client.create("orders", replicas=3)
    leader = nodes.node[1].broker.image.topic("orders").partitions[0].leader
    partition = next(each for each in nodes.node[leader].broker.partitions.values() if each.topic == "orders")
    for follower in partition.followers:
        nodes.world.network.slow(f"n{leader}", f"n{follower}", 60)
    return await nodes.connect(leader), partition


def test_a_produce_that_was_not_copied_in_time_keeps_its_offset():
    """The records are in the log, and may yet be committed."""

    async def story(nodes: Nodes) -> list[Answer]:
        client, _ = await to_a_leader_without_followers(nodes)
        request = ProduceRequest(acks=-1, timeout_ms=200, topic_data=[to("orders", one(b"x"))])
        return [(await client.ask(request, 9)).responses[0].partition_responses[0] for _ in range(2)]

    timed_out = ErrorCode.REQUEST_TIMED_OUT
    assert in_world(story, nodes=3) == [
        Answer(error_code=timed_out, base_offset=base_offset, log_start_offset=0) for base_offset in (0, 1)
    ]


def test_a_produce_that_waits_when_another_broker_is_elected_is_told_which():
    """KIP-951 also applies to a batch that was appended before the election."""

    async def story(nodes: Nodes) -> tuple[int, int, int, list[int]]:
        client, partition = await to_a_leader_without_followers(nodes)
        client.send(ProduceRequest(acks=-1, timeout_ms=60_000, topic_data=[to("orders", one(b"x"))]), 10)
        await eventually(lambda: partition.log.log_end_offset == 1)
        broker = nodes.node[partition.me].broker
        registration = broker.image.partition(partition.topic_id, 0)
        elected = next(each for each in registration.replicas if each != partition.me)
        moved = registration._replace(leader=elected, leader_epoch=1, partition_epoch=registration.partition_epoch + 1)
        broker.image.topics[partition.topic_id].partitions[0] = moved
        partition.update(moved, broker.now_ms())
        frame = await client.frame()
        answer = decode(ProduceResponse, 10, frame, 5)[0]
        part = answer.responses[0].partition_responses[0]
        named = [each.node_id for each in answer.node_endpoints]
        assert part.current_leader is not None and part.current_leader.leader_id == elected
        return part.error_code, part.base_offset, part.current_leader.leader_epoch, [each - elected for each in named]

    assert in_world(story, nodes=3) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, 0, 1, [0])


def test_whether_records_are_one_batch_is_looked_at_before_who_leads():
    async def story(nodes: Nodes) -> list[int]:
        client = await nodes.connect()
        await client.create("orders", replicas=1)
        leader = nodes.node[1].broker.image.topic("orders").partitions[0].leader
        other = await nodes.connect(leader % 3 + 1)
        topics = [to("orders", one(b"x") + one(b"y"))]
        two = await other.ask(ProduceRequest(acks=1, timeout_ms=1000, topic_data=topics), 9)
        one_batch = await other.ask(ProduceRequest(acks=1, timeout_ms=1000, topic_data=[to("orders", one(b"x"))]), 9)
        return [each.responses[0].partition_responses[0].error_code for each in (two, one_batch)]

    assert in_world(story, nodes=3) == [ErrorCode.INVALID_RECORD, ErrorCode.NOT_LEADER_OR_FOLLOWER]
