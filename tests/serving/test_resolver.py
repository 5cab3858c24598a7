"""Names that are slow or do not resolve.  All lookups are mocks.  tests/contracts/test_dns.py has whole clusters."""

import asyncio
import socket
import ssl
import subprocess
import sys
import threading
from contextlib import suppress

import pytest

from ratelimit.stores.redis_link import RedisLink, StoreUnavailable
from serving.resolver import SLOW_S, Resolver, create_connection, resolve
from simulation.world import World
from tests.certificates import self_signed

HOST = "127.0.0.1"


@pytest.fixture
def names(monkeypatch):
    """The socket addresses of each name, in place of the system's resolver."""

    def getaddrinfo(name, port, type):
        name.encode("idna")
        return [(0, type, 0, "", address) for address in table[name]]

    table = {}
    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return table


def test_callers_that_time_out_share_one_lookup_and_each_outage_is_logged_once(caplog):
    async def scenario(world):
        async def look_up(name):
            if is_known:
                return [HOST]
            lookups.append(name)
            await asyncio.sleep(9.5)
            raise socket.gaierror(0, "no such name")

        resolver, lookups = Resolver(look_up), []
        for _ in range(2):
            is_known = False
            for _ in range(20):
                with suppress(OSError):
                    await asyncio.wait_for(resolver.resolve("peer"), 1)
            is_known = True
            assert await resolver.resolve("peer") == [HOST]
        return len(lookups)

    assert World(seed=1).run(scenario) == 2 * 2
    assert caplog.messages == ["The name peer does not resolve: [Errno 0] no such name"] * 2


def test_a_result_that_comes_after_the_timeout_serves_the_retry_and_then_expires():
    async def scenario(world):
        addresses = ["new", "old"]
        resolver = Resolver(lambda name: asyncio.sleep(5, [addresses.pop()]))
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(resolver.addresses_of("peer"), 1)
        await asyncio.sleep(6)
        assert await asyncio.wait_for(resolver.addresses_of("peer"), 1) == ["old"]
        await asyncio.sleep(5)
        assert await resolver.addresses_of("peer") == ["new"]

    World(seed=1).run(scenario)


@pytest.mark.parametrize(
    ("error", "kept"),
    [(socket.gaierror(socket.EAI_AGAIN, ""), True), (OSError(), True), (socket.gaierror(socket.EAI_NONAME, ""), False)],
    ids=["the name server fails", "no more threads", "the name is gone"],
)
@pytest.mark.parametrize("lookup_s", [0, 10])
def test_the_last_good_addresses_stay_only_while_a_failure_is_temporary(error, kept, lookup_s):
    async def scenario(world):
        async def look_up(name):
            lookups.append(name)
            if len(lookups) == 1:
                return [HOST]
            await asyncio.sleep(lookup_s)
            raise error

        resolver, lookups, found = Resolver(look_up), [], []
        for _ in range(300):
            found.append(None)
            with suppress(OSError):
                found[-1] = await asyncio.wait_for(resolver.addresses_of("peer"), SLOW_S + 0.01)
            await asyncio.sleep(0.1)
        return found, len(lookups)

    found, lookups = World(seed=1).run(scenario)
    assert found == [[HOST]] * 300 and lookups <= 31 if kept else (found[0], found[-1]) == ([HOST], None)


@pytest.mark.parametrize("lookup_s", [0, 3])
@pytest.mark.parametrize("pause_s", [0, 60])
def test_the_next_connection_follows_a_name_that_has_moved(lookup_s, pause_s):
    async def scenario(world):
        async def connect(make, address, port):
            if address != now_at:
                raise ConnectionRefusedError
            return address, make()

        world.loop.create_connection = connect
        world.loop.resolver._look_up = lambda name: asyncio.sleep(lookup_s, [now_at])
        for now_at in "10.0.0.1", "10.0.0.2", "10.0.0.3":
            assert (await create_connection(asyncio.Protocol, "peer", 1))[0] == now_at
            await asyncio.sleep(pause_s)

    World(seed=1).run(scenario)


def test_many_failed_connections_to_a_dead_peer_share_their_lookups():
    async def scenario(world):
        resolver, lookups = Resolver(lambda name: lookups.append(name) or asyncio.sleep(0, [HOST])), []
        for _ in range(30):
            assert await resolver.other_addresses("a", [HOST]) == []
            assert await resolver.other_addresses("a", ["10.0.0.9"]) == [HOST]  # it was tried before the name moved
            await asyncio.sleep(0.011)
        return len(lookups)

    assert World(seed=1).run(scenario) == 3


