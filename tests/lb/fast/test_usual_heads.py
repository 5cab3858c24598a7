"""The fast path for usual heads, beside the plain parser that defines what a head means."""

from dataclasses import fields, replace
from random import Random

import pytest

from lb.fast.usual_heads import usual_request, usual_response
from lb.l7.forward import CONNECTION_LOGIN
from lb.wire.heads import CLAIMS
from lb.wire.http1 import encode_fields, parse_request, parse_response
from tests.lb.rig import corrupted

ORDINARY = [
    b"Accept: */*", b"Cookie: a=b; c=d", b"cookie: e", b"Set-Cookie: a: b", b"Date: today", b"date: now", b"Tea: hot",
    b"Content-Type: text/html", b"Expect: 100-continue", b"Upgrade-Insecure-Requests: 1", b"Authorization: Bearer a",
    b"Content-Length: 0", b"content-length: 012", b"Connection: keep-alive", b"Keep-Alive: timeout=5",
    b"CONNECTION: Close", b"Transfer-Encoding: chunked",
]  # fmt: skip
ODD = [
    b"Host: b", b"Connection: accept", b"Connection: close, te", b"Proxy-Connection: close", b"TE: trailers",
    b"Upgrade: websocket", b"Transfer-Encoding: gzip, chunked", b"transfer-encoding: Chunked", b"Content-Length: 1, 1",
    b"Content-Length: " + b"9" * 19, b"X-Forwarded-For: a", b"X_Forwarded_For: a", b"x-real-ip: a", b"Forwarded: a",
    b"X-Request-Id: 1", b"Max-Forwards: 0", b"Authorization: NTLM a", b"Authorization: Basic a, Negotiate b",
    b"Proxy-Authorization: NTLM a", b"Empty:", b"Empty: ", b"A:b", b"A:  b", b"A: b ", b"A : b", b" folded",
    b"Close: a",
]  # fmt: skip
REQUESTS = [b"%b /a?b=c HTTP/1.1\r\nHost: a:80" % method for method in (b"GET", b"HEAD", b"POST", b"CONNECT")]
ANSWERS = [b"HTTP/1.1 %d Fine\r\nDate: today" % status for status in (101, 200, 200, 204, 304, 426, 503)]


def meaning(head):
    return {each.name: getattr(head, each.name) for each in fields(head) if each.init}


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("starts", "usual", "parse"), [(REQUESTS, usual_request, parse_request), (ANSWERS, usual_response, parse_response)]
)
def test_a_usual_head_means_what_the_plain_parser_says(starts, usual, parse):
    random, compared = Random(1), 0
    for _ in range(20_000):
        lines = random.choices(ORDINARY, k=random.randrange(6)) + random.choices(ODD, k=random.random() < 0.3)
        data = b"\r\n".join([random.choice(starts), *random.sample(lines, len(lines)), b"\r\n"])
        data = corrupted(data, random) if random.random() < 0.5 else data
        if (head := usual(data)) is None:
            continue
        assert head.size == data.index(b"\r\n\r\n") + 4, data
        plain, compared = parse(data[: head.size]), compared + 1
        assert (meaning(head), head.block) == (meaning(plain), encode_fields(plain.fields)), data

        # The steps of a request do not look for these fields in a block.
        assert not CLAIMS.search(b"\n" + b"\n".join(plain.values)), data
        assert not plain.values.keys() & {b"x-request-id", b"max-forwards", b"proxy-authorization"}, data
        assert not CONNECTION_LOGIN.search(b"," + plain.values.get(b"authorization", b"")), data
        assert usual is usual_request or b"date" in plain.values, data
    assert compared > 1000


@pytest.mark.parametrize(
    "lines",
    [
        b"Server: nginx\r\nDate: today\r\nContent-Length: 5\r\nConnection: keep-alive\r\nETag: 1",
        b"Date: today\r\nConnection: keep-alive\r\nKeep-Alive: timeout=5\r\nContent-Length: 5",
        b"Date: today\r\nKeep-Alive: timeout=5, max=9\r\nConnection: Keep-Alive\r\nTransfer-Encoding: chunked\r\nVary: *",
        b"date: today\r\nserver: uvicorn\r\ncontent-length: 5\r\nset-cookie: a=b\r\nset-cookie: c=d",
    ],
)
def test_the_responses_of_common_servers_are_usual(lines):
    assert usual_response(b"HTTP/1.1 200 OK\r\n%b\r\n\r\n" % lines) is not None


def test_a_changed_head_has_no_block():
    head = usual_request(b"GET / HTTP/1.1\r\nHost: a\r\nAccept: */*\r\n\r\n")
    changed = replace(head, fields=())
    assert (changed.block, changed.fields, changed.values) == (None, (), {b"accept": b"*/*"})
