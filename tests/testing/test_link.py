"""The link between a server and its clients.  A delay is checked only from below, so a busy machine does no harm."""

import socket
import time

import pytest
from confluent_kafka import Producer

from mini_infra.testing import Redis, ServerError
from tests.testing.rig import add_to_kv, add_to_rabbit, add_to_redis, http
from tooling.processes.child import free_port

USES = {
    "mini_redis": add_to_redis,
    "mini_rabbit": add_to_rabbit,
    "mini_kv": add_to_kv,
    "mini_ratelimit": lambda url: http(url, "GET", "/auth")[0] == 200,
    "mini_lb": lambda url: http(url, "GET", "/")[0] > 500,
}


@pytest.mark.mini_link
@pytest.mark.parametrize("name", USES)
def test_a_link_is_delayed_and_refuses_while_its_server_is_dead(request, name):
    server = request.getfixturevalue(name)
    server = server(f"127.0.0.1:{free_port()}") if name == "mini_lb" else server
    server.link.slow(delay_ms=20)
    server.kill()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((server.host, server.port))
    server.restart()
    since = time.monotonic()
    assert USES[name](server.url) == 1
    assert time.monotonic() - since >= 0.038  # each of the two timers may be a millisecond early
    server.link.partition()  # the next test must not notice


@pytest.mark.mini_link
def test_a_cut_is_silent_and_a_reset_is_not(mini_redis):
    with socket.create_connection((mini_redis.host, mini_redis.port), timeout=0.1) as client:
        mini_redis.link.partition()
        client.sendall(b"PING\r\n")
        with pytest.raises(TimeoutError):
            client.recv(64)
        client.settimeout(30)
        mini_redis.link.heal()
        assert client.recv(64) == b"+PONG\r\n"
        mini_redis.link.reset()
        with pytest.raises(ConnectionResetError):
            client.recv(64)
    assert add_to_redis(mini_redis.url) == 1
    with pytest.raises(ValueError, match="delay_ms must be a number"):
        mini_redis.link.slow("200ms")


def test_a_test_without_the_mark_has_no_relay(mini_redis, redis_client):
    assert redis_client.info()["tcp_port"] == mini_redis.port
    with pytest.raises(ServerError, match=r"pytest\.mark\.mini_link"):
        mini_redis.link.partition()


@pytest.mark.mini_link
@pytest.mark.parametrize("name", ["mini_kafka", "mini_kafka_cluster"])
def test_a_kafka_client_stays_on_the_link_after_it_has_read_the_metadata(request, name):
    kafka = request.getfixturevalue(name)
    producer = Producer({"bootstrap.servers": kafka.url})
    producer.produce("topic", b"x")
    assert producer.flush(60) == 0
    link = kafka.link if name == "mini_kafka" else kafka.leader_of("topic").link
    link.partition()
    producer.produce("topic", b"y")
    assert producer.flush(0.3) == 1
    link.heal()
    assert producer.flush(60) == 0


def test_the_relay_takes_the_port_of_the_settings():
    with Redis({"port": (port := free_port())}, link=True) as server:
        assert server.port == port and add_to_redis(server.url) == 1
