"""How connections begin, and how the server treats those that begin wrongly."""

import pytest

from minirabbit.wire.methods import (
    BasicGet,
    ChannelOpen,
    ChannelOpenOk,
    ConnectionClose,
    ConnectionCloseOk,
    ConnectionOpen,
    ConnectionOpenOk,
    ConnectionStart,
    ConnectionStartOk,
    ConnectionTune,
    ConnectionTuneOk,
    ConnectionUpdateSecret,
    ConnectionUpdateSecretOk,
    QueueDeclare,
)
from minirabbit.wire.reader import PROTOCOL_HEADER
from tests.minirabbit.memory_client import CAPABILITIES, Client, make_broker

GUEST = b"\0guest\0guest"


def start_ok(response=GUEST, mechanism="PLAIN", capabilities=CAPABILITIES):
    return ConnectionStartOk({"capabilities": capabilities}, mechanism, response, "en_US")


def knock(*methods, broker=None):
    """A client that has sent the protocol header and then these methods; returns it and the server's last answers."""
    client = Client(broker or make_broker(), open_channel=False)
    client.write(PROTOCOL_HEADER)
    client.received()
    return client, client.call(*methods, channel=0) if methods else []


def test_the_server_introduces_itself_as_a_rabbitmq_that_celery_knows():
    client = Client(make_broker(), open_channel=False)
    client.write(PROTOCOL_HEADER)
    [start] = client.received()
    assert isinstance(start, ConnectionStart)
    assert (start.mechanisms, start.locales) == (b"PLAIN AMQPLAIN", b"en_US")
    properties = start.server_properties
    assert (properties["product"], properties["version"]) == ("RabbitMQ", "3.13.7")
    assert properties["capabilities"] == {
        "publisher_confirms": True,
        "exchange_exchange_bindings": True,
        "basic.nack": True,
        "consumer_cancel_notify": True,
        "connection.blocked": True,
        "consumer_priorities": True,
        "authentication_failure_close": True,
        "per_consumer_qos": True,
        "direct_reply_to": True,
    }


def test_each_step_is_answered_by_the_next():
    client, answer = knock(start_ok())
    assert answer == [ConnectionTune(2047, 131072, 60)]
    assert client.call(ConnectionTuneOk(100, 8192, 30), ConnectionOpen("/"), channel=0) == [ConnectionOpenOk()]
    session = client.session
    assert (session.channel_max, session.frame_max, session.heartbeat, session.state) == (100, 8192, 30, "running")


def test_a_client_may_say_everything_at_once_and_octet_by_octet():
    client = Client(make_broker(), open_channel=False)
    hello = [start_ok(), ConnectionTuneOk(0x7FF, 131072, 0), ConnectionOpen("/")]
    for octet in PROTOCOL_HEADER + b"".join(method.frame(0) for method in hello) + ChannelOpen().frame(1):
        client.write(bytes([octet]))
    assert client.received()[1:] == [ConnectionTune(2047, 131072, 60), ConnectionOpenOk(), ChannelOpenOk()]


def test_amqplain_is_a_table_without_its_length():
    response = b"\x05LOGINS\x00\x00\x00\x05guest" + b"\x08PASSWORDS\x00\x00\x00\x05guest"
    assert knock(start_ok(response, "AMQPLAIN"))[1] == [ConnectionTune(2047, 131072, 60)]


@pytest.mark.parametrize("header", [b"AMQP\x00\x01\x00\x00", b"AMQP\x03\x01\x00\x00", b"GET / HTTP/1.1\r\n\r\n"])
def test_a_wrong_protocol_header_is_answered_with_ours(header):
    client = Client(make_broker(), open_channel=False)
    client.write(header)
    assert (client.session.take_output(), client.session.ended) == ([PROTOCOL_HEADER], True)


@pytest.mark.parametrize(
    ("header", "warnings"), [(b"AMQP\x00\x01\x00\x00", 1), (b"AMQP\x03\x01\x00\x00", 1), (b"GET / HT", 0)]
)
def test_the_log_points_a_client_of_amqp_1_to_the_other_tutorials_once(header, warnings, caplog):
    broker = make_broker()
    for _ in range(2):
        Client(broker, open_channel=False).write(header)
    assert caplog.text.count("choose the tutorials for AMQP 0-9-1") == warnings


def test_a_refused_login_is_explained_to_a_client_that_understands_it():
    client, answer = knock(start_ok(b"\0guest\0wrong"))
    text = (
        "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For details see the broker logfile."
    )
    assert answer == [ConnectionClose(403, text, 0, 0)]
    assert client.call(ConnectionCloseOk(), channel=0) == []
    assert client.session.ended


