"""`mini simulate idempotency`: four workers and one miniredis under virtual time.  Is any order executed twice?

    World ─┬─ worker-0 .. worker-3   the ASGI middleware around a shop, on a RedisStore
           ├─ store                  miniredis, appendfsync always
           └─ shoppers, nemesis      scenario.py

A seed draws whether workers take over from each other, whether the shop is fenced, how long leases last (often less
than the shop needs), the faults, and how the network and the disks behave.
"""

import logging
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

from lab.faults.idempotency import scenario
from lab.faults.idempotency.scenario import Deed
from lab.faults.idempotency.shop import Ledger, Shop, serve
from lab.faults.redis.host import miniredis
from lab.faults.simulated import STORE, Workers
from ratelimit.idempotency import IdempotencyMiddleware, Policy, RedisStore, header
from ratelimit.stores.redis_link import RedisLink
from simulation.world import Host, Software, World

PORT, STORE_PORT = 80, 6379
UNTIL_S = 1800.0
logging.getLogger("ratelimit.idempotency").addHandler(logging.NullHandler())  # stores are lost all the time here


class SimulatedStage(Workers):
    """Implements `lab.faults.idempotency.scenario.Stage` on simulated hosts."""

    port, prefix = PORT, "worker-"

    def __init__(self, world: World, software: dict[int | None, Software], ledger: Ledger) -> None:
        super().__init__(world, software)
        self._ledger = ledger

    @property
    def ledger(self) -> list[Deed]:
        return self._ledger.deeds


def name_of(worker: int | None) -> str:
    """Return the host name of a worker, or of the store for None."""
    return STORE if worker is None else f"worker-{worker}"


def drawn_plan(random: Random) -> scenario.Plan:
    """Return the plan of one seed."""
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


async def worker(number: int, host: Host, plan: scenario.Plan, ledger: Ledger, dice: Random) -> None:
    """Run one worker, which does not know that it is simulated.  `dice` gives all workers the same random settings."""
    link = RedisLink(f"redis://{STORE}:{STORE_PORT}", timeout_ms=dice.choice((500, 2000)), random=host.random)
    policy = Policy(lease_ms=round(plan.lease_s * 1000), hold_ms=round(plan.lease_s * 20_000), takeover=plan.takeover)
    shop = Shop(
        ledger,
        number,
        host.random,
        think_s=plan.lease_s * dice.choice((0.01, 0.5, 2.0, 2.0)),
        failing=dice.choice((0.0, 0.0, 0.1)),
        looks=dice.random() < 0.3,
    )
    app = IdempotencyMiddleware(shop, RedisStore(link), header("authorization"), policy, host.random)
    async with await serve(app, None, PORT) as server:
        await server.serve_forever()


async def idempotency_run(world: World, store: Software, plan: scenario.Plan, verify: bool = True) -> scenario.Report:
    """Run one seed.  If `verify`, raises Violated for a broken promise."""
    world.note(f"plan {plan}")
    ledger = Ledger(plan.fenced, lambda: world.loop.now)
    shop_seed = world.random("shop").getrandbits(64)

    async def node(number: int, host: Host) -> None:
        await worker(number, host, plan, ledger, Random(shop_seed))

    software: dict[int | None, Software] = {None: store}
    software |= {number: partial(node, number) for number in range(plan.workers)}
    stage = SimulatedStage(world, software, ledger)
    for each in software:
        if each is not None or not plan.store_after_s:
            await stage.start(each)
    report = await scenario.run(stage, plan, world.random("scenario"), world.note)
    world.note(f"{report}")
    return report.verify() if verify else report


async def judge_idempotency(world: World, **pushed: Any) -> object:
    """Run the plan that the seed of `world` draws.  `pushed` overrides fields of that plan."""

    plan = replace(drawn_plan(world.random("plan")), **pushed)
    return await idempotency_run(world, partial(miniredis, appendfsync="always"), plan)
