"""The moments and the steps in each protocol.  A conversation is a list of a direction, a frame, and what is found in it."""

import struct
from random import Random

import pytest
from hiredis import pack_command
from pamqp import body, commands, frame, header

from mini_infra.testing.chaos.moments import Moment
from mini_infra.testing.chaos.protocols import parser_of
from mini_infra.testing.chaos.protocols.frames import Member, Unreadable
from mini_infra.testing.chaos.steps import Passage, pattern_of
from minikafka.wire.frame import request_frame, response_frame
from minikafka.wire.messages.fetch import FetchRequest, FetchResponse
from minikafka.wire.messages.groups import JoinGroupRequest, JoinGroupResponse
from minikafka.wire.messages.offsets import OffsetCommitRequest, OffsetCommitResponse
from minikafka.wire.messages.produce import ProduceRequest
from minikafka.wire.messages.transactions import EndTxnRequest, EndTxnResponse

ASK, ANSWER = "requests", "responses"


def redis(line):
    return pack_command(tuple(line.split()))


def produce(version, acks, number, transaction=None):
    request = ProduceRequest(transactional_id=transaction, acks=acks, timeout_ms=0, topic_data=[])
    return request_frame(request, version, number, "client")


def postgres(kind, fields):
    return kind + (len(fields) + 4).to_bytes(4) + fields


CONVERSATIONS = {
    "redis": [
        (ASK, redis("SET LPOP XACK") + b"PING\r\n"),
        (ASK, redis("blpop jobs 1"), "before redis pop"),
        (ASK, redis("LPOP jobs"), "before redis pop"),
        (ANSWER, b"+OK\r\n+PONG\r\n*-1\r\n>1\r\n$1\r\nx\r\n"),
        (ANSWER, b"$4\r\n\r\n\r\n\r\n", "after redis pop"),
        (ASK, redis("MULTI") + redis("XACK s g 1")),
        (ASK, redis("EXEC"), "before redis ack"),
        (ANSWER, b"+OK\r\n+QUEUED\r\n"),
        (ANSWER, b"*1\r\n:1\r\n", "after redis ack"),
        (ASK, redis("EVALSHA abc 0"), "before redis script"),
        (ANSWER, b"-NOSCRIPT\r\n"),
    ],
    "amqp": [
        (ASK, b"AMQP\0\0\x09\x01" + frame.marshal(commands.Basic.Qos(), 1)),
        (ASK, frame.marshal(commands.Basic.Publish(), 1), "before amqp publish"),
        (ASK, frame.marshal(header.ContentHeader(body_size=5), 1) + frame.marshal(body.ContentBody(b"\0<\0P"), 1)),
        (ASK, frame.marshal(commands.Basic.Ack(1), 2), "before amqp ack", "after amqp ack"),
        (ASK, frame.marshal(body.ContentBody(b"x"), 1), "after amqp publish"),
        (ANSWER, frame.marshal(commands.Basic.Ack(1), 1)),
    ],
    "kafka": [
        *((ASK, produce(version, 0, 1), "before kafka produce", "after kafka produce") for version in (3, 9)),
        (ASK, produce(9, -1, 2, "transaction"), "before kafka produce"),
        (ASK, struct.pack(">ihhi", 8, 3, 1, 3)),
        (ASK, struct.pack(">ihhi", 8, 8, 2, 4), "before kafka commit"),
        (ANSWER, struct.pack(">ii", 4, 2), "after kafka produce"),
        (ANSWER, struct.pack(">ii", 4, 3)),
        (ANSWER, struct.pack(">ii", 4, 4), "after kafka commit"),
    ],
    "postgres": [
        (ASK, struct.pack(">ii", 8, 80877103)),
        (ANSWER, b"N"),
        (ASK, struct.pack(">ii", 8, 3 << 16) + postgres(b"Q", b"BEGIN\0") + postgres(b"Q", b"INSERT 'COMMIT'\0")),
        (ANSWER, postgres(b"C", b"INSERT 0 1\0") + postgres(b"Z", b"T")),
        (ASK, postgres(b"P", b"s\0/* why */ commit\0\0\0") + postgres(b"B", b"\0s\0\0\0")),
        (ASK, postgres(b"E", b"\0\0\0\0\0"), "before postgres commit"),
        (ANSWER, postgres(b"C", b"COMMIT\0"), "after postgres commit"),
        (ANSWER, postgres(b"Z", b"I")),
        (ASK, postgres(b"Q", b"UPDATE t SET n = 1\0"), "before postgres commit"),
        (ANSWER, postgres(b"C", b"UPDATE 1\0") + postgres(b"Z", b"I"), "after postgres commit"),
        (ANSWER, postgres(b"C", b"UPDATE 1\0") + postgres(b"C", b"ROLLBACK\0") + postgres(b"Z", b"I")),
    ],
}


