"""`mini simulate ratelimit`: some limiters and one miniredis under virtual time must never admit more than is allowed.

    World ─┬─ limiter-0, limiter-1 ..  a GuardedStore on a RedisStore, or a MemoryStore, behind a socket
           ├─ store                    miniredis
           └─ callers, nemesis         scenario.py

All limiters read the same file of rules, as they would from a Kubernetes ConfigMap.

A seed draws the limiters, their limits and algorithms, what happens without a store, the faults, how the network and
the disks behave, how clocks go wrong, and what is shut down gracefully.  Some seeds slow or stall the store's disk.
Limiters use the store's clock, so it does not matter that their own clocks differ.

Each algorithm exists twice.  Half of the seeds count in Redis, which runs it in Lua.  The others count in each limiter's
memory, and run it in Python.  No store runs ratelimit/algorithms/plain.py.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from random import Random

from chaos.clocks import WrongClocks, draw_clocks
from chaos.ratelimit import scenario
from chaos.redis.host import miniredis
from chaos.restarts import draw_stops, groups_of, restart_in_order, until_sigterm
from chaos.simulated import STORE, STORE_DISKS, Workers, meet_all
from chaos.slow_disks import drawn_group_commit
from ratelimit import Ask, Decision
from ratelimit.config.reload import RulesFile
from ratelimit.config.watched_file import SETTLE_MS
from ratelimit.matching.callers import Request
from ratelimit.matching.rules import Query, RuleSet
from ratelimit.service.options import OPTIONS
from ratelimit.stores.circuit_breaker import CircuitBreaker
from ratelimit.stores.failing import ON_FAILURE, Blind, GuardedStore
from ratelimit.stores.memory import MemoryStore
from ratelimit.stores.redis import RedisStore
from ratelimit.stores.redis_link import RedisLink
from serving.clock import steady_clock
from simulation.world import Host, Software, World

PORT = 80
STORE_PORT = 6379
UNTIL_S = 1800.0
RESTART_S = 0.1
ALGORITHMS = (*scenario.BUCKETS, "fixed_window", "sliding_window_log", "sliding_window_counter")
FAULTS = scenario.LIMITER_FAULTS + scenario.STORE_FAULTS + scenario.RULES_FAULTS
NEED_A_STORE = ("cut", *scenario.STORE_FAULTS, "flush scripts")
MAX_KEYS = 1000
"""The size of a memory store.  One so small has a single shard, so that the scenario's passers-by all meet there."""
ONE_LIMIT_SHARE = 0.75
"""The share of the seeds in memory that keep only their first limit.  A stricter limit hides a mistake in another one."""
logging.getLogger("ratelimit").addHandler(logging.NullHandler())  # stores are lost all the time here


class Rules:
    """The file of rules, with the limits of the plan.  `version` grows with every change."""

    def __init__(self, plan: scenario.Plan) -> None:
        def rule_of(name: str, limits: Sequence[scenario.Limit]) -> str:
            on_failure = "" if plan.defaults else f'on_failure = "{plan.on_failure}"\n'
            return f'[[rules]]\nname = "{name}"\nwho = "ip"\n{on_failure}limit = [{", ".join(map(written, limits))}]\n'

        rule = rule_of("all", plan.limits)
        added = rule_of("added", [scenario.ADDED])
        self._texts = {"good": rule, "more": added + rule, "empty": "", "broken": rule.replace("limit =", "limt =")}
        self.text = rule
        self.version = 0
        self.good = True

    def write(self, kind: str) -> None:
        self.text, self.good = self._texts[kind], kind in ("good", "more")
        self.version += 1


def written(limit: scenario.Limit) -> str:
    """Return a limit in the syntax of a file of rules."""
    burst = f", burst = {limit.burst}" if limit.algorithm in scenario.BUCKETS else ""
    return f'{{ limit = "{limit.rate} per {round(limit.per_s * 1000)} ms", algorithm = "{limit.algorithm}"{burst} }}'


class SimulatedHarness(Workers):
    """Implements `chaos.ratelimit.scenario.Harness` on simulated hosts."""

    port = PORT
    prefix = "limiter-"

    def __init__(self, world: World, store: Software, limiter: Software, rules: Rules) -> None:
        super().__init__(world, defaultdict(lambda: limiter, {None: store}))
        self._rules = rules

    async def write_rules(self, kind: str) -> None:
        self._rules.write(kind)


def name_of(limiter: int | None) -> str:
    """Return the host name of a limiter, or of the store for None."""
    return STORE if limiter is None else f"limiter-{limiter}"


class FromRedis(Decision):
    """A decision of Redis.  The type distinguishes it from a local decision."""

    __slots__ = ()


