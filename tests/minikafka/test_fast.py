"""The fast path and the plain path answer with the same bytes, and unusual requests take the plain path."""

import asyncio
from collections import Counter
from contextlib import suppress
from random import Random
from types import SimpleNamespace

import pytest

from minikafka import fast
from minikafka.fast import VERSIONS, quick_produce
from minikafka.handlers.produce import produce
from minikafka.records.batch import build_batch
from minikafka.records.record import Record
from minikafka.wire.compile import decode
from minikafka.wire.frame import request_frame, request_header, response_frame
from minikafka.wire.messages.produce import ProduceRequest
from tests.minikafka.replication.replicas import TOPIC_ID, batch
from tests.minikafka.rig import lone_broker
from tests.minikafka.simulated_nodes import FAST, in_world

Topic = ProduceRequest.Topic
Part = ProduceRequest.Topic.Partition


def produce_request(acks=-1, topic="orders", index=0, records=None, **more):
    part = Part(index=index, records=batch("a", "b") if records is None else records)
    return ProduceRequest(
        acks=acks, timeout_ms=1000, topic_data=[Topic(name=topic, topic_id=TOPIC_ID, partition_data=[part])], **more
    )


def quick(broker, request, version=9):
    frame = request_frame(request, version, 7, "client")
    return quick_produce(broker, frame, request_header(frame).position, 7, version)


def by_the_declared_messages(broker, request, version):
    frame = request_frame(request, version, 7, "client")
    again, _ = decode(ProduceRequest, version, frame, request_header(frame).position)
    answers = []
    produce(broker, again, SimpleNamespace(disconnect=None, listener="PLAINTEXT", api_version=version), answers.append)
    return response_frame(answers[0], version, 7, tagged=True)


@pytest.mark.parametrize("acks", [-1, 1])
@pytest.mark.parametrize("version", VERSIONS)
def test_both_ways_answer_with_the_same_bytes_and_write_the_same(version, acks):
    short, long = lone_broker(), lone_broker()
    for _ in range(3):
        assert quick(short, produce_request(acks), version) == by_the_declared_messages(
            long, produce_request(acks), version
        )
    logs = [each.partitions[TOPIC_ID, 0].log for each in (short, long)]
    read = [bytes(log.read(0, 1 << 20, log.log_end_offset).records) for log in logs]
    assert read[0] == read[1]
    assert [log.high_watermark for log in logs] == [6, 6]
    assert short.records_in == long.records_in == 6


@pytest.mark.parametrize(
    "request_",
    [
        produce_request(acks=0),
        produce_request(acks=2),
        produce_request(topic="nobody"),
        produce_request(topic="__consumer_offsets"),
        produce_request(topic="bestellungen-für-alle"),
        produce_request(index=1),
        produce_request(records=b""),
        produce_request(records=b"no batch at all"),
        produce_request(transactional_id="t"),
        ProduceRequest(acks=1, topic_data=[]),
        ProduceRequest(acks=1, topic_data=[Topic(name="orders", partition_data=[])]),
        ProduceRequest(acks=1, topic_data=[Topic(name="orders", partition_data=[Part(), Part()])]),
    ],
)
def test_what_is_unusual_is_left_alone(request_):
    broker = lone_broker()
    assert quick(broker, request_) is None
    assert broker.partitions[TOPIC_ID, 0].log.log_end_offset == 0


def test_what_must_wait_for_replicas_is_left_alone():
    broker = lone_broker(isr=(1, 2), replicas=(1, 2))
    assert quick(broker, produce_request(acks=-1)) is None
    assert broker.partitions[TOPIC_ID, 0].log.log_end_offset == 0
    assert quick(broker, produce_request(acks=1)) is not None


def test_a_request_that_is_cut_anywhere_is_left_alone():
    broker = lone_broker()
    frame = request_frame(produce_request(), 9, 7, "client")
    position = request_header(frame).position
    assert {quick_produce(broker, frame[:cut], position, 7) for cut in range(position, len(frame))} == {None}
    assert broker.partitions[TOPIC_ID, 0].log.log_end_offset == 0


@pytest.mark.parametrize("version", VERSIONS)
def test_a_request_of_another_shape_is_left_alone_whatever_its_bytes_are(version):
    """With a transactional id, all later fields move.  Read at their usual places, they may be no valid varint."""
    broker, random = lone_broker(), Random(version)
    for _ in range(2000):
        request = produce_request(topic="t" * random.randint(1, 249), records=random.randbytes(300))
        request.topic_data[0].topic_id = random.randbytes(16)
        request.topic_data *= random.randint(1, 2)
        request.transactional_id = random.choice((None, random.choice("aü") * random.randint(1, 40)))
        assert quick(broker, request, version) is None


