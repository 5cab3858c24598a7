"""`sim`, the argument of a simulated test.  docs/simulating.md lists what it offers."""

import asyncio
import inspect
import os
import re
import sys
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from typing import Any

from chaos import simulated_servers
from mini_infra.fast_settings import FAST_SETTINGS
from mini_infra.testing.cluster import DEADLINE_S, SIZE_MAX
from mini_infra.testing.conditions import only_asserts
from mini_infra.testing.link import checked_delay
from mini_infra.testing.server import Server, ServerError, Settings
from mini_infra.testing.servers import Kafka, KeyValueStore, Rabbit, Redis
from mini_infra.testing.simulating import programs
from mini_infra.testing.simulating.faults import DEFAULT_KINDS, Faults
from mini_infra.testing.simulating.hosts import Hosts, Path, between
from mini_infra.testing.simulating.refusals import refuse
from mini_infra.testing.simulating.story import Story
from tooling.plurals import words_for

POLL_S = 0.25
READY_POLL_S = 0.05
EVENTUALLY_S = 120
LONG_EVENTUALLY_S = 1200
FIXED_SETTINGS = re.compile(
    r"port|bind|dir|log\.dirs|http|resp|peer|.*listeners.*|management.*port|tls-.*|ssl.*|security\..*"
)
"""The settings for addresses, folders and TLS, which the simulation chooses itself."""


