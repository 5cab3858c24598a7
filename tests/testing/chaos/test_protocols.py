"""The moments in each protocol.  A conversation is a list of a direction, a frame, and the moments in it."""

import struct

import pytest
from hiredis import pack_command
from pamqp import body, commands, frame, header

from mini_infra.testing.chaos.protocols import PROTOCOLS, Unreadable
from minikafka.wire.frame import request_frame
from minikafka.wire.messages.produce import ProduceRequest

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


@pytest.mark.parametrize("size", [1, 7, 1000])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_the_same_moments_are_found_however_the_bytes_arrive(name, size):
    protocol = PROTOCOLS[name]()
    for direction, data, *moments in CONVERSATIONS[name]:
        pieces = [data[start : start + size] for start in range(0, len(data), size)]
        assert [moment for piece in pieces for moment, _ in getattr(protocol, direction).receive(piece)] == moments, (
            data
        )


@pytest.mark.parametrize("name", PROTOCOLS)
def test_tls_is_recognised(name):
    with pytest.raises(Unreadable, match="uses TLS"):
        list(PROTOCOLS[name]().requests.receive(b"\x16\x03\x01"))


@pytest.mark.parametrize(
    ("name", "data"), [("redis", b"*x\r\n"), ("redis", b"*1\r\n" * 5000), ("postgres", bytes(8))], ids=range(3)
)
def test_a_malformed_frame_is_no_crash(name, data):
    with pytest.raises(Unreadable, match="malformed"):
        list(PROTOCOLS[name]().requests.receive(data))