class Witness(RedisStore):
    """Marks what Redis decided."""

    async def hit(self, asks: Sequence[Ask], now_ms: int | None = None) -> list[Decision]:
        return [FromRedis(*decision) for decision in await super().hit(asks, now_ms)]

    async def peek(self, asks: Sequence[Ask], now_ms: int | None = None) -> list[Decision]:
        return [FromRedis(*decision) for decision in await super().peek(asks, now_ms)]


async def guarded_store(host: Host, plan: scenario.Plan) -> GuardedStore:
    """Return a limiter's way to the shared store, after its first attempt to connect."""
    timeout_ms = round(plan.timeout_s * 1000)
    guard = GuardedStore(
        Witness(RedisLink(f"redis://{STORE}:{STORE_PORT}", timeout_ms=timeout_ms, random=host.random)),
        timeout_ms=timeout_ms,
        nodes=1 if plan.defaults else plan.limiters,
        breaker=CircuitBreaker() if plan.defaults else CircuitBreaker(failures=5, open_ms=200, open_ms_max=1000),
        now_ms=steady_clock(),
    )
    await guard.connect()
    return guard


async def limiter(host: Host, plan: scenario.Plan, rules: Rules) -> None:
    """Run one limiter.  Nothing in it knows that it is simulated."""
    guard = await guarded_store(host, plan) if plan.shared else None
    while not rules.good:  # noqa: ASYNC110 (it would refuse to start, and be started again)
        await asyncio.sleep(RESTART_S)
    file = RulesFile("rules.toml", now_ms=steady_clock(), read=lambda _: rules.text, sign=lambda _: rules.version)
    file.keep_small(memory := MemoryStore(MAX_KEYS, now_ms=steady_clock()))
    now = asyncio.get_running_loop().time

    async def hit(query: Query) -> list[Decision]:
        return memory.hit(query.asks) if guard is None else await guard.hit(query.asks, None, query.on_failure)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, EOFError):
            while True:
                _, key, count = (await reader.readuntil(b"\n")).decode().split()
                began = now()
                query = asks_of(file.current(), key)
                times = int(count) if query.asks else 0
                hits = [hit(query) for _ in range(times)]
                for decisions in await asyncio.gather(*hits) or [[]] * int(count):
                    by = decided_by(decisions)
                    allowed = all(decision.allowed for decision in decisions)
                    writer.write(f"{allowed:d} {by} {host.lives} {now() - began:.6f}\n".encode())
        writer.close()

    stopping = asyncio.create_task(until_sigterm())
    with closing(await asyncio.start_server(serve, None, PORT)):
        while not stopping.done():
            await asyncio.sleep(max(SETTLE_MS, file.wait_ms) / 1000)
            file.follow()
    if guard is not None:
        await guard.close()


class SimulatedRun(scenario.Run):
    """A run with wrong clocks beside its faults, and with graceful shutdowns after them."""

    harness: SimulatedHarness

    async def _nemesis(self, random: Random) -> None:
        plan = self.plan
        world = self.harness.world
        limiters = [name_of(each) for each in range(plan.limiters)]
        hosts = [*limiters, STORE] if plan.shared else list(limiters)

        def next_victims() -> list[str]:
            """Return the hosts whose clock may go wrong now.  A jump of a limiter's wall clock excuses nothing."""
            if plan.clocks in ("night", "offset of the store"):
                self.jumps.append(self._now())
            return {"offset": limiters, "offset of the store": [STORE]}.get(plan.clocks, hosts)

        with WrongClocks(world, plan.clocks.removesuffix(" of the store"), next_victims).going_wrong():
            await asyncio.gather(super()._nemesis(random), self.harness.disturb_store_disk(plan.store_disk))
        if plan.clocks not in ("right", "offset"):  # the store's clock has just been set right
            self.jumps.append(self._now())
        for names in groups_of(world, plan.stops, hosts):
            await asyncio.sleep(plan.calm_s[0])
            await restart_in_order(world, names)


def asks_of(rules: RuleSet, key: str) -> Query:
    """Return what the rules ask about a caller.  `key-7` has the address 10.0.0.7."""
    address = "" if key == scenario.NO_ADDRESS else f"10.0.0.{key.removeprefix('key-')}"
    return rules.asks(Request("GET", "/", address))


def decided_by(decisions: Sequence[Decision]) -> str:
    """Return what has decided, in the scenario's words: store, blind, local or nobody."""
    if not decisions:
        return "nobody"
    return {FromRedis: "store", Blind: "blind"}.get(type(decisions[0]), "local")


def drawn_limit(random: Random, algorithm: str = "") -> scenario.Limit:
    algorithm = algorithm or random.choice(ALGORITHMS)
    rate = random.choice((1, 3, 10, 20))
    burst = random.choice((1, rate, 2 * rate)) if algorithm in scenario.BUCKETS else rate
    return scenario.Limit(algorithm, rate, random.choice((0.2, 1.0, 3.7, 10.0)), burst)


