"""A server's URL follows its settings, and a client can use it as it is."""

import base64
from urllib.parse import urlsplit

import pytest
import redis

from mini_infra.testing import Kafka, KeyValueStore, LoadBalancer, Rabbit, RateLimiter, Redis, ServerError
from tests.testing.rig import add_to_kafka, add_to_kv, add_to_rabbit, add_to_redis, http, in_process
from tooling.processes.child import free_port

ODD = "p@ss:/ w%rd"


@pytest.mark.parametrize(
    ("kind", "settings", "use"),
    [
        (Redis, {"port": "{}", "requirepass": ODD, "appendonly": False, "lazyfree-lazy-expire": True}, add_to_redis),
        (Redis, {"port": "{}", "bind": "localhost"}, add_to_redis),
        (Kafka, {"listeners": "CONTROLLER://127.0.0.1:{1},PLAINTEXT://localhost:{0}"}, add_to_kafka),
        (Rabbit, {"port": "{}", "default_user": "ann", "default_pass": ODD, "default_vhost": "a/b"}, add_to_rabbit),
        (Rabbit, {"listeners.tcp.default": "127.0.0.1:{}", "log.console": True}, add_to_rabbit),
        (KeyValueStore, {"http": "{}", "allow-mult": False}, add_to_kv),
        (RateLimiter, {"port": "{}"}, lambda url: http(url, "GET", "/auth")[0] == 200),
        (
            LoadBalancer,
            {"listen": "127.0.0.1:{}", "backend": "127.0.0.1:{1}"},
            lambda url: http(url, "GET", "/")[0] > 500,
        ),
    ],
)
def test_a_client_reaches_the_port_and_the_login_of_the_settings(kind, settings, use):
    ports = free_port(), free_port()
    server = kind({name: value.format(*ports) if isinstance(value, str) else value for name, value in settings.items()})
    assert server.port == ports[0]
    assert in_process(server, use) == 1


@pytest.mark.parametrize(
    ("users", "who"),
    [("default on >one ~* +@all", "default"), (["default off", "ann on >p@ss ~* +@all"], "ann")],
)
def test_the_url_of_redis_logs_in_as_a_user_of_the_settings(users, who):
    with Redis({"user": users}) as server, redis.Redis.from_url(server.url) as client:
        assert client.acl_whoami() == who


def test_further_urls_follow_the_settings():
    def whoami(_):
        parts = urlsplit(rabbit.management_url)
        login = base64.b64encode(f"{parts.username}:{parts.password}".encode()).decode()
        return http(rabbit.management_url, "GET", "/api/whoami", None, {"Authorization": f"Basic {login}"})

    port = free_port()
    rabbit = Rabbit({"management.tcp.port": port, "default_user": "ann"})
    assert rabbit.management_url == f"http://ann:guest@127.0.0.1:{port}"
    assert b'"ann"' in in_process(rabbit, whoami)[1]
    assert KeyValueStore({"resp": port}).redis_url == f"redis://127.0.0.1:{port}"
    assert Redis({"port": 0, "tls-port": port, "bind": "::1"}).url == f"rediss://[::1]:{port}/0"


def test_a_port_that_nobody_knows_gives_an_error_and_no_dead_url():
    with pytest.raises(ServerError, match="its settings give the port 0"):
        _ = KeyValueStore({"http": 0}).url
