"""What ends in kvstore: the connections of its four ports, and keys."""

from chaos.planted import Change
from kvstore.api.redis_connection import RedisConnection
from kvstore.network.peers import result_of
from kvstore.wire.peer import HEADER
from mini_infra.testing import KeyValueStore
from serving.site import Site
from tests.contracts.access_control.kv import every_port
from tests.contracts.cases import Exempt
from tests.contracts.forgetting.cases import (
    FILLING,
    Port,
    Setup,
    admin_port,
    half_a_body,
    http,
    is_hung_up_on,
    is_refused,
    leaves_after_sending,
    leaves_at_once,
    leaves_during_reply,
    with_every_port,
)
from tests.contracts.forgetting.counting import LARGE, read_until
from tests.contracts.forgetting.redis import HALF_A_SET, command, store_large

SIBLINGS_MAX = 2


def upload(client):
    with client.connected() as connection:
        connection.sendall(http("PUT", "/buckets/b/keys/large", FILLING))
        read_until(connection, b"HTTP/1.1 204")


def one_sibling_too_many(client):
    """The coordinator refuses this write, as it refuses one without a quorum."""
    with client.connected() as connection:
        connection.sendall(http("PUT", "/buckets/carts/props", b'{"props": {"allow_mult": true}}'))
        read_until(connection, b"HTTP/1.1 204")
        for _ in range(SIBLINGS_MAX):
            connection.sendall(http("PUT", "/buckets/carts/keys/k", b"milk"))
            read_until(connection, b"HTTP/1.1 204")
    is_refused(http("PUT", "/buckets/carts/keys/k", FILLING), b"too many siblings")(client)


def reads_of_missing_keys(client):
    with client.connected() as connection:
        for number in client.things():
            connection.sendall(http("GET", f"/buckets/b{number}/keys/k{number}"))
            read_until(connection, b"not found")


PORTS = {
    "clients": Port(
        half_a_body("PUT", "/buckets/b/keys/k"),
        leaves_during_reply(http("GET", "/buckets/b/keys/large"), upload),
        leaves_at_once(http("GET", "/buckets/b/keys/k")),
        one_sibling_too_many,
    ),
    "resp": Port(
        leaves_after_sending(HALF_A_SET),
        leaves_during_reply(command(b"GET", b"large"), store_large),
        leaves_at_once(command(b"GET", b"key") * 3 + HALF_A_SET),
        is_refused(command(b"SET", b"key", FILLING, b"NONSENSE"), b"-ERR"),
    ),
    "peer": Port(
        leaves_after_sending(HEADER.pack(2 * LARGE, 0) + FILLING),
        Exempt("only a member is answered"),
        Exempt("only a member is answered"),
        is_hung_up_on(HEADER.pack(LARGE, 0) + FILLING),
    ),
    "admin": admin_port(),
}
OTHERS = {
    "buckets and keys that are only read": reads_of_missing_keys,
    "properties of buckets": Exempt("a reset stays as a tombstone, within the limit that the manual declares"),
}
SETUPS = {"kv": Setup(with_every_port(KeyValueStore, every_port, {"max-siblings": SIBLINGS_MAX}), PORTS, OTHERS)}

PLANTED_BUGS = [
    (
        "kv",
        "resp, request",
        "buffers wait",
        Change(RedisConnection._drop_input, "self._reader = RequestReader()", "pass"),
    ),
    ("kv", "clients, reply", "buffers wait", Change(Site._serve, "if _has_large_body(response):", "if False:")),
    ("kv", "clients, refused", "buffers wait", Change(result_of, "copy(without_traceback(result))", "result")),
]
