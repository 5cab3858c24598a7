"""RESP requests, however the stream is cut."""

from itertools import pairwise
from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from miniredis.errors import CrossProtocol
from miniredis.numbers import parse_integer
from miniredis.wire.before_auth import LimitedReader
from miniredis.wire.fast import FastReader
from miniredis.wire.input_buffer import LINE_MAX
from miniredis.wire.requests import RequestReader
from tests.oracles.real_redis import request

STREAM = (
    b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"
    b"PING\r\n"
    b"*3\r\n$3\r\nSET\r\n$4\r\na\r\nb\r\n$0\r\n\r\n"
    b"set \"a b\\x41\" 'x'\n"
    b"\r\n"
    b"*0\r\n"
    b"*-1\r\n"
    b"*1\r\n$4\r\nPING\r\n"
)
REQUESTS = [[b"GET", b"k"], [b"PING"], [b"SET", b"a\r\nb", b""], [b"set", b"a bA", b"x"], [b"PING"]]


def received(*pieces: bytes, authenticated: bool = True) -> list[list[bytes]]:
    """Return the requests in `pieces`, on which the plain and the fast reader must agree."""
    found = []
    for usual in (RequestReader(), FastReader()):
        reader = usual if authenticated else LimitedReader(usual)
        found.append([list(one) for piece in pieces for one in reader.receive(piece)])
        assert reader.error is None
    assert found[0] == found[1]
    return found[0]


@pytest.fixture(params=[RequestReader, FastReader])
def reader(request):
    return request.param()


@pytest.fixture
def parsed_numbers(monkeypatch):
    """A mock whose calls are the counts and lengths that the plain reader parses."""
    parse = Mock(wraps=parse_integer)
    monkeypatch.setattr("miniredis.wire.requests.parse_integer", parse)
    return parse


@pytest.mark.parametrize("cut", range(len(STREAM) + 1))
def test_the_same_requests_come_out_wherever_the_stream_is_cut(cut):
    assert received(STREAM[:cut], STREAM[cut:]) == REQUESTS


def test_a_stream_may_come_byte_by_byte():
    assert received(*(STREAM[at : at + 1] for at in range(len(STREAM)))) == REQUESTS


def test_the_two_bytes_after_an_argument_are_skipped_without_a_check():
    assert received(b"*2\r\n$3\r\nGET..$1\r\nk..") == [[b"GET", b"k"]]


def test_the_fast_reader_reads_only_the_cut_request_from_length_to_length():
    reader = FastReader()
    reader.receive(b"*1\r\n")
    reader._read_request = Mock(wraps=reader._read_request)
    assert reader.receive(b"$4\r\nPING\r\n*1\r\n$4\r\nTIME\r\n") == [[b"PING"], [b"TIME"]]
    reader._read_request.assert_called_once_with()


def test_the_same_requests_come_out_before_authentication():
    assert received(STREAM, authenticated=False) == REQUESTS


@settings(deadline=None)  # other programs may keep the machine busy
@given(st.lists(st.lists(st.binary(max_size=40), min_size=1, max_size=5), max_size=20), st.data())
def test_whatever_is_sent_is_received_in_any_pieces(requests, data):
    stream = b"".join(map(request, requests))
    cuts = sorted(data.draw(st.lists(st.integers(0, len(stream)), max_size=5)))
    edges = [0, *cuts, len(stream)]
    assert received(*(stream[a:b] for a, b in pairwise(edges))) == requests


@settings(deadline=None)  # other programs may keep the machine busy
@given(st.integers(1, 6), st.integers(2, 30), st.data())
def test_a_pipeline_of_one_width_is_read_as_a_table(width, depth, data):
    words = st.lists(st.binary(max_size=10), min_size=width, max_size=width)
    requests = data.draw(st.lists(words, min_size=depth, max_size=depth))
    assert received(b"".join(map(request, requests))) == requests


@pytest.mark.parametrize(
    ("stream", "message"),
    [
        (b"*1\r\n:3\r\n", "expected '$', got ':'"),
        (b"*x\r\n", "invalid multibulk length"),
        (b"*2147483648\r\n", "invalid multibulk length"),
        (b"*1\r\n$-1\r\n", "invalid bulk length"),
        (b"*1\r\n$x\r\n", "invalid bulk length"),
        (b"*1\r\n$536870913\r\n", "invalid bulk length"),
        (b'set "a\r\n', "unbalanced quotes in request"),
        (b"x" * 70000, "too big inline request"),
        (b"*" + b"1" * 70000, "too big mbulk count string"),
        (b"*1\r\n$" + b"1" * 70000, "too big bulk count string"),
    ],
)
def test_a_malformed_request_ends_the_stream_with_the_error_of_redis(reader, stream, message):
    assert [list(one) for one in reader.receive(b"PING\r\n" + stream)] == [[b"PING"]]
    assert reader.error is not None
    assert reader.error.reply() == f"-ERR Protocol error: {message}\r\n".encode()
    assert reader.receive(b"PING\r\n") == []


def test_an_error_does_not_keep_the_received_bytes_alive_through_its_traceback(reader):
    reader.receive(b"*x\r\n")
    assert reader.error.__traceback__ is None


