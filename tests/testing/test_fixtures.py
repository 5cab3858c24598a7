"""Every fixture, as a user's project uses it.  test_installed.py also runs this file against an installed wheel."""

import os
import socket

import pytest
import redis

from mini_infra.testing import Kafka, KeyValueStore, Rabbit, RateLimiter, Redis
from tests.testing.rig import RULES, add_to_kafka, add_to_kv, add_to_rabbit, add_to_redis, http, in_process

# Each of these makes one acknowledged change, and returns how many the server holds.


STORES = {
    "mini_redis": ("redis_url", Redis, add_to_redis),
    "mini_kafka": ("kafka_bootstrap", Kafka, add_to_kafka),
    "mini_rabbit": ("rabbit_url", Rabbit, add_to_rabbit),
    "mini_kv": ("kv_url", KeyValueStore, add_to_kv),
}


@pytest.fixture
def ratelimit_rules():
    return RULES


@pytest.fixture
def mini_settings():
    return {"redis": {"maxmemory": "64mb"}}


@pytest.mark.parametrize("name", STORES)
def test_data_survives_a_kill_and_a_pause(request, name):
    server, add = request.getfixturevalue(name), STORES[name][2]
    url = server.url
    assert add(url) == 1
    server.kill()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((server.host, server.port))
    server.restart()
    server.pause()
    server.resume()
    assert add(url) == 2
    server.pause()  # the next test must not notice


@pytest.mark.parametrize("name", STORES)
def test_the_next_test_has_an_empty_server(request, name):
    fixture, _, add = STORES[name]
    assert add(request.getfixturevalue(fixture)) == 1


@pytest.mark.parametrize("attempt", range(2))
def test_settings_apply_and_changes_to_them_do_not_reach_the_next_test(redis_client, attempt):
    assert redis_client.info()["maxmemory"] == 64 * 2**20
    redis_client.config_set("maxmemory", 1, "requirepass", "secret")


@pytest.mark.parametrize("attempt", range(2))
def test_the_limiter_has_the_tests_rules_and_has_counted_nothing(ratelimit_url, attempt):
    assert [http(ratelimit_url, "GET", "/auth")[0] for _ in range(3)] == [200, 200, 429]


def test_the_balancer_avoids_a_dead_backend(mini_lb, mini_kv, mini_ratelimit):
    url = mini_lb(mini_kv.address, mini_ratelimit.address).url
    mini_ratelimit.kill()
    assert [http(url, "GET", "/ping") for _ in range(3)] == [(200, b"OK")] * 3


def test_a_list_of_backends_is_refused_with_advice(mini_lb):
    with pytest.raises(pytest.fail.Exception, match="each backend as a separate argument"):
        mini_lb(["127.0.0.1:9001"])


def test_each_call_starts_another_balancer(mini_lb, mini_kv, mini_ratelimit):
    balancers = mini_lb(mini_kv.address), mini_lb(mini_ratelimit.address)
    assert [http(each.url, "GET", "/auth")[0] for each in balancers] == [404, 200]


@pytest.fixture(scope="session")
def filled_stores(redis_client_session, kafka_bootstrap_session, rabbit_url_session, kv_url_session):
    """A project's own session fixture."""
    adders = {kafka_bootstrap_session: add_to_kafka, rabbit_url_session: add_to_rabbit, kv_url_session: add_to_kv}
    return [redis_client_session.incr("count"), *(add(url) for url, add in adders.items())]


@pytest.mark.parametrize("attempt", range(2))
def test_a_session_variant_keeps_its_data_beside_the_tests_own_server(
    filled_stores, redis_client_session, redis_url, attempt
):
    assert filled_stores == [1, 1, 1, 1]
    assert add_to_redis(redis_url) == 1
    assert redis_client_session.get("count") == b"1"


@pytest.mark.parametrize("name", STORES)
def test_a_store_runs_on_one_event_loop_after_another(name):
    _, kind, add = STORES[name]
    assert [in_process(kind(), add) for _ in range(2)] == [1, 1]


def test_sites_are_served_in_process():
    rabbit, guest = Rabbit(), {"Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q="}
    assert in_process(rabbit, lambda _: http(rabbit.management_url, "GET", "/api/queues", None, guest)) == (200, b"[]")
    assert in_process(RateLimiter(), lambda url: http(url, "GET", "/auth")[0]) == 200


def test_a_redis_in_process_leaves_the_current_folder_alone(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert in_process(Redis(), lambda url: redis.Redis.from_url(url).save())
    assert (os.getcwd(), os.listdir()) == (str(tmp_path), [])
