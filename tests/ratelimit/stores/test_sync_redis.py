"""The store over redis-py: its wait for a connection, and what it shares with the asynchronous store: URLs and failovers."""

import asyncio
import errno
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from functools import partial
from unittest.mock import patch

import pytest
import redis

from ratelimit import Ask, Limit, RedisStore, SyncRedisStore
from ratelimit.stores import sync_redis
from ratelimit.stores.call_queue import CallQueue
from ratelimit.stores.redis_address import AddressError
from ratelimit.stores.redis_link import RedisLink, StoreUnavailable
from serving.listener import Bound, tls_context
from tests.certificates import make_certificate
from tests.miniredis.live_server import live_server
from tests.waiting import eventually, until

FIVE = [Ask(Limit.parse("5 per hour"), "ann")]


def test_calls_that_wait_for_a_connection_give_up_when_redis_is_silent():
    with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor(2) as thread:
        store = SyncRedisStore.from_url(
            f"redis://127.0.0.1:{silent.getsockname()[1]}?max_connections=1", timeout_ms=60_000
        )
        first = thread.submit(store.hit, FIVE)
        connection, _ = silent.accept()
        second = thread.submit(store.hit, FIVE)
        until(lambda: store._queue._waiting)
        connection.close()
    assert (first.exception().cause, second.exception().cause, second.exception().sent) == ("store", "own limit", False)


def test_the_wait_ends_if_the_application_keeps_all_connections():
    with patch.object(sync_redis, "FIRST_S", 0.05):
        store = SyncRedisStore.from_url("redis://127.0.0.1:1?max_connections=1", timeout_ms=1)
    store.client.connection_pool.make_connection()
    with pytest.raises(StoreUnavailable, match="no free connection") as caught:
        store.hit(FIVE)
    assert caught.value.cause == "own limit"


def test_a_call_that_gives_up_behind_a_hanging_one_takes_no_turn_with_it():
    queue = CallQueue(1, silence_s=0.01)
    hanging, waiting, later = (queue.new_call() for _ in range(3))
    queue.enter(hanging)
    with pytest.raises(StoreUnavailable):
        queue.enter(waiting)
    queue.leave(waiting)
    queue.leave(hanging)
    queue.enter(later)
    assert later.runs


def test_a_call_that_finds_no_connection_keeps_its_place():
    queue = CallQueue(1, silence_s=60)
    older, newer = (queue.new_call() for _ in range(2))
    queue.enter(older)
    with ThreadPoolExecutor(1) as thread:
        thread.submit(queue.enter, newer)
        until(lambda: queue._waiting)
        queue.requeue(older)
        assert (older.runs, newer.runs) == (True, False)
        queue.leave(older)


@pytest.mark.parametrize("login", ["", "ann:wrong@"], ids=["no cluster", "a wrong password"])
def test_a_mistake_in_the_url_of_a_cluster_still_fails_the_start(redis_port, login):
    with pytest.raises(redis.exceptions.RedisClusterException):
        SyncRedisStore.from_url(f"redis://{login}127.0.0.1:{redis_port}", cluster=True, timeout_ms=60_000)


def test_a_call_waits_while_the_process_is_out_of_files(redis_port):
    store = SyncRedisStore.from_url(f"redis://127.0.0.1:{redis_port}", timeout_ms=60_000)
    results = [OSError(errno.EMFILE, "Too many open files"), socket.create_connection(("127.0.0.1", redis_port))]
    with store.client, patch.object(redis.Connection, "_connect", side_effect=results):
        assert store.hit(FIVE)[0].remaining == 4


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("clients", "url"),
    [
        ("yes", "rediss://localhost:{port}/2?ca={ca}&cert={ca}&key={key}"),
        ("yes", "rediss://localhost:{port}?db=2&ssl_ca_certs={ca}&ssl_certfile={ca}&ssl_keyfile={key}"),
        ("no", "rediss://127.0.0.1:{port}?ssl_cert_reqs=none"),
        ("no", "rediss://127.0.0.1:{port}?ca={ca}&ssl_check_hostname=False"),
    ],
)
async def test_one_url_serves_both_stores(clients, url, tmp_path):
    ca, key = make_certificate(tmp_path)
    listening = socket.create_server(("127.0.0.1", 0))
    url = url.format(port=listening.getsockname()[1], ca=ca, key=key)
    async with live_server(Bound(listening, tls_context(certificate=ca, key=key, authorities=ca, clients=clients))):
        one, other = RedisStore(RedisLink(url, timeout_ms=60_000)), SyncRedisStore.from_url(url, timeout_ms=60_000)
        with other.client:
            decisions = await one.hit(FIVE) + await asyncio.to_thread(other.hit, FIVE)
        await one.close()
    assert [decision.remaining for decision in decisions] == [4, 3]


