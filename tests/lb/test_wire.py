"""The codecs: at every cut of the stream, and with corrupted bytes beside a second parser."""

import ssl
from contextlib import suppress
from random import Random

import h11
import pytest

from lb.wire import client_hello, proxy_protocol
from lb.wire.heads import BadMessage
from lb.wire.http1 import encode_chunk, encode_last_chunk, encode_request
from lb.wire.reader import request_reader, response_reader
from tests.lb.rig import corrupted

STREAM = (
    b"\r\nPOST /a HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n7;x=y\r\n0\r\n\r\n\r\n\r\n0\r\nSum: 1\r\n\r\n"
    b"\r\nPUT /b HTTP/1.1\r\nHost: h\r\nContent-Length: 4\r\nEmpty:\r\nConnection: x\r\n\r\n\r\n\r\n"
    b"PUT /c HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\nGET /d HTTP/1.1\r\nHost: h\r\n\r\n"
)
MESSAGES = [(b"/a", b"0\r\n\r\n\r\n", ((b"Sum", b"1"),)), (b"/b", b"\r\n\r\n", ()), (b"/c", b"", ()), (b"/d", b"", ())]


def messages(pieces):
    reader, body = request_reader(), b""
    for piece in pieces:
        reader.buffer += piece
        while reader.buffer:
            if reader.trailers is not None:
                if (head := reader.next_head(1000)) is None:
                    break
                if (body := reader.begin_body(head.length, head.length is None)) is not None:
                    yield head, body, ()
                body = b""
            else:
                body += reader.next_piece()
                if reader.trailers is not None:
                    yield head, body, reader.trailers


def test_the_same_messages_come_out_wherever_the_stream_is_cut():
    cuts = [
        [STREAM[:at], STREAM[at : at + size], STREAM[at + size :]] for at in range(len(STREAM)) for size in range(4)
    ]
    for pieces in [*cuts, [bytes([byte]) for byte in STREAM]]:
        assert [(head.target, body, trailers) for head, body, trailers in messages(pieces)] == MESSAGES


@pytest.mark.heavy
def test_whatever_is_accepted_is_written_so_that_h11_reads_the_same_request():
    random, compared = Random(1), 0
    for _ in range(5000):
        with suppress(BadMessage):
            for head, body, trailers in messages([corrupted(STREAM, random)]):
                chunks = encode_chunk(body) * bool(body) + encode_last_chunk(trailers)
                parser = h11.Connection(h11.SERVER)
                parser.receive_data(encode_request(head, head.fields) + (chunks if head.length is None else body))
                if head.target.isascii():  # h11 refuses other targets, which is safe too
                    first, *pieces, end = events_of(parser)
                    assert (first.target, b"".join(each.data for each in pieces)) == (head.target, body)
                    assert (len(end.headers), parser.trailing_data[0]) == (len(trailers), b"")
                    compared += 1
    assert compared > 3000


def events_of(parser):
    while (event := parser.next_event()) not in (h11.NEED_DATA, h11.PAUSED):
        yield event


def test_a_corrupt_response_is_refused_or_has_clean_fields():
    random = Random(2)
    for _ in range(3000):
        reader = response_reader()
        reader.buffer = corrupted(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nA: b\r\nConnection: close\r\n\r\n", random)
        with suppress(BadMessage):
            if head := reader.next_head(1000):
                assert not set(head.reason + b"".join(map(b"".join, head.fields))) & set(b"\r\n\0")


@pytest.mark.parametrize("start", [b"1;", b"0\r\nA: ", b"0"])
def test_endless_framing_of_chunks_is_refused(start):
    head = b"PUT / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"
    with pytest.raises(BadMessage, match="too long"):
        list(messages([head + start, *[b"0" * 1000] * 20]))


@pytest.mark.parametrize("version", ["v1", "v2"])
@pytest.mark.parametrize(
    "endpoints", [None, (("203.0.113.9", 5), ("192.0.2.1", 443)), (("2001:db8::1", 65535), ("::1", 1))]
)
def test_a_proxy_header_is_read_when_it_is_whole(version, endpoints):
    header, random = proxy_protocol.encode(version, endpoints), Random(3)
    assert {proxy_protocol.decode(header[:cut]) for cut in range(len(header))} == {None}
    assert proxy_protocol.decode(header + b"GET") == (endpoints, len(header))
    for _ in range(500):
        with suppress(ValueError):
            found = proxy_protocol.decode(data := corrupted(header, random))
            assert found is None or found[1] <= len(data)


@pytest.mark.parametrize(
    "data", [b"GET /", b"PROXY " + b"x" * 101, b"PROXY TCP4 ::1 ::1 1 1\r\n", b"PROXY TCP4 1.1.1.1 1.1.1.1 1 70000\r\n"]
)
def test_a_wrong_proxy_header_is_refused(data):
    with pytest.raises(ValueError):
        proxy_protocol.decode(data)


def hello(name):
    context, outgoing = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.MemoryBIO()
    context.check_hostname = False
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=name).do_handshake()
    return outgoing.read()


def test_the_server_name_is_found_in_one_record_or_in_several():
    whole, random = hello("Shop.Example.org"), Random(4)
    parts = whole[5:7], whole[7:90], whole[90:]
    for data in whole, b"".join(whole[:3] + len(part).to_bytes(2) + part for part in parts):
        assert {client_hello.server_name(data[:cut]) for cut in range(len(data))} == {None}
        assert client_hello.server_name(data) == "shop.example.org"
    assert [client_hello.server_name(data) for data in (hello(None), b"GET", b"\x16\3\1\0\0" * 99)] == [""] * 3
    assert {type(client_hello.server_name(corrupted(whole, random))) for _ in range(1000)} == {str, type(None)}