@pytest.mark.parametrize(
    "methods",
    [
        [start_ok(b"\0guest\0wrong", capabilities={})],
        [start_ok(mechanism="EXTERNAL")],
        [start_ok(b"no zeros at all")],
        [start_ok(b"\x05LOGINS\x00\x00\x00\x05guest", "AMQPLAIN")],
        [ConnectionOpen("/")],
        [start_ok(), ConnectionOpen("/")],
        [start_ok(), start_ok()],
    ],
)
def test_other_mistakes_are_met_with_three_seconds_of_silence(methods):
    client, answer = knock(*methods)
    assert [type(each) for each in answer] in ([], [ConnectionTune])
    client.broker.clock.now += 2_900
    client.broker.begin_turn()
    client.session.tick()
    assert not client.session.ended
    client.broker.clock.now += 100
    client.broker.begin_turn()
    client.session.tick()
    assert (client.received(), client.session.ended) == ([], True)


@pytest.mark.parametrize(
    ("tune_ok", "text"),
    [
        ((2048, 131072, 60), "negotiated channel_max = 2048 is higher than the maximum allowed value (2047)"),
        ((0, 131072, 60), "negotiated channel_max = 0 (no limit) is higher than the maximum allowed value (2047)"),
        ((2047, 131073, 60), "negotiated frame_max = 131073 is higher than the maximum allowed value (131072)"),
        ((2047, 0, 60), "negotiated frame_max = 0 (no limit) is higher than the maximum allowed value (131072)"),
        ((2047, 4095, 60), "negotiated frame_max = 4095 is lower than the minimum allowed value (4096)"),
    ],
)
def test_a_limit_may_only_be_lowered(tune_ok, text):
    assert knock(start_ok(), ConnectionTuneOk(*tune_ok))[1][1:] == [
        ConnectionClose(530, f"NOT_ALLOWED - {text}", 10, 31)
    ]


def test_only_the_login_mechanisms_of_the_settings_are_offered_and_taken():
    broker = make_broker(auth_mechanisms={"1": "AMQPLAIN"})
    client = Client(broker, open_channel=False)
    client.write(PROTOCOL_HEADER)
    assert client.received()[0].mechanisms == b"AMQPLAIN"
    client.send(start_ok(), channel=0)
    assert client.session.closing


def test_two_peers_without_limits_exchange_frames_of_any_size():
    client = Client(make_broker(frame_max=0, channel_max=0), frame_max=0, channel_max=0)
    client.call(QueueDeclare(queue="q"))
    client.publish(b"x" * 500_000, "q")
    assert len(client.call(BasicGet(queue="q"))[0][1]) == 500_000


def test_an_unknown_virtual_host_is_refused():
    client = Client(make_broker(), open_channel=False)
    assert client.log_in(vhost="nowhere") == [ConnectionClose(530, "NOT_ALLOWED - vhost nowhere not found", 10, 40)]


def test_a_virtual_host_without_rights_is_refused():
    broker = make_broker()
    broker.add_virtual_host("private")
    text = "NOT_ALLOWED - access to vhost 'private' refused for user 'guest'"
    assert Client(broker, open_channel=False).log_in(vhost="private") == [ConnectionClose(530, text, 10, 40)]


def test_a_user_has_no_more_connections_than_allowed():
    broker = make_broker()
    broker.put_user("guest", password="guest", limits={"max-connections": 1})
    Client(broker)
    text = "NOT_ALLOWED - connection refused for user 'guest': user connection limit (1) is reached"
    assert Client(broker, open_channel=False).log_in() == [ConnectionClose(530, text, 10, 40)]


def test_a_client_that_does_not_finish_is_disconnected_after_ten_seconds():
    client, _ = knock(start_ok())
    client.broker.clock.now += 10_000
    client.broker.begin_turn()
    client.session.tick()
    assert client.session.ended


def test_a_client_may_bring_a_new_secret():
    client = Client(make_broker())
    assert client.call(ConnectionUpdateSecret(b"token", "expires"), channel=0) == [ConnectionUpdateSecretOk()]


def test_a_client_may_leave_in_every_state():
    for methods in ([], [start_ok()], [start_ok(), ConnectionTuneOk(2047, 131072, 0)]):
        client, _ = knock(*methods)
        assert client.call(ConnectionClose(200, "bye"), channel=0) == [ConnectionCloseOk()]


def test_a_node_has_no_more_connections_than_its_setting_allows():
    broker = make_broker(connection_max=1)
    Client(broker)
    text = "NOT_ALLOWED - connection refused: node connection limit (1) is reached"
    assert Client(broker, open_channel=False).log_in() == [ConnectionClose(530, text, 10, 40)]


def test_a_virtual_host_has_no_more_connections_than_its_limit_allows():
    broker = make_broker()
    broker.put_parameter("vhost-limits", "/", "limits", {"max-connections": 1})
    Client(broker)
    text = "NOT_ALLOWED - access to vhost '/' refused for user 'guest': connection limit (1) is reached"
    assert Client(broker, open_channel=False).log_in() == [ConnectionClose(530, text, 10, 40)]