@pytest.mark.parametrize("store_at", [RedisStore, SyncRedisStore.from_url])
@pytest.mark.parametrize(
    "url",
    [
        "redis://:secret@127.0.0.1?database=1",
        "redis://127.0.0.1?ssl_ca_certs=ca.pem",
        "redis://127.0.0.1?protocol=4",
        "redis://127.0.0.1?encoding=none&password=secret",
        "rediss://127.0.0.1?ssl_cert_reqs=never",
        "rediss://:secret@127.0.0.1?ca=missing.pem",
        "rediss://127.0.0.1?ssl_certfile=missing.pem",
    ],
)
def test_a_bad_option_is_refused_at_the_start(store_at, url):
    with pytest.raises(AddressError) as caught:
        store_at(url)
    assert "secret" not in str(caught.value)


def test_a_certificate_without_tls_gets_a_warning(caplog):
    RedisStore("redis://127.0.0.1?ca=ca.pem")
    assert "only rediss:// uses TLS" in caplog.text


@pytest.mark.parametrize(("timeout_s", "warnings"), [(None, 1), (0.1, 0)])
def test_a_client_without_a_timeout_gets_a_warning(timeout_s, warnings, caplog):
    sentinels = redis.Sentinel([], socket_timeout=timeout_s)
    SyncRedisStore(sentinels.master_for("mymaster"))
    assert caplog.text.count("has no socket_timeout") == warnings


@pytest.mark.parametrize("make", [RedisLink, SyncRedisStore.from_url])
@pytest.mark.parametrize("password", ["abc/def", "abc?def", "abc#def", "abc[def", "abc℀def"])
def test_the_error_for_an_unescaped_password_shows_no_part_of_it(make, password):
    with pytest.raises(AddressError, match="percent-encode") as caught:
        make(f"redis://:{password}@127.0.0.1")
    assert "abc" not in str(caught.value) and "def" not in str(caught.value)


@asynccontextmanager
async def async_store(url):
    """Yield the `hit` of a RedisStore."""
    store = RedisStore(RedisLink(url, timeout_ms=10_000))
    try:
        yield store.hit
    finally:
        await store.close()


@asynccontextmanager
async def sync_store(url):
    """Yield the `hit` of a SyncRedisStore.  It runs in a thread, so that the test's loop goes on serving."""
    store = SyncRedisStore.from_url(url, timeout_ms=10_000)
    with store.client:
        yield partial(asyncio.to_thread, store.hit)


READONLY = b"-READONLY You can't write against a read only replica."
READONLY_OF_REDIS_6 = b"-ERR Error running script (call to f_0a1b): @user_script:1: @user_script: 1: " + READONLY


class Proxy:
    """One address in front of several servers.  A new connection leads to `port`, and an open one stays where it is."""

    def __init__(self, port, wording, replaced=READONLY):
        self.port = port
        self._wording = wording
        self._replaced = replaced

    async def serve(self, from_client, to_client):
        from_server, to_server = await asyncio.open_connection("127.0.0.1", self.port)
        await asyncio.gather(self._copy(from_client, to_server), self._copy(from_server, to_client))

    async def _copy(self, reader, writer):
        with closing(writer), suppress(ConnectionError):
            while data := await reader.read(2**16):
                writer.write(data.replace(self._replaced, self._wording))


@contextmanager
def demoted(port):
    """Make the server at `port` the replica of a master that never answers."""
    with socket.create_server(("127.0.0.1", 0)) as master, redis.Redis("127.0.0.1", port) as admin:
        admin.replicaof(*master.getsockname())
        yield
        admin.replicaof("NO", "ONE")