def test_many_connections_need_one_lookup_a_second_and_few_names_are_remembered(monkeypatch):
    async def scenario(world):
        resolver, lookups = Resolver(lambda name: lookups.append(name) or asyncio.sleep(0, [HOST])), []
        for _ in range(250):
            await resolver.addresses_of("a")
            await asyncio.sleep(0.01)
        for name in "bccba":
            await resolver.addresses_of(name)
        return "".join(lookups)

    monkeypatch.setattr("serving.resolver.NAMES_MAX", 2)
    assert World(seed=1).run(scenario) == "aaabca"


def test_a_link_of_the_limiter_library_has_one_lookup_at_a_time_without_the_resolver():
    async def scenario(world):
        def hang(*arguments, **options):
            lookups.append(world.loop.create_future())
            return lookups[-1]

        lookups, world.loop.getaddrinfo, world.loop.create_connection = [], hang, hang
        with suppress(StoreUnavailable):
            await RedisLink("redis://slow.test").connect(100)
        await asyncio.sleep(30)
        return len(lookups)

    assert World(seed=1).run(scenario) == 1


async def test_addresses_keep_their_order_and_scope_and_need_no_lookup_themselves(names):
    names["a.test"] = [("fe80::1", 0, 0, 2), ("::1", 0, 0, 0), (HOST, 0), (HOST, 0)]
    assert await resolve("a.test") == ["fe80::1%2", "::1", HOST]
    assert [await resolve("::1"), await resolve(HOST)] == [["::1"], [HOST]]


async def test_a_malformed_name_and_a_lack_of_threads_raise_os_error(names, monkeypatch):
    def refuse(thread):
        raise RuntimeError("no more threads")

    with pytest.raises(socket.gaierror):
        await resolve("a..test")
    with monkeypatch.context() as patch, pytest.raises(OSError, match="no more threads"):
        patch.setattr(threading.Thread, "start", refuse)
        await resolve("a.test")


async def test_each_address_is_tried_and_tls_verifies_the_name(names, tmp_path):
    names["a.test"] = names["b.test"] = [("::1", 0), (HOST, 0), ("127.0.0.2", 0)]
    certificate, accepting = self_signed(tmp_path, "a.test"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    accepting.load_cert_chain(certificate)
    trusting = ssl.create_default_context(cafile=certificate)

    def shake_hands_twice():
        for _ in range(2):
            with suppress(OSError), accepting.wrap_socket(listener.accept()[0], server_side=True) as accepted:
                accepted.recv(1)

    with socket.create_server((HOST, 0)) as listener:
        listener.settimeout(30)
        port, serving = listener.getsockname()[1], asyncio.create_task(asyncio.to_thread(shake_hands_twice))
        transport, _ = await create_connection(asyncio.Protocol, "a.test", port, ssl=trusting)
        transport.abort()
        with pytest.raises(ssl.SSLCertVerificationError, match=r"not valid for 'b\.test'"):
            await create_connection(asyncio.Protocol, "b.test", port, ssl=trusting)
        await serving


HANGING = """
import asyncio, socket, threading, uvloop
from serving.resolver import resolve

socket.getaddrinfo = lambda name, *_, **__: [[("127.0.0.1", 0)]] if name == "a.test" else threading.Event().wait()

async def main():
    hanging = [asyncio.create_task(resolve(f"slow{number % 40}.test")) for number in range(80)]
    await asyncio.sleep(0)
    print(await resolve("a.test"), any(task.done() for task in hanging))

uvloop.run(main())
"""


@pytest.mark.processes
def test_lookups_that_never_end_delay_neither_another_name_nor_the_exit():
    ran = subprocess.run([sys.executable, "-c", HANGING], capture_output=True, text=True, timeout=60, check=True)
    assert (ran.stdout, ran.stderr) == ("['127.0.0.1'] False\n", "")


@pytest.mark.processes
def test_the_limiter_library_imports_nothing_from_serving_which_may_be_the_projects_own():
    program = "import sys; sys.modules['serving'] = None; import ratelimit; ratelimit.RedisStore('redis://127.0.0.1')"
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)
    assert (ran.returncode, ran.stderr) == (0, "")