def drawn_plan(random: Random, appendfsync: str) -> scenario.Plan:
    """Return the load, the limits and the faults of one seed."""
    faults: tuple[str, ...] = random.choice(
        (
            (),
            scenario.LIMITER_FAULTS,
            scenario.STORE_FAULTS,
            ("kill store", "power failure"),
            scenario.LIMITER_FAULTS + scenario.STORE_FAULTS,
            (random.choice(scenario.LIMITER_FAULTS + scenario.STORE_FAULTS),),
        )
    )
    plan = scenario.Plan(
        limits=tuple(dict.fromkeys(drawn_limit(random) for _ in range(random.choice((1, 1, 2, 3))))),
        appendfsync=appendfsync,
        timeout_s=random.choice((0.1, 0.3, 1.0)),
        clock_rate=random.choice((1.0, 1.01, 1.02)),
        callers=random.randint(3, 6),
        keys=random.randint(1, 3),
        faults=faults,
        rounds=random.randint(2, 5),
        calm_s=random.choice(((0.05, 0.5), (0.2, 2.0))),
        fault_s=random.choice(((0.01, 0.3), (0.1, 3.0))),
        think_s=random.choice((0.02, 0.1)),
        store_after_s=random.choice((0.0, 0.0, 0.0, 0.1, 3.0)),
    )
    return replace(plan, faults=faults + scenario.RULES_FAULTS) if random.random() < 0.3 else plan


def _in_memory(plan: scenario.Plan, random: Random) -> scenario.Plan:
    """Return `plan` for limiters that share no store, and mostly with only one limit."""
    faults = tuple(each for each in plan.faults if each not in NEED_A_STORE)
    operations = tuple(each for each in plan.operations if each not in NEED_A_STORE)
    limits = plan.limits[:1] if random.random() < ONE_LIMIT_SHARE else plan.limits
    return replace(plan, shared=False, store_after_s=0.0, limits=limits, faults=faults, operations=operations)


def draw_shape(world: World, appendfsync: str = "always") -> scenario.Plan:
    """Return the whole plan of one seed: its load and faults, and the limiters and settings that meet them."""
    random = world.random("plan")
    plan = drawn_plan(random, appendfsync)
    plan = replace(
        plan,
        limiters=world.draw("nodes", (1, 2, 3, 8)),
        limits=tuple(dict.fromkeys((drawn_limit(random, world.draw("algorithm", ALGORITHMS)), *plan.limits[1:]))),
        operations=tuple(random.sample(scenario.OPERATIONS, random.randint(0, 2))),
        clocks=draw_clocks(world, ("offset", "offset of the store", "sleep", "night")),  # `clock_rate` is the drift
        stops=draw_stops(world),
    )
    if plan.clocks == "sleep":  # a limiter that sleeps does not read a new rule in time
        plan = replace(plan, operations=tuple(each for each in plan.operations if each != "add rule"))
    if world.draw("store", ("redis", "memory")) == "memory":
        plan = _in_memory(plan, random)
    else:
        plan = replace(plan, store_disk=world.draw("disk of the store", STORE_DISKS))
    if world.draw("settings", ("defaults", "tuned", "tuned")) == "defaults":
        return replace(plan, defaults=True, on_failure=ON_FAILURE, timeout_s=OPTIONS.load().store_timeout_ms / 1000)
    return replace(plan, on_failure=world.draw("on_failure", ("open", "closed", "closed", "local")))


async def ratelimit_run(world: World, store: Software, plan: scenario.Plan) -> scenario.Report:
    """Run one seed.  Raises Violated if a guarantee was broken."""
    world.note(f"plan {plan}")
    random = world.random("clocks")
    rules = Rules(plan)
    harness = SimulatedHarness(world, store, partial(limiter, plan=plan, rules=rules), rules)
    if plan.defaults:
        harness.bring_store_near()
    for each in (None, *range(plan.limiters)):
        if each is not None or (plan.shared and not plan.store_after_s):
            await harness.start(each)
        world.clock_rate(name_of(each), random.uniform(2 - plan.clock_rate, plan.clock_rate))
    with drawn_group_commit(world):
        report = await SimulatedRun(harness, plan, world.random("scenario"), world.note).run()
    world.note(f"{report}")
    meet_all(world, "fault", report.faults, FAULTS)
    meet_all(world, "operator", report.operations, (*scenario.OPERATIONS, "remove rule"))
    return report.verify()


async def judge_ratelimit(world: World, appendfsync: str = "always") -> object:
    """Run the plan that the seed of `world` draws."""
    return await ratelimit_run(world, partial(miniredis, appendfsync=appendfsync), draw_shape(world, appendfsync))


JUDGE = judge_ratelimit
