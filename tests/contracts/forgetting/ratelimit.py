"""What ends in the limiter: connections and calls, and the keys that it counts."""

from h2.events import DataReceived, PingAckReceived, StreamEnded
from h2.settings import SettingCodes

from chaos.planted import Change
from mini_infra.testing import RateLimiter
from ratelimit.service import envoy
from tests.contracts.access_control.ratelimit import every_port
from tests.contracts.forgetting.cases import (
    CLOSED_STREAM,
    FILLING,
    Http2,
    Port,
    Setup,
    admin_port,
    half_a_body,
    http,
    is_refused,
    leaves_at_once,
    leaves_during_reply,
    with_every_port,
)
from tests.contracts.forgetting.counting import LARGE, read_until

RULES = '[[rules]]\nname = "users"\nwho = "user"\nlimit = "5 per hour"\n'
GRPC = {"content-type": "application/grpc", "te": "trailers"}
EMPTY_MESSAGE = bytes(5)


def half_a_call(client):
    for _ in client.things():
        with client.connected() as connection:
            h2 = Http2(connection)
            h2.send(h2.begin("POST", envoy.METHOD, GRPC), b"\0" + (2 * LARGE).to_bytes(4) + FILLING)
            h2.flush()
            client.settle()


def half_an_answer(client):
    """The answers are small, so the client gives them a window of one byte."""
    for _ in client.things():
        with client.connected() as connection:
            h2 = Http2(connection, {SettingCodes.INITIAL_WINDOW_SIZE: 1})
            h2.codec.send_data(h2.begin("POST", envoy.METHOD, GRPC), EMPTY_MESSAGE, end_stream=True)
            h2.wait_for(DataReceived)


def cancelled_calls(client):
    """The connection stays, as Envoy's does.  Every second reset arrives in the same read as its call."""
    with client.connected() as connection:
        h2 = Http2(connection)
        for number in client.things(kept_blocks=CLOSED_STREAM):
            stream = h2.begin("POST", envoy.METHOD, GRPC)
            if number % 2:
                h2.send(stream, b"\0" + (2 * LARGE).to_bytes(4) + FILLING)
                h2.flush()
                client.settle()
            h2.codec.reset_stream(stream)
            h2.codec.ping(bytes(8))
            h2.wait_for(PingAckReceived)


def malformed_calls(client):
    with client.connected() as connection:
        h2 = Http2(connection)
        for _ in client.things(kept_blocks=CLOSED_STREAM):
            stream = h2.begin("POST", envoy.METHOD, GRPC)
            h2.send(stream, b"\0" + LARGE.to_bytes(4) + b"\xff" * LARGE)
            h2.codec.end_stream(stream)
            h2.wait_for(StreamEnded)


def keys_that_are_reset(client):
    with client.connected() as connection:
        # The table of the busiest keys has a bound, and the timing wheel names a key until its limit's period is over.
        for number in client.things(kept_blocks=10, kept_types=("list", "dict")):
            connection.sendall(http("POST", "/check", b'{"user": "%d"}' % number))
            read_until(connection, b"HTTP/1.1 200")
            connection.sendall(http("DELETE", f"/limits/user={number}"))
            read_until(connection, b'"forgotten": ["users"]')


PORTS = {
    "clients": Port(
        half_a_body("POST", "/check"),
        leaves_during_reply(http("POST", "/check", b'{"headers": {"%b": 1}}' % FILLING)),  # the refusal has the name
        leaves_at_once(http("GET", "/auth")),
        is_refused(http("POST", "/check", FILLING), b"HTTP/1.1 400"),
    ),
    "grpc": Port(half_a_call, half_an_answer, cancelled_calls, malformed_calls),
    "admin": admin_port(),
}
FIXTURE = with_every_port(lambda: RateLimiter(rules=RULES), every_port)
SETUPS = {"ratelimit": Setup(FIXTURE, PORTS, {"keys": keys_that_are_reset})}

PLANTED_BUGS = [
    ("ratelimit", "grpc, abandoned", "objects stay", Change(envoy.grpc_server, "ReleasingServer(", "Server("))
]
