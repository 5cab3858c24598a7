"""`mini simulate idempotency`: some workers and one miniredis under virtual time.  Is any order executed twice?

    World ─┬─ worker-0, worker-1 ..  the ASGI middleware around a shop, on a RedisStore
           ├─ store                  miniredis, appendfsync always
           └─ shoppers, nemesis      scenario.py

A seed draws the workers, whether they take over from each other or fail open, whether the shop is fenced, how long leases
last (often less than the shop needs), faults, clocks, graceful shutdowns, and how the network and the disks behave.
Some seeds slow or stall the store's disk.
"""

import asyncio
import logging
import signal
from dataclasses import replace
from functools import partial
from math import inf
from random import Random
from typing import Any

from chaos.clocks import KINDS, WrongClocks, draw_clocks
from chaos.frame import quiet
from chaos.idempotency import scenario
from chaos.idempotency.scenario import LedgerEntry
from chaos.idempotency.shop import Ledger, Shop, serve
from chaos.redis.host import miniredis
from chaos.restarts import draw_stops, groups_of, restart_in_order
from chaos.simulated import STORE, STORE_DISKS, Workers, meet_all, stop_request
from chaos.slow_disks import drawn_group_commit
from ratelimit.idempotency import IdempotencyMiddleware, Policy, RedisStore, field, header
from ratelimit.idempotency.execution import RENEWALS_PER_LEASE
from ratelimit.idempotency.record import Claim, Outcome
from ratelimit.idempotency.store import StoreUnavailable
from ratelimit.stores.redis_link import RedisLink
from simulation.world import Host, Software, World

PORT = 80
STORE_PORT = 6379
UNTIL_S = 1800.0
DRAIN_S = 60.0
"""A worker that is shut down gracefully waits up to this long for its requests, which is longer than any of them takes."""
logging.getLogger("ratelimit.idempotency").addHandler(logging.NullHandler())  # stores are lost all the time here


class SimulatedHarness(Workers):
    """Implements `chaos.idempotency.scenario.Harness` on simulated hosts."""

    port = PORT
    prefix = "worker-"

    def __init__(self, world: World, software: dict[int | None, Software], ledger: Ledger) -> None:
        super().__init__(world, software)
        self._ledger = ledger

    @property
    def ledger(self) -> list[LedgerEntry]:
        return self._ledger.entries

    def was_delayed(self, key: str) -> bool:
        return field.name_of(scenario.owner_of(key), key.encode()) in self._ledger.delayed

    async def stop(self, worker: int) -> None:
        self.world.signal(self.host_name(worker), signal.SIGTERM)


class TimedStore(RedisStore):
    """Notes in `ledger` each record about which Redis has answered so late that its lease may have run out."""

    def __init__(self, link: RedisLink, ledger: Ledger) -> None:
        super().__init__(link)
        self._ledger = ledger

    async def _run_script(self, operation: bytes, name: str, claim: Claim, *rest: bytes) -> Outcome:
        due = self._ledger.now() + claim.lease_ms / 1000 / RENEWALS_PER_LEASE
        late = False
        try:
            return await super()._run_script(operation, name, claim, *rest)
        except StoreUnavailable as error:
            late = error.sent
            due = inf
            raise
        finally:
            if late or self._ledger.now() > due:
                self._ledger.delayed.add(name)


def name_of(worker: int | None) -> str:
    """Return the host name of a worker, or of the store for None."""
    return STORE if worker is None else f"worker-{worker}"


def drawn_plan(random: Random) -> scenario.Plan:
    """Return the load and the faults of one seed, for four workers that fail closed."""
    faults: tuple[str, ...] = random.choice(
        (
            (),
            (),
            ("kill",),
            ("pause",),
            ("cut",),
            scenario.STORE_FAULTS,
            scenario.WORKER_FAULTS,
            scenario.WORKER_FAULTS + scenario.STORE_FAULTS,
        )
    )
    return scenario.Plan(
        takeover=random.random() < 0.6,
        fenced=random.random() < 0.4,
        lease_s=random.choice((0.5, 2.0, 5.0)),
        shoppers=random.randint(2, 6),
        orders=random.randint(2, 6),
        faults=faults,
        rounds=random.randint(3, 12),
        calm_s=random.choice(((0.01, 0.3), (0.1, 1.5))),
        fault_s=random.choice(((0.1, 2.0), (1.0, 10.0))),
        store_after_s=random.choice((0.0, 0.0, 0.0, 0.5, 5.0)),
    )


