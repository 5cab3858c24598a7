"""Any input in any state gets the protocol's own answer, causes no internal error, and uses bounded memory."""

import logging

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from minirabbit.wire.methods import (
    BasicAck,
    BasicConsume,
    BasicGet,
    BasicNack,
    BasicQos,
    ChannelClose,
    ChannelOpen,
    ConfirmSelect,
    ConnectionClose,
    ConnectionOpen,
    ConnectionStartOk,
    ConnectionTuneOk,
    ExchangeDeclare,
    QueueBind,
    QueueDeclare,
    QueueDelete,
    TxCommit,
    TxSelect,
)
from minirabbit.wire.reader import PROTOCOL_HEADER
from tests.minirabbit.memory_client import CAPABILITIES, Client, make_broker, publishing

HELLO = [
    PROTOCOL_HEADER,
    ConnectionStartOk({"capabilities": CAPABILITIES}, "PLAIN", b"\0guest\0guest", "en_US").frame(0),
    ConnectionTuneOk(2047, 131072, 0).frame(0),
    ConnectionOpen("/").frame(0),
    ChannelOpen().frame(1),
]
TALK = [
    QueueDeclare(queue="q", arguments={"x-max-length": 5, "x-dead-letter-exchange": "x"}).frame(1),
    ExchangeDeclare(exchange="x", type="topic").frame(1),
    QueueBind(queue="q", exchange="x", routing_key="a.*").frame(1),
    publishing(b"body", "a.b", "x", headers={"n": 1, "CC": ["q"]}, expiration="1000", priority=3),
    publishing(b"body", "q", mandatory=True, delivery_mode=2),
    ConfirmSelect().frame(1),
    BasicQos(prefetch_count=2).frame(1),
    BasicConsume(queue="q", consumer_tag="c", arguments={"x-priority": 1}).frame(1),
    BasicAck(1).frame(1),
    BasicNack(2, True, True).frame(1),
    BasicGet(queue="q").frame(1),
    ChannelOpen().frame(2),
    TxSelect().frame(2),
    publishing(b"later", "q", channel=2),
    TxCommit().frame(2),
    QueueDelete(queue="q").frame(1),
    ChannelClose(200, "bye").frame(1),
    ConnectionClose(200, "bye").frame(0),
]


@st.composite
def corrupt_streams(draw):
    """Some methods in some order, cut anywhere, with some octets changed, removed or added."""
    hello = HELLO[: draw(st.sampled_from([0, 1, 2, 3, 4, 5, 5, 5, 5, 5]))]
    data = bytearray(b"".join(hello + draw(st.lists(st.sampled_from(TALK), max_size=12))))
    start = draw(st.sampled_from([0, len(b"".join(hello))]))
    for _ in range(draw(st.integers(0, 4))):
        if start < len(data):
            at = draw(st.integers(start, len(data) - 1))
            change = draw(st.sampled_from(["replace", "remove", "insert"]))
            octets = draw(st.binary(min_size=1, max_size=3))
            data[at : at + (0 if change == "insert" else len(octets))] = b"" if change == "remove" else octets
    return bytes(data), draw(st.integers(1, max(1, len(data))))


@pytest.mark.heavy
@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(corrupt_streams())
def test_corrupt_input_is_answered_and_never_a_fault_of_ours(caplog, stream):
    data, cut = stream
    caplog.clear()
    client = Client(make_broker(), open_channel=False)
    session = client.session
    for piece in (data[:cut], data[cut:]):
        client.write(piece)
    assert [record.message for record in caplog.records if record.levelno >= logging.ERROR] == []
    assert session.held_bytes <= len(data) + 500
    if not session.ended and data[:8] == PROTOCOL_HEADER:
        for answer in client.received():
            if isinstance(answer, ConnectionClose):
                assert answer.reply_code in (403, 501, 502, 503, 504, 505, 530, 540)
    session.lost()
    other = Client(client.broker)
    assert len(other.call(QueueDeclare(queue="still here"))) == 1


@pytest.mark.parametrize("state", range(1, 6))
def test_in_every_state_corrupt_octets_end_the_connection(state):
    client = Client(make_broker(), open_channel=False)
    client.write(b"".join(HELLO[:state]) + b"\x01\x00\x00\x00\x00\x00\x05hello!")
    answers = client.received()
    if state < 4:  # nobody who has not logged in is told anything
        assert (client.session.state, ConnectionClose in map(type, answers)) == ("closing", False)
    else:
        assert answers[-1].reply_code == 501


def test_a_body_that_is_announced_and_never_comes_costs_nothing():
    client = Client(make_broker())
    for channel in range(2, 1002):
        client.send(ChannelOpen(), channel=channel)
        client.write(publishing(b"x" * 100_000, "q", channel=channel)[:-100_008])
    assert client.session.held_bytes < 1_000_000