TOPICS = {
    "plain": {},
    "stamped": {"message_timestamp_type": "LogAppendTime"},
    "packed": {"compression_type": "gzip"},
    "keyed": {"cleanup_policy": "compact"},
    "synced": {"flush_messages": "2"},
    "small": {"max_message_bytes": "150"},
}


def any_batch(random):
    """Return a batch that is good, a retry, out of order, transactional, corrupt, cut, or followed by more bytes."""
    records = [Record(random.choice((None, b"k")), random.randbytes(20)) for _ in range(random.randint(1, 5))]
    kind, more = random.randrange(12), {}
    if kind < 4:
        records = records[:1]
        more = {"producer_id": 7, "producer_epoch": 0, "base_sequence": random.randrange(4), "transactional": not kind}
    data = build_batch(records, timestamp_ms=1, codec=random.choice((0, 0, 1)), **more)
    if kind == 4:
        data[random.randrange(len(data))] ^= 1 << random.randrange(8)
    return bytes({5: data[: random.randrange(len(data))], 6: data + data, 7: data + b"junk"}.get(kind, data))


def any_produce(random, topic_ids, number):
    """Return the frame of a Produce.  Most have the shape that the fast path looks for."""
    name = random.choice([*TOPICS, "plain", "plain", "nobody", "__consumer_offsets"])
    parts = [
        Part(index=random.choice((0, 0, 1, 2)), records=any_batch(random)) for _ in range(random.choice((1, 1, 1, 2)))
    ]
    acks = random.choice((-1, -1, -1, 1, 1, 1, 2))
    if random.random() < 0.05:  # a refusal with acks=0 would end the connection
        name, acks, parts = "plain", 0, [Part(index=0, records=batch("unanswered"))]
    topic = Topic(name=name, topic_id=topic_ids.get(name, TOPIC_ID), partition_data=parts)
    request = ProduceRequest(acks=acks, timeout_ms=1000, topic_data=[topic])
    return request_frame(request, random.choice((3, 8, *VERSIONS)), number, "client")


def responses_and_logs(replicas, **settings):
    """Send varied requests in pieces of any size, and a malformed one at the end.  Return what comes back and is stored."""

    async def story(nodes):
        random, client = Random(replicas), await nodes.connect()
        for name, configs in TOPICS.items():
            await client.create(name, partitions=2, replicas=replicas, **configs)
        await asyncio.sleep(1)
        broker = nodes.node[1].broker
        if not broker.partition_named("plain", 0).leading:
            broker = nodes.node[2].broker
            client = await nodes.connect(2)
        frames = [any_produce(random, broker.image.topic_ids, number) for number in range(400)]
        stream = b"".join(frames)
        while stream:
            size = random.choice((1, 7, random.randrange(1, 600)))
            client.writer.write(stream[:size])
            stream = stream[size:]
            await asyncio.sleep(0.01)
        await asyncio.sleep(2)
        cut = request_frame(produce_request(topic="plain"), 9, 400, "client")[4:-10]
        client.writer.write(len(cut).to_bytes(4, "big") + cut)
        received = b""
        with suppress(ConnectionError):
            while more := await client.reader.read(1 << 20):
                received += more
        logs = {each.log.name: each.log for each in broker.partitions.values()}
        return received, {name: bytes(log.read(0, 1 << 20, log.log_end_offset).records) for name, log in logs.items()}

    return in_world(story, nodes=replicas, **settings)


@pytest.mark.heavy
@pytest.mark.parametrize(("replicas", "flushing"), [(1, FAST), (2, {})])
def test_a_broker_without_fast_paths_sends_and_stores_the_same_bytes(replicas, flushing, monkeypatch):
    """By default, a partition without followers answers only after the fsync, and so never on the fast path."""
    answered = Counter()

    def counted(*arguments):
        encoded = quick_produce(*arguments)
        answered[encoded is not None] += 1
        return encoded

    monkeypatch.setattr(fast, "quick_produce", counted)
    plain = responses_and_logs(replicas, mini_fast_paths="false", **flushing)
    assert not answered
    assert responses_and_logs(replicas, **flushing) == plain
    assert answered[True] > 5 and answered[False] > 5
    assert len(plain[0]) > 350 * 40 and plain[1]["plain-0"]
