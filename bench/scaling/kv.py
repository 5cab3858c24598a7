"""The dimensions of kvstore, on one node."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from bench.scaling.http_client import TIMEOUT_S, Client, connect_many
from bench.scaling.meter import CONSTANT, Dimension, Meter
from mini_infra.testing.servers import KeyValueStore


def connect(server: KeyValueStore) -> Any:
    import redis  # only here, since the library is optional

    return redis.Redis.from_url(server.redis_url, socket_timeout=TIMEOUT_S)


@contextmanager
def measured(server: KeyValueStore, meter: Meter) -> Iterator[None]:
    with connect(server) as other, meter(server, other.ping):
        yield


def write_keys(server: KeyValueStore, count: int) -> None:
    with connect(server) as client:
        client.mset({f"key:{number}": "value" for number in range(count)})


def parts(n: int, meter: Meter) -> None:
    with KeyValueStore() as server, measured(server, meter):
        write_keys(server, n)


def value(n: int, meter: Meter) -> None:
    data = bytes(1000 * n)
    with KeyValueStore() as server, connect(server) as client, Client(server.port) as http, measured(server, meter):
        client.set("large", data)
        http.call("PUT", "/buckets/b/keys/large", data, 204)
        assert client.get("large") == http.call("GET", "/buckets/b/keys/large") == data


def keys(n: int, meter: Meter) -> None:
    with KeyValueStore() as server, connect(server) as client, measured(server, meter):
        pipeline = client.pipeline(transaction=False)
        for number in range(n):
            pipeline.set(f"key:{number}", "value")
        pipeline.execute()
        assert len(client.keys()) == n
        client.flushdb()


def connections(n: int, meter: Meter) -> None:
    with KeyValueStore() as server, measured(server, meter):
        connect_many(server.port, "/ping", n)


def siblings(n: int, meter: Meter) -> None:
    with KeyValueStore({"max-siblings": n}) as server, connect(server) as client, Client(server.port) as http:
        http.call("PUT", "/buckets/redis/props", b'{"props": {"allow_mult": true}}', 204)
        for number in range(n):
            http.call("PUT", "/buckets/redis/keys/cart", b"%d" % number, 204)
        with measured(server, meter):
            for _ in range(200):
                assert len(client.execute_command("KV.GET", "cart")[1]) == n


def buckets(n: int, meter: Meter) -> None:
    with KeyValueStore() as server, Client(server.port) as http, measured(server, meter):
        for number in range(n):
            http.call("PUT", f"/buckets/{number}/keys/key", b"1", 204)
        assert len(json.loads(http.call("GET", "/buckets?buckets=true"))["buckets"]) == n


def properties(n: int, meter: Meter) -> None:
    with KeyValueStore() as server, Client(server.port) as http, measured(server, meter):
        for number in range(n):
            http.call("PUT", f"/buckets/{number}/props", b'{"props": {"allow_mult": true}}', 204)


def start(n: int, meter: Meter) -> None:
    with KeyValueStore({"file-size": "64kb"}) as server:
        write_keys(server, n)
        with meter(server):
            server.restart()
        with connect(server) as client:
            assert len(client.keys()) == n


def restarts(n: int, meter: Meter) -> None:
    with KeyValueStore() as server:
        for _ in range(n):
            with meter(server):  # the last round counts
                server.restart()
                write_keys(server, 200)


DIMENSIONS = (
    Dimension("parts", "one MSET of n keys", 2000, parts),
    Dimension("value", "write and read n kB, by RESP and by HTTP", 1600, value),
    Dimension("keys", "write, list and delete n keys", 800, keys),
    Dimension("connections", "n clients send a request each", 300, connections),
    Dimension("siblings", "200 reads of a key with n siblings", 40, siblings),
    Dimension("buckets", "write to n buckets, and list them", 200, buckets),
    Dimension("properties", "set a property of n buckets", 50, properties),
    Dimension("start", "a start with n keys", 3000, start),
    Dimension("restarts", "restart number n, and 200 writes", 2, restarts, CONSTANT),
)