@pytest.mark.parametrize("wording", [READONLY, READONLY_OF_REDIS_6], ids=["Redis 7", "Redis 6"])
@pytest.mark.parametrize("store_at", [async_store, sync_store])
async def test_a_failover_behind_one_address_costs_one_hit(store_at, wording, redis_port):
    proxy = Proxy(redis_port, wording)
    async with live_server() as successor, await asyncio.start_server(proxy.serve, "127.0.0.1", 0) as listener:
        _, port = listener.sockets[0].getsockname()
        async with store_at(f"redis://127.0.0.1:{port}") as hit:
            await asyncio.gather(hit(FIVE), hit(FIVE), hit(FIVE))  # a pool now has several connections
            proxy.port = successor.port
            with demoted(redis_port):
                with pytest.raises(StoreUnavailable) as caught:
                    await hit(FIVE)
                decisions = [await hit(FIVE) for _ in range(6)]
    assert wording.decode().partition(" ")[2] in str(caught.value)
    assert [decision.allowed for [decision] in decisions] == [True] * 5 + [False]


def test_a_demoted_master_does_not_end_a_connection_that_the_application_uses(redis_port):
    with redis.Redis("127.0.0.1", redis_port, socket_timeout=10) as client, client.pipeline() as transaction:
        transaction.watch("order")  # it keeps its connection from now on
        connection_id = transaction.client_id()
        with demoted(redis_port), pytest.raises(StoreUnavailable, match="read only replica"):
            SyncRedisStore(client).hit(FIVE)
        assert transaction.client_id() == connection_id


@pytest.mark.parametrize("store_at", [async_store, sync_store])
async def test_an_empty_password_is_no_password(store_at, redis_port):
    """A compose file makes this URL from `redis://:${REDIS_PASSWORD:-}@redis`."""
    async with store_at(f"redis://:@127.0.0.1:{redis_port}/0") as hit:
        decisions = [await hit(FIVE) for _ in range(6)]
    assert [decision.allowed for [decision] in decisions] == [True] * 5 + [False]


async def test_an_empty_password_works_with_the_error_of_an_old_redis(redis_port):
    proxy = Proxy(redis_port, b"Client sent AUTH, but no password is set", replaced=b"without any password configured")
    async with await asyncio.start_server(proxy.serve, "127.0.0.1", 0) as listener:
        _, port = listener.sockets[0].getsockname()
        async with async_store(f"redis://:@127.0.0.1:{port}") as hit:
            [decision] = await hit(FIVE)
    assert decision.remaining == 4


async def test_an_empty_password_logs_in_if_it_is_the_password(redis_port):
    """Only RedisStore sends it.  redis-py sends no empty password without a user."""
    with redis.Redis("127.0.0.1", redis_port) as admin:
        admin.execute_command("ACL", "SETUSER", "default", "resetpass", ">")
    async with async_store(f"redis://:@127.0.0.1:{redis_port}/1") as hit:
        [decision] = await hit(FIVE)
    assert decision.remaining == 4


@pytest.mark.parametrize(
    ("ours", "theirs", "error"), [("", ">secret", "WRONGPASS"), ("secret", "nopass", "without any password")]
)
async def test_a_password_on_only_one_side_is_an_error(ours, theirs, error, redis_port):
    with redis.Redis("127.0.0.1", redis_port) as admin:
        admin.execute_command("ACL", "SETUSER", "default", "resetpass", theirs)
    link = RedisLink(f"redis://:{ours}@127.0.0.1:{redis_port}")
    await link.first_connection()
    await eventually(lambda: error in link.last_error)
    await link.close()
    assert link.dials == 0


@pytest.mark.parametrize("store_at", [async_store, sync_store])
async def test_a_user_with_an_empty_password_is_authenticated(store_at, redis_port):
    with redis.Redis("127.0.0.1", redis_port) as admin:
        admin.execute_command("ACL", "SETUSER", "limiter", "on", "nopass", "~*", "+@all")
        admin.execute_command("ACL", "SETUSER", "default", "resetkeys")
    async with store_at(f"redis://limiter:@127.0.0.1:{redis_port}") as hit:
        [decision] = await hit(FIVE)
    assert decision.remaining == 4