def commit(number, offset):
    partition = OffsetCommitRequest.Topic.Partition(committed_offset=offset)
    topics = [OffsetCommitRequest.Topic(name="jobs", partitions=[partition])]
    return request_frame(OffsetCommitRequest(group_id="ledger", topics=topics), 2, number)


def fetched(number, records):
    topic = FetchResponse.Topic(topic="jobs", partitions=[FetchResponse.Topic.Partition(records=records)])
    return response_frame(FetchResponse(responses=[topic]), 10, number, False)


def amqp(method):
    return frame.marshal(method, 1)


def query(text):
    return postgres(b"Q", text.encode() + b"\0")


def ready(tag, status=b"I"):
    return postgres(b"C", tag + b"\0") + postgres(b"Z", status)


STEPS = {
    "redis": [
        (ASK, redis("SET seen:17 1 nx") + redis("PING"), "before SET seen:* NX"),
        (ANSWER, b"$-1\r\n+PONG\r\n", "after SET seen:* NX: EMPTY"),
        (ASK, redis("MULTI") + redis("GET a") + redis("HSET job:3 a b") + redis("LREM busy 1 3")),
        (ASK, redis("EXEC"), "before MULTI HSET job:*, LREM busy"),
        (ANSWER, b"+OK\r\n" + b"+QUEUED\r\n" * 3),
        (ANSWER, b"*3\r\n_\r\n:0\r\n:1\r\n", "after MULTI HSET job:*, LREM busy: CHANGED"),
        (ASK, redis("EVALSHA 63143b6f8007b98c53ca2149822777b3566f9241 1 q ack 7"), "before script 63143b q ack"),
        (ANSWER, b"-NOSCRIPT\r\n"),
        (ASK, redis("EVAL return 1 q fetch 7"), "before script 63143b q fetch"),
        (ANSWER, b"*2\r\n:0\r\n$1\r\n7\r\n", "after script 63143b q fetch: DATA"),
        (ASK, redis("XREADGROUP GROUP g me STREAMS jobs >"), "before XREADGROUP jobs"),
        (ANSWER, b">3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\nx\r\n", "after message news: DATA"),
        (ASK, redis("JSON.SET order:1 $ 1") + redis("EVAL x y"), "before JSON.SET order:*", "before script 11f6ad x"),
    ],
    "amqp": [
        (ASK, amqp(commands.Basic.Consume(queue="jobs"))),
        (ANSWER, amqp(commands.Basic.ConsumeOk("tag"))),
        (ANSWER, amqp(commands.Basic.Deliver("tag", 1, False, "", "jobs")), "after deliver jobs: DATA"),
        (ASK, amqp(commands.Basic.Publish(routing_key="mails")), "before publish mails"),
        (ASK, amqp(header.ContentHeader(body_size=0)), "after publish mails: CHANGED"),
        (ASK, amqp(commands.Basic.Ack(1)), "before ack jobs", "after ack jobs: CHANGED"),
        (ASK, amqp(commands.Tx.Select()) + amqp(commands.Basic.Get(queue="mails")), "before get mails"),
        (ANSWER, amqp(commands.Basic.GetOk(2, False, "", "mails", 0)), "after get mails: DATA"),
        (ASK, amqp(commands.Basic.Ack(2)) + amqp(commands.Tx.Commit()), "before tx.commit"),
        (ANSWER, amqp(commands.Tx.CommitOk()), "after tx.commit: CHANGED"),
    ],
    "kafka": [
        (ASK, request_frame(JoinGroupRequest(group_id="ledger"), 1, 1)),
        (ANSWER, response_frame(JoinGroupResponse(member_id="m", protocol_name=""), 1, 1, False), "m joins ledger"),
        *((ASK, request_frame(FetchRequest(), 10, number), "before Fetch") for number in (2, 3)),
        (ANSWER, fetched(2, b"") + fetched(3, b"batch"), "after Fetch: EMPTY", "after Fetch: DATA"),
        (ASK, commit(4, 1), "before OffsetCommit ledger"),
        (ANSWER, response_frame(OffsetCommitResponse(), 2, 4, False), "after OffsetCommit ledger: CHANGED"),
        (ASK, commit(5, 1) + produce(9, -1, 6, "transaction")),
        (ASK, request_frame(EndTxnRequest(committed=True), 1, 7), "before EndTxn"),
        (ANSWER, response_frame(EndTxnResponse(error_code=47), 1, 7, False), "after EndTxn: ERROR"),
    ],
    "postgres": [
        (ASK, struct.pack(">ii", 8, 3 << 16)),
        (ANSWER, postgres(b"Z", b"I")),
        (ASK, query("BEGIN") + query("INSERT INTO ledger VALUES (7, 'a;b')") + query("ROLLBACK TO mark")),
        (ASK, query("COMMIT"), "before COMMIT INSERT INTO ledger"),
        (ANSWER, ready(b"BEGIN", b"T") + ready(b"INSERT 0 1", b"T") + ready(b"ROLLBACK", b"T")),
        (ANSWER, ready(b"COMMIT"), "after COMMIT INSERT INTO ledger: CHANGED"),
        (ASK, query("BEGIN; UPDATE t SET n = 1; ROLLBACK; BEGIN; COMMIT")),
        (ANSWER, ready(b"COMMIT")),
        (ASK, postgres(b"P", b"\0SELECT book($1) -- 7\0\0\0") + postgres(b"B", bytes(8))),
        (ASK, postgres(b"E", bytes(5)) + postgres(b"S", b""), "before SELECT book(?)"),
        (ANSWER, postgres(b"D", bytes(2)) + ready(b"SELECT 1"), "after SELECT book(?): DATA"),
        (ASK, query("delete from jobs where id = 3"), "before delete from jobs"),
        (ANSWER, ready(b"DELETE 0"), "after delete from jobs: EMPTY"),
    ],
    "http": [
        (ASK, b"POST /charges/7?key=a HTTP/1.1\r\nContent-Length: 3\r\n\r\n\x16\x03\n", "before POST /charges/*"),
        (ANSWER, b"HTTP/1.1 100 Continue\r\n\r\n"),
        (ANSWER, b"HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n", "after POST /charges/*: DATA"),
        (ANSWER, b"2\r\n\r\n\r\n0\r\n\r\n"),
        (ASK, b"HEAD / HTTP/1.1\r\n\r\nPUT /a HTTP/1.1\r\n\r\n", "before HEAD /", "before PUT /a"),
        (ANSWER, b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", "after HEAD /: DATA"),
        (ANSWER, b"HTTP/1.0 500 Error\r\n\r\nHTTP/1.1 200 OK\r\n\r\n", "after PUT /a: ERROR"),
    ],
}


def told(event):
    match event:
        case Passage(when, request, outcome):
            return f"{when} {request.pattern}" + f": {outcome.name}" * (when == "after")
        case Member(group_id, member_id):
            return f"{member_id} joins {group_id}"
    return str(event)


def follow(name, conversation, size, kinds):
    protocol = parser_of(name)({})
    for direction, data, *expected in conversation:
        pieces = [data[start : start + size] for start in range(0, len(data), size)]
        events = [event for piece in pieces for event, _, _ in getattr(protocol, direction).receive(piece)]
        assert [told(event) for event in events if isinstance(event, kinds)] == expected, data


@pytest.mark.parametrize("size", [1, 7, 1000])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_the_same_moments_are_found_however_the_bytes_arrive(name, size):
    follow(name, CONVERSATIONS[name], size, Moment)


@pytest.mark.parametrize("size", [1, 7, 1000])
@pytest.mark.parametrize("name", STEPS)
def test_the_same_steps_are_found_however_the_bytes_arrive(name, size):
    follow(name, STEPS[name], size, Passage | Member)


@pytest.mark.parametrize(
    ("key", "pattern"),
    [
        ("result-0c1d2e3f-abcd-4abc-8abc-0123456789ab", "result-*"),
        ("worker:9f86d081884c7d65:jobs", "worker:*:jobs"),
        ("processed:2030-01-31", "processed:*"),
        ("job7", "job*"),
        ("payments", "payments"),
    ],
)
def test_a_pattern_has_a_star_for_each_id(key, pattern):
    assert pattern_of(key) == pattern


@pytest.mark.parametrize("name", STEPS)
def test_tls_is_recognised(name):
    with pytest.raises(Unreadable, match="uses TLS"):
        list(parser_of(name)({}).requests.receive(b"\x16\x03\x01"))


@pytest.mark.parametrize(
    ("name", "data"), [("redis", b"*x\r\n"), ("redis", b"*1\r\n" * 5000), ("postgres", bytes(8))], ids=range(3)
)
def test_a_malformed_frame_is_no_crash(name, data):
    with pytest.raises(Unreadable, match="malformed"):
        list(parser_of(name)({}).requests.receive(data))


@pytest.mark.heavy
@pytest.mark.parametrize("name", STEPS)
def test_a_changed_byte_gives_other_events_or_an_unreadable_connection(name):
    unreadable = 0
    for seed in range(300):
        random, protocol = Random(seed), parser_of(name)({})
        frames = [(direction, bytearray(data)) for direction, data, *_ in STEPS[name]]
        _, victim = random.choice(frames)
        victim[random.randrange(len(victim))] = random.randrange(256)
        try:
            for direction, data in frames:
                list(getattr(protocol, direction).receive(bytes(data)))
        except Unreadable:
            unreadable += 1
    assert unreadable < 300