class Sim:
    """Starts servers and the application's hosts, and breaks them.  `settings` are those of the fixture mini_settings."""

    def __init__(self, hosts: Hosts, faults: Faults, story: Story, settings: Mapping[str, Settings]) -> None:
        self._hosts = hosts
        self._faults = faults
        self._story = story
        self._settings = settings
        self._world = hosts.world

    # -- servers ------------------------------------------------------------------------------------------------------

    async def redis(self, *, settings: Settings | None = None) -> str:
        """Start Redis on the host `redis`, and return its URL."""
        settings = self._settings_of("redis", settings)
        await self._start(
            "redis", partial(simulated_servers.Redis, self._world, ["redis"], [], Redis._words(settings), "")
        )
        return _url(Redis, settings, "redis:6379")

    async def redis_ha(self, *, size: int = 3, settings: Settings | None = None) -> list[tuple[str, int]]:
        """Start `size` Redis servers and three sentinels.  Return the sentinels' addresses; they watch `mymaster`."""
        settings = self._settings_of("redis", settings)
        servers = simulated_servers.numbered("ha", _checked(size))
        sentinels = simulated_servers.numbered("sentinel", 3)
        arguments = Redis._words(settings)
        password = str(settings.get("requirepass", ""))
        await self._start(
            "redis_ha", partial(simulated_servers.Redis, self._world, servers, sentinels, arguments, password)
        )
        return [(name, simulated_servers.SENTINEL_PORT) for name in sentinels]

    async def kafka(self, *topics: str, size: int = 3, settings: Settings | None = None) -> str:
        """Start `size` brokers, create `topics`, and return the value for `bootstrap_servers`."""
        arguments = Kafka._words(self._settings_of("kafka", settings))
        cluster = await self._start("kafka", partial(simulated_servers.Kafka, self._world, _checked(size), arguments))
        for topic in topics:
            if reason := await cluster.create_topic(topic):
                raise ServerError(f"Kafka refuses the topic {topic!r}: {reason}")
        return ",".join(f"{name}:9092" for name in cluster.hosts)

    async def rabbit(self, *, settings: Settings | None = None) -> str:
        """Start RabbitMQ on the host `rabbit`, and return its URL."""
        return (await self._rabbit("rabbit", ["rabbit"], settings))[0]

    async def rabbit_cluster(self, *, size: int = 3, settings: Settings | None = None) -> list[str]:
        """Start a cluster of three or five nodes of RabbitMQ, and return the URL of each."""
        if size not in (3, 5):
            raise ValueError(f"a cluster of RabbitMQ has 3 or 5 nodes, but its size is {size!r}")
        return await self._rabbit("rabbit_cluster", simulated_servers.numbered("rabbit", size), settings)

    async def kv(self, *, size: int = 5, settings: Settings | None = None) -> list[str]:
        """Start `size` nodes of the key-value store, and return the HTTP URL of each."""
        arguments = KeyValueStore._words(self._settings_of("kv", settings))
        cluster = await self._start("kv", partial(simulated_servers.KeyValue, self._world, _checked(size), arguments))
        return [f"http://{name}:{simulated_servers.RIAK_PORT}" for name in cluster.hosts]

    async def leader_of(self, servers: str, *of: str | int, timeout_s: float = DEADLINE_S) -> str:
        """Return the host that leads, as in `leader_of("kafka", topic, partition)`.  Wait for an election if need be."""
        if servers not in self._hosts.clusters:
            raise ValueError(f"this test has started {list(self._hosts.clusters)}, but not {servers!r}")
        leader = partial(self._hosts.clusters[servers].leader, *of)
        if not await _until(leader, timeout_s):
            raise ServerError(f"{' '.join(map(str, [servers, *of]))} has no leader after {timeout_s:g} s")
        return str(leader())

    async def _rabbit(self, kind: str, hosts: list[str], settings: Settings | None) -> list[str]:
        settings = self._settings_of("rabbit", settings)
        await self._start(kind, partial(simulated_servers.Rabbit, self._world, hosts, Rabbit._words(settings)))
        return [_url(Rabbit, settings, f"{name}:5672") for name in hosts]

    def _settings_of(self, server: str, given: Settings | None) -> Settings:
        settings = {**FAST_SETTINGS.get(server, {}), **self._settings.get(server, {}), **(given or {})}
        for name in filter(FIXED_SETTINGS.fullmatch, settings):
            refuse(
                f"The setting {name}", "The simulation chooses addresses and folders, and has no TLS.  Leave it out."
            )
        return settings

    async def _start[Cluster: simulated_servers.Servers](self, kind: str, make: Callable[[], Cluster]) -> Cluster:
        """Start servers, and wait until they serve.  Raises ServerError."""
        if kind in self._hosts.clusters:
            raise ValueError(f"a test can call sim.{kind}() only once")
        cluster = self._hosts.clusters[kind] = make()
        self._story.starting |= set(cluster.hosts)

        errors = self._world.loop.errors

        def failures() -> list[BaseException | None]:
            return [error.exception for error in errors if error.host in cluster.hosts]

        if not await _until(lambda: failures() or cluster.is_ready(), DEADLINE_S) or failures():
            reason = failures()[0] if failures() else "it is not ready in time"
            errors[:] = [error for error in errors if error.host not in cluster.hosts]  # the test hears of them here
            raise ServerError(f"{kind} has not started: {reason}")
        self._story.starting -= set(cluster.hosts)
        return cluster

    # -- the application ----------------------------------------------------------------------------------------------

    def start(self, /, *words: Any, **named: Any) -> None:
        """`start(name, main, *args)` runs `main(*args)` on a new host.  `start(*names)` starts dead hosts again, or all.

        `main` is a function, or a string such as "shop.worker:main".  With a string, each start imports `shop` afresh, and
        also the packages of the keyword `fresh`.
        """
        is_program = len(words) > 1 and words[1] not in self._hosts.names and _looks_like_a_program(words[1])
        if not (named or is_program) and all(isinstance(each, str) for each in words):
            dead = [name for name in self._selected(words) if not self._world.host(name).running]
            self._each(dead, "{} starts again.", self._hosts.start)
        elif len(words) < 2 or not isinstance(words[0], str) or not (is_program or callable(words[1])):
            for coroutine in filter(inspect.iscoroutine, words):
                coroutine.close()  # it would warn that nobody has awaited it
            raise TypeError("a host runs again after each kill, so pass a function: sim.start(name, main, *args)")
        elif words[0] in self._hosts.everybody or not re.fullmatch(r"[a-z0-9][a-z0-9._-]*", words[0]):
            raise ValueError(f"{words[0]!r} is taken, or is no host name of small letters, digits and hyphens")
        elif is_program:
            self._hosts.processes.isolate(words[0], programs.packages_of(words[1], named.pop("fresh", ())))
            self._hosts.add(words[0], partial(programs.call, words[1], self._hosts.fail, *words[2:], **named))
        else:
            self._hosts.add(words[0], partial(words[1], *words[2:], **named))

    async def eventually(self, condition: Callable[[], Any], timeout_s: float | None = None) -> Any:
        """Return the first true result of `condition`, which may be async.  Raises AssertionError after `timeout_s`.

        If `condition` fails an assertion, it is tried again, and the last such failure is a part of the message.  A function
        that asserts and returns no value is true as soon as its assertions hold.
        """
        if timeout_s is None:
            timeout_s = LONG_EVENTUALLY_S if self._faults.options.long_outages else EVENTUALLY_S
        last = "no answer"
        needs_no_result = only_asserts(condition)
        try:
            async with asyncio.timeout(timeout_s) as timeout:
                while True:
                    try:
                        result = condition()
                        result = await result if inspect.isawaitable(result) else result
                        if result or needs_no_result:
                            return result
                        last = "None, but it must return a true value" if result is None else repr(result)
                    except AssertionError as error:
                        last = str(error)
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            if not timeout.expired():
                raise
        seconds = words_for(timeout_s, "virtual seconds")
        raise AssertionError(f"the condition is not true after {timeout_s:g} {seconds}: {last}")

    # -- faults -------------------------------------------------------------------------------------------------------

    def faults(
        self, *, hosts: Iterable[str] | None = None, kinds: Iterable[str] = DEFAULT_KINDS, longest: float | None = None
    ) -> AbstractAsyncContextManager[None]:
        """Break servers and the application's hosts during an `async with` block.  At its end, restore them all.

        hosts     the hosts that faults may hit; by default, all
        kinds     by default "kill", "pause", "partition" and "stop", which is a graceful restart; there is also
                  "power_failure", in which a server may lose the writes that are not yet durable
        longest   the seconds that a fault may last: by default 14, or 300 with `simulated(long_outages=True)`
        """
        caller = sys._getframe(1)
        place = f"{os.path.basename(caller.f_code.co_filename)}:{caller.f_lineno}"
        names = None if hosts is None else _names(hosts)
        if names == ():
            raise ValueError("hosts must name at least one host; leave it out for all")

        @asynccontextmanager
        async def block() -> AsyncIterator[None]:
            self._faults.begin(place, names and self._selected(names), _names(kinds), longest)
            try:
                yield
                await self._faults.wind_down()
            finally:
                self._faults.end()

        return block()

    def kill(self, *names: str) -> None:
        """End these hosts, or all, as SIGKILL does.  They stay down until `start`."""
        self._each(self._selected(names), "{} is killed.", self._hosts.keep_down, "kill")

    def pause(self, *names: str) -> None:
        """Freeze these hosts, or all that run, as SIGSTOP does."""
        self._each(
            list(filter(self._hosts.is_awake, self._selected(names))), "{} is frozen.", self._world.pause, "pause"
        )

    def resume(self, *names: str) -> None:
        """Let these hosts go on, or all that are frozen."""
        frozen = [name for name in self._selected(names) if self._world.host(name).process.paused]
        self._each(frozen, "{} goes on.", self._world.resume)

    def partition(self, *names: str) -> None:
        """Cut these hosts off silently: a node from the rest of its cluster, and any other host from everybody else."""
        self._hosts.cut(self._paths(names))
        self._faults.kinds.append("partition")
        self._story.add_fault(f"The network cuts off {', '.join(self._selected(names))}.")

    def slow(self, *names: str, delay_ms: float) -> None:
        """Delay all that passes the links which `partition` would cut."""
        seconds = checked_delay(delay_ms) / 1000
        for path in self._paths(names):
            self._world.network.slow(*path, seconds)
        self._faults.kinds.append("slow")
        self._story.add_fault(f"The network delays {', '.join(self._selected(names))} by {delay_ms:g} ms.")

    def heal(self, *names: str) -> None:
        """End the cuts and delays of these hosts, or of all."""
        self._hosts.heal(self._selected(names))
        self._story.add_fault(f"The network is healed for {', '.join(names) or 'all'}.")

    def _selected(self, names: tuple[str, ...]) -> list[str]:
        if unknown := [name for name in names if name not in self._hosts.names]:
            raise ValueError(f"{unknown[0]!r} is no host of this test; its hosts are {self._hosts.names}")
        return list(names or self._hosts.names)

    def _each(self, names: list[str], sentence: str, action: Callable[[str], None], kind: str = "") -> None:
        self._faults.kinds += [kind] * len(names) if kind else []
        for name in names:
            self._story.add_fault(sentence.format(name))
            action(name)

    def _paths(self, names: tuple[str, ...]) -> list[Path]:
        """Return the paths between these hosts and their other peers.  If a host has none left, it is isolated alone."""
        side = self._selected(names)
        paths = []
        for name in side:
            peers = self._hosts.peers_of(name)
            paths += between([name], [peer for peer in peers if peer not in names] or peers)
        return paths


def _looks_like_a_program(word: object) -> bool:
    return isinstance(word, str) and (":" in word or "." in word)


def _names(given: Iterable[str]) -> tuple[str, ...]:
    return (given,) if isinstance(given, str) else tuple(given)


def _checked(size: int) -> int:
    if not (isinstance(size, int) and 1 <= size <= SIZE_MAX):
        raise ValueError(f"a cluster has 1 to {SIZE_MAX} nodes, but its size is {size!r}")
    return size


def _url(kind: type[Server], settings: Settings, address: str) -> str:
    """Return the URL that the fixture would have for these settings, with the credentials that they ask for."""
    return str(type("Simulated", (kind,), {"address": address})(settings).url)


async def _until(condition: Callable[[], object], timeout_s: float) -> bool:
    for _ in range(int(timeout_s / READY_POLL_S)):
        if condition():
            return True
        await asyncio.sleep(READY_POLL_S)
    return bool(condition())