def draw_shape(world: World) -> scenario.Plan:
    """Return the whole plan of one seed: its load and faults, and the workers and settings that meet them."""
    plan = replace(
        drawn_plan(world.random("plan")),
        workers=world.draw("nodes", (1, 2, 4)),
        fenced=world.draw("fenced", (False, True)),
        operations=scenario.OPERATIONS[: world.draw("operations", (0, 1, 3, 3))],
        demands_progress=True,
        clocks=draw_clocks(world, (*KINDS, "offset of the store")),
        stops=draw_stops(world),
        store_disk=world.draw("disk of the store", STORE_DISKS),
    )
    if world.draw("settings", ("defaults", "tuned", "tuned")) == "defaults":
        policy = Policy()
        lease_s = policy.lease_ms / 1000
        return replace(plan, defaults=True, takeover=policy.takeover, lease_s=lease_s, fail_open=policy.fail_open)
    return replace(
        plan,
        takeover=world.draw("takeover", (False, True)),
        lease_s=world.draw("lease_s", (0.5, 2.0, 5.0)),
        fail_open=world.draw("fail_open", (False, False, True)),
    )


async def worker(number: int, host: Host, plan: scenario.Plan, ledger: Ledger, dice: Random) -> None:
    """Run one worker, which does not know that it is simulated.  `dice` gives all workers the same random settings."""
    url = f"redis://{STORE}:{STORE_PORT}"
    timeout_ms = dice.choice((500, 2000))
    lease_ms = round(plan.lease_s * 1000)
    if plan.defaults:
        link = RedisLink(url, random=host.random)
        policy = Policy()
    else:
        link = RedisLink(url, timeout_ms=timeout_ms, random=host.random)
        policy = Policy(lease_ms=lease_ms, hold_ms=20 * lease_ms, takeover=plan.takeover, fail_open=plan.fail_open)
    shop = Shop(
        ledger,
        number,
        host.random,
        think_s=plan.lease_s * dice.choice((0.01, 0.5, 2.0, 2.0)),
        failing=dice.choice((0.0, 0.0, 0.1)),
        looks=dice.random() < 0.3,
    )
    app = IdempotencyMiddleware(shop, TimedStore(link, ledger), header("authorization"), policy, host.random)
    request_stop, stopping = stop_request()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, request_stop)
    server = await serve(app, None, PORT)
    await stopping
    server.close()
    await app.handler.finish(DRAIN_S)


class SimulatedRun(scenario.Run):
    """A run with graceful shutdowns before its faults, and with wrong clocks beside both."""

    harness: SimulatedHarness

    async def _disturb(self) -> None:
        plan = self.plan
        world = self.harness.world
        workers = [name_of(each) for each in range(plan.workers)]
        victims = {"offset": workers, "offset of the store": [STORE]}.get(plan.clocks, [*workers, STORE])
        with WrongClocks(world, plan.clocks.removesuffix(" of the store"), lambda: victims).going_wrong():
            for names in groups_of(world, plan.stops, [*workers, STORE]):
                await asyncio.sleep(plan.calm_s[1])
                await restart_in_order(world, names)
            await asyncio.gather(super()._disturb(), self.harness.disturb_store_disk(plan.store_disk))
            if plan.clocks != "right" and not plan.faults:
                await asyncio.sleep(3 * plan.lease_s)


async def idempotency_run(world: World, store: Software, plan: scenario.Plan, verify: bool = True) -> scenario.Report:
    """Run one seed.  If `verify`, raises Violated for a broken guarantee."""
    world.note(f"plan {plan}")
    ledger = Ledger(plan.fenced, lambda: world.loop.now, note=world.note if plan.narrated else quiet)
    shop_seed = world.random("shop").getrandbits(64)

    async def node(number: int, host: Host) -> None:
        await worker(number, host, plan, ledger, Random(shop_seed))

    software: dict[int | None, Software] = {None: store}
    software |= {number: partial(node, number) for number in range(plan.workers + 1)}  # the operator adds the last
    harness = SimulatedHarness(world, software, ledger)
    if plan.defaults:
        harness.bring_store_near()
    for each in (None, *range(plan.workers)):
        if each is not None or not plan.store_after_s:
            await harness.start(each)
    with drawn_group_commit(world):
        report = await SimulatedRun(harness, plan, world.random("scenario"), world.note).run()
    world.note(f"{report}")
    meet_all(world, "fault", report.faults, scenario.WORKER_FAULTS + scenario.STORE_FAULTS)
    meet_all(world, "operator", report.operations, scenario.OPERATIONS)
    return report.verify() if verify else report


async def judge_idempotency(world: World, **pushed: Any) -> object:
    """Run the plan that the seed of `world` draws.  `pushed` overrides fields of that plan."""
    plan = replace(draw_shape(world), **pushed)
    return await idempotency_run(world, partial(miniredis, appendfsync="always"), plan)


JUDGE = judge_idempotency
