"""Backends that register themselves: the rules of leases, and what a registry may hold.  The faults are in chaos."""

import asyncio
import logging
from contextlib import aclosing
from random import Random

import pytest
from click.testing import CliRunner

from chaos.kv.simulated_cluster import SimulatedCluster
from chaos.lb.simulated import balancer_on
from chaos.redis.host import miniredis
from cli.lb.register import register
from lb.config.configuration import ConfigError
from lb.config.explaining import explain
from lb.config.reading import read_configuration
from lb.config.values import registry_url
from lb.discovery.entries import Entry, read_entry, registered_backend
from lb.discovery.heartbeats import keep_listed
from lb.discovery.leases import KEEP_SECONDS, Leases
from lb.discovery.registry import RegistryDown, registry_at
from ratelimit.stores.redis_link import RedisLink
from simulation.world import World


def see(leases, now, requested_at=None, **entries):
    """Show `leases` a registry with a (counter, lease) for each host, and return the hosts in the pool."""
    listed = {host: Entry(registered_backend(f"{host}:1"), *entry) for host, entry in entries.items()}
    leases.update(listed, now if requested_at is None else requested_at, now)
    return "".join(backend.address.host for backend in leases.backends())


def test_a_lease_counts_from_the_last_change_of_the_counter():
    leases = Leases()
    assert see(leases, 0, a=(7, 10), b=(1, 10)) == "ab"
    assert see(leases, 9, a=(7, 10), b=(2, 10)) == "ab"
    assert see(leases, 10, a=(7, 10), b=(2, 10)) == "b"
    assert see(leases, 19, a=(1, 10), b=(2, 10)) == "a"


def test_only_a_new_last_heartbeat_ends_a_lease():
    leases = Leases()
    assert see(leases, 0, a=(7, 10), b=(7, 10), c=(7, 0)) == "ab"
    assert see(leases, 1, a=(8, 0), b=(3, 0), c=(7, 0)) == "b"


def test_nobody_is_removed_for_two_leases_after_an_outage():
    leases = Leases()
    see(leases, 0, a=(1, 10), b=(1, 10))
    leases.registry_failed()
    assert [see(leases, now, b=(1, 10)) for now in (100, 119.9, 120)] == ["ab", "ab", ""]


def test_a_deregistration_counts_at_once_even_after_an_outage():
    leases = Leases()
    see(leases, 0, a=(1, 10), b=(1, 10))
    leases.registry_failed()
    assert see(leases, 2, requested_at=1.9, a=(1, 10), b=(2, 0)) == "a"


def test_a_registry_that_loses_a_deregistration_does_not_bring_the_backend_back():
    leases = Leases()
    entries = (7, 10), (8, 0), (6, 10), (6, 10), (7, 10), (8, 0), (1, 10)
    assert [see(leases, now, a=entry) for now, entry in enumerate(entries)] == ["a", "", "", "", "a", "", "a"]


def test_an_answer_from_before_a_freeze_removes_nobody():
    leases = Leases()
    see(leases, 0, a=(1, 10))
    assert see(leases, 100, requested_at=1, a=(1, 10)) == "a"


def test_a_dead_entry_is_deleted_and_then_forgotten():
    leases, dead = Leases(), {"a": Entry(registered_backend("a:1"), 1, 10)}
    see(leases, 0, a=(1, 10))
    see(leases, 10, a=(1, 10))
    assert [leases.obsolete(dead, now) for now in (11, 11 + KEEP_SECONDS)] == [[], ["a"]]
    see(leases, 12 + KEEP_SECONDS)
    assert see(leases, 13 + KEEP_SECONDS, a=(1, 10)) == ""  # a sibling has brought it back
    see(leases, 11 + 2 * KEEP_SECONDS)
    assert not leases._leases


@pytest.mark.parametrize(
    ("address", "text"),
    [
        *(("a:1", text) for text in ("", "counter=1", "counter=-1 lease=5", "counter=1 lease=1", "counter=1 lease=9999")),
        *(("a:1", f"counter=1 lease=5 {rest}") for rest in ("weight=999", "backup", "weight=1\nb:1")),
        *((address, "counter=1 lease=5") for address in ("", "a", "a:0", "a b:1", "a:1\r\n", "unix:/run/a.sock")),
    ],
)  # fmt: skip
def test_an_entry_with_a_mistake_is_refused(address, text):
    with pytest.raises(ValueError):
        read_entry(address, text)


def simulated(scenario):
    world = World(1)
    world.network.options = type(world.network.options)()
    return world.run(scenario, until=600)