@pytest.mark.parametrize(
    ("stream", "authenticated"),
    [(b"*2147483647\r\n", True), (b"*1\r\n$536870912\r\n", True), (b"*10\r\n", False), (b"*1\r\n$16384\r\n", False)],
)
def test_a_request_may_be_as_large_as_each_limit(stream, authenticated):
    assert received(stream, authenticated=authenticated) == []


@pytest.mark.parametrize(
    ("stream", "message"),
    [
        (b"*11\r\n", "unauthenticated multibulk length"),
        (b"*1\r\n$16385\r\n", "unauthenticated bulk length"),
    ],
)
def test_an_unauthenticated_client_may_send_only_little(reader, stream, message):
    reader = LimitedReader(reader)
    assert reader.receive(stream) == []
    assert reader.error is not None and reader.error.args == (message,)


def test_a_large_value_is_joined_once_and_its_size_known(reader, parsed_numbers):
    value = b"v" * 1_000_000
    stream = request([b"SET", b"k", value])
    assert reader.receive(stream[:100]) == []
    parsed_numbers.reset_mock()
    for at in range(100, len(stream) - 1, 65536):
        assert reader.receive(stream[at : min(at + 65536, len(stream) - 1)]) == []
    assert (reader.buffered, parsed_numbers.call_count) == (len(stream) - 1, 0)
    assert [list(one) for one in reader.receive(stream[-1:])] == [[b"SET", b"k", value]]
    assert reader.buffered == 0


def test_a_large_request_is_read_after_authentication(reader):
    limited = LimitedReader(reader)
    many = b"*12\r\n" + b"$1\r\nx\r\n" * 12
    assert limited.receive(b"*2\r\n$4\r\nAUTH\r\n$1\r\np\r\n" + many) == [[b"AUTH", b"p"]]
    assert str(limited.error) == "unauthenticated multibulk length"
    assert (limited.lift_limits(), reader.error) == ((reader, [[b"x"] * 12]), None)


def test_authentication_does_not_forgive_a_malformed_request(reader):
    limited = LimitedReader(reader)
    limited.receive(b"*x\r\n")
    assert (limited.lift_limits(), str(reader.error)) == ((reader, []), "invalid multibulk length")


def test_a_cut_request_and_a_changed_limit_outlast_the_changes_of_reader(reader):
    reader.receive(b"*2\r\n$3\r\nGET\r\n$3\r\nk")
    limited = LimitedReader(reader)
    limited.receive(b"e")
    limited.bulk_max = 5000
    limited.lift_limits()
    assert (reader.receive(b"y\r\n"), reader.bulk_max) == ([[b"GET", b"key"]], 5000)


FORM = b"POST / HTTP/1.1\r\nHost: 127.0.0.1:6379\r\nContent-Type: text/plain\r\n\r\nSET from_a_page 1\r\n"
"""What a browser sends when a web page submits a form to this machine."""


@pytest.mark.parametrize(
    ("stream", "before"),
    [
        (FORM, []),
        (b"\r\n  pOsT\n" + FORM, []),
        (b'"post" /\r\n' + FORM, []),
        (FORM.replace(b"POST", b"PUT"), [b"PUT"]),
        (b"OPTIONS * HTTP/1.1\r\nhost: x\r\n\r\nSET from_a_page 1\r\n", [b"OPTIONS"]),
    ],
)
@pytest.mark.parametrize("piece", [7, 1000])
def test_http_ends_the_connection_before_its_body_is_read(reader, stream, before, piece):
    """redis-server 7.0.15 closes at POST and at Host:, and answers nothing."""
    found = [words[0] for at in range(0, len(stream), piece) for words in reader.receive(stream[at : at + piece])]
    assert found == before
    assert isinstance(reader.error, CrossProtocol) and reader.error.reply() == b""


def test_what_a_page_hides_in_the_greeting_of_tls_is_no_command(reader):
    """A zero byte before the line feed: redis-server 7.0.15 waits for the end of the line, and gives up after 64 KB."""
    greeting = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"
    assert reader.receive(greeting + b"ticket\r\nSET from_a_page 1\r\n") == []
    assert reader.receive(b"SET from_a_page 2\r\n" * 4000) == []
    assert str(reader.error) == "too big inline request"


def test_the_reader_knows_how_much_of_a_large_value_is_missing(reader):
    missing = []
    for data in (b"*2\r\n$4\r\nECHO\r\n$1000\r\n", bytes(600), bytes(400) + b"\r\n", b"PI", b"NG"):
        reader.receive(data)
        missing.append(reader.missing)
    assert missing == [1002, 402, 0, 0, 0]  # a line does not announce its length


@pytest.mark.parametrize(
    ("before", "mark", "message"),
    [
        (b"\r\n", b"*", "too big mbulk count string"),
        (b"*1\r\n", b"$", "too big bulk count string"),
        (b"\r\n", b"x", "too big inline request"),
    ],
)
def test_an_unfinished_line_is_refused_only_when_its_own_bytes_exceed_the_limit(reader, before, mark, message):
    assert (list(reader.receive(before + mark.ljust(LINE_MAX, b"1"))), reader.error) == ([], None)
    assert list(reader.receive(b"1")) == []
    assert str(reader.error) == message