@pytest.mark.parametrize("algorithm", ["round_robin", "maglev", "ring_hash", "ip_hash"])
def test_a_pool_starts_with_what_is_listed_and_skips_invalid_entries(algorithm, caplog):
    pool = f'registry = "redis://store"\nalgorithm = "{algorithm}"'
    content = f'[[listeners]]\nlisten = "lb:80"\npool = "web"\n[pools.web]\n{pool}'

    async def scenario(world):
        world.start("store", lambda host: miniredis(host, "no"))
        await asyncio.sleep(1)
        redis = RedisLink("redis://store", timeout_ms=5000, random=Random(1))
        await redis.call(
            "HSET", "lb:pool:web", "a:1", "counter=1 lease=5 weight=3 standby", b"\xff\x1b", "?", "b:1", "?"
        )
        host = world.start("lb", lambda host: asyncio.Event().wait())
        server = balancer_on(host, lambda: content)
        await world.spawn("lb", server.start())
        (backend,) = server.pools["web"].backends.values()
        assert (backend.name, backend.weight, backend.standby) == ("a:1", 3, True)
        await asyncio.sleep(7 + KEEP_SECONDS)
        assert not server.pools["web"].backends
        assert await redis.call("HLEN", "lb:pool:web") == 2
        reader, writer = await asyncio.open_connection("lb", 80)
        writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        assert b" 503 " in await reader.readline()

    with caplog.at_level(logging.WARNING, "lb"):
        simulated(scenario)
    assert 2 <= caplog.text.count("is left out") <= 4 and "\x1b" not in caplog.text


def test_a_slow_registry_gets_more_time_until_it_is_fast_again():
    async def seconds_until_failure(world, registry):
        began = world.loop.now
        with pytest.raises(RegistryDown):
            await registry.read()
        return round(world.loop.now - began)

    async def follow(world):
        async with aclosing(registry_at(registry_url("redis://store"), "web", Random(1))) as registry:
            await registry.read()
            world.network.slow("lb", "store", 2)
            assert await seconds_until_failure(world, registry) == 1
            assert [await registry.read() for _ in range(3)] == [{}, {}, {}]

            world.network.slow("lb", "store", 0)
            await registry.read()
            world.network.cut("lb", "store")
            assert await seconds_until_failure(world, registry) == 1

    async def scenario(world):
        world.start("store", lambda host: miniredis(host, "no"))
        world.start("lb", lambda host: asyncio.Event().wait())
        await asyncio.sleep(1)
        await world.spawn("lb", follow(world))

    simulated(scenario)


def test_heartbeats_at_the_same_time_are_merged_in_the_key_value_store():
    async def scenario(world):
        SimulatedCluster(world, "abc")
        await asyncio.sleep(15)

        async def beat(node):
            async with aclosing(registry_at(registry_url(f"kv://{node}:7001"), "web", Random(1))) as registry:
                for counter in 1, 2, 3:
                    await registry.put(f"{node}:1", Entry(registered_backend(f"{node}:1"), counter, 10))
                await asyncio.sleep(5)
                return {address: entry.counter for address, entry in (await registry.read()).items()}

        return await asyncio.gather(*map(beat, "abc"))

    assert simulated(scenario) == [{"a:1": 3, "b:1": 3, "c:1": 3}] * 3


@pytest.mark.parametrize(
    "url", ["redis://:hunter2@host", "redis://:hunter2@host/x", "kv://:hunter2@a:1", "http://:hunter2@a"]
)
def test_no_text_shows_the_password_of_a_registry(url):
    try:
        content = f'[[listeners]]\nlisten = 1\npool = "web"\n[pools.web]\nregistry = "{url}"'
        shown = "\n".join(explain(read_configuration(content, None)))
    except ConfigError as error:
        shown = str(error)
    shown += CliRunner().invoke(register, ["no name", "1", "--registry", url]).output
    assert "regist" in shown and "hunter2" not in shown


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("web 8001", "--registry"),
        ("web 8001 --registry 6379", "expected redis://"),
        ("web nowhere --registry redis://127.0.0.1:1", "ADDRESS"),
        ("web 8001 --registry redis://127.0.0.1:1 --lease 1", "--lease"),
        ("web 8001 --registry redis://127.0.0.1:1 --lease 3500ms", "whole seconds"),
    ],
)
def test_the_command_names_its_mistake(words, said):
    result = CliRunner().invoke(register, words.split())
    assert result.exit_code == 2 and said in result.output


@pytest.mark.parametrize(("option", "seconds"), [("", 10), ("--lease 4", 4), ("--lease 4s", 4), ("--lease 1m30s", 90)])
def test_a_lease_is_written_like_the_times_in_the_file(option, seconds):
    words = f"web 8001 --registry redis://127.0.0.1:1 {option}".split()
    assert register.make_context("register", words).params["lease"] == seconds


def test_a_deregistration_goes_to_the_next_node_if_the_first_has_just_died():
    async def scenario(world):
        SimulatedCluster(world, "abc")
        await asyncio.sleep(15)
        async with aclosing(registry_at(registry_url("kv://a:7001,b:7001"), "web", Random(1))) as registry:
            beating = asyncio.create_task(keep_listed(registry, registered_backend("x:1"), 60, stop := asyncio.Event()))
            await asyncio.sleep(2)
            world.kill("a")
            stop.set()
            await beating
            return (await registry.read())["x:1"].lease_seconds

    assert simulated(scenario) == 0
