"""`mini simulate cache`: the scenario of scenario.py on simulated hosts.

The seed draws the number of caches in a row, their size, the kinds of pages, the behaviours of the visitors, the faults,
how the clocks go wrong, and which caches are shut down gracefully.
"""

import asyncio
from contextlib import AbstractContextManager
from dataclasses import replace

from chaos.cache.clients import BEHAVIOURS
from chaos.cache.scenario import FAULTS, OPERATIONS, SITE, STOPS, Plan, Run, pages_of
from chaos.cache.site import KINDS, PORT, Site
from chaos.clocks import WrongClocks, draw_clocks
from chaos.frame import Streams, Violated
from chaos.lb.simulated import balancer_on
from chaos.simulated import Harness, meet_all
from lb.cache.fetch import Fetch
from lb.cache.store import Store
from lb.server import Server
from simulation.world import Host, World

UNTIL_S = 300.0


class SimulatedHarness(Harness):
    """Each cache and the site on a host of its own.  It implements `scenario.Harness`."""

    port = PORT

    def __init__(self, world: World, plan: Plan, site: Site) -> None:
        super().__init__(world)
        self._plan = plan
        self._host = "shop1"
        self.servers: dict[str, Server] = {}
        self._clocks = WrongClocks(world, plan.clocks, lambda: [*plan.caches, SITE], seconds=(2, 4))
        self.sleeps = self._clocks.sleeps
        site.now = lambda: world.loop.now + self._clocks.skipped_ms / 1000
        world.start(SITE, lambda host: site.serve(host.clock.now_ms))
        for name in plan.caches:
            world.start(name, self._cache)

    def _lb_toml(self, name: str) -> str:
        """Return the configuration of one cache.  The first one has a route, which chooses the site's host."""
        row = [*self._plan.caches, SITE]
        size = self._plan.size
        keys = [] if size is None else [f"size = {size}", f"max_object = {size // 2}"]
        if self._plan.guesses:
            keys.append("guess_lifetimes = true")
        cache = "{" + ", ".join(keys) + "}"
        route = ""
        if name == row[0]:
            route = f'routes = [{{ path = "/**", pool = "next", backend_host = "{self._host}" }}]'
        listener = f'[[listeners]]\nlisten = "{name}:{PORT}"\npool = "next"\ncache = {cache}\n{route}'
        return f'{listener}\n[pools.next]\nbackends = ["{row[row.index(name) + 1]}:{PORT}"]'

    async def _cache(self, host: Host) -> None:
        self.servers[host.name] = server = balancer_on(host, lambda: self._lb_toml(host.name))
        await server.start()
        while True:
            await asyncio.sleep(0.25)
            check_memory(store_of(server), is_idle=False)

    async def connect(self) -> Streams:
        return await self.open_connection(self._plan.caches[0])

    def step_clock(self, cache: str, seconds: int) -> None:
        self.host(cache).clock.offset_ms += seconds * 1000

    def wrong_clocks(self) -> AbstractContextManager[None]:
        return self._clocks.going_wrong()

    async def stop(self, cache: str) -> None:
        await self.world.spawn(cache, self.servers[cache].stop())
        self.world.kill(cache)

    def purge(self, cache: str, path: str) -> None:
        sum(self.servers[cache].shared.caches.purge(path.encode()))

    async def reload(self, host: str) -> None:
        self._host, first = host, self._plan.caches[0]
        if error := await self.world.spawn(first, self.servers[first].reloaded()):
            raise Violated(f"a good configuration was refused: {error}")


def store_of(server: Server) -> Store[Fetch]:
    """Return the one store of a simulated balancer."""
    return next(iter((server.listeners[0].port.frontend.caches or {}).values())).store


def check_memory(store: Store[Fetch], is_idle: bool) -> None:
    """Raise Violated if a store holds more than its size, or if an idle one counts anything but its entries."""
    entries = [entry for each in store.entries.values() for entry in each]
    arriving = [fetch.entry for each in store.fetches.values() for fetch in each if fetch.entry is not None]
    held = sum(len(entry.content.data) for entry in entries + arriving) + sum(entry.counted for entry in entries)
    if not held <= store.used <= store.size:
        raise Violated(f"a cache of {store.size} bytes holds {held}, and counts {store.used}")
    if is_idle and (held != store.used or store.fetches or store.orphans):
        raise Violated(f"an idle cache has lost {store.used - held} bytes, and has {len(store.fetches)} fetches")


def draw_shape(world: World) -> Plan:
    """Return the plan of one seed.  It has few kinds of pages and behaviours, so that they meet often."""
    random = world.random("plan")
    tiers = world.draw("nodes", (1, 1, 2, 2, 3))
    is_tuned = world.draw("settings", ("defaults", "tuned")) == "tuned"
    guesses = world.draw("lifetimes", ("named", "guessed")) == "guessed"
    kinds = [
        kind for kind in KINDS if not (guesses and kind == "keyed")
    ]  # to guess is wrong for a site with such pages
    return Plan(
        tiers=tiers,
        size=world.draw("size", (12_000, 200_000, 400_000)) if is_tuned else None,
        kinds=tuple(random.sample(kinds, 3)),
        behaviours=("plain", "plain", *random.sample(list(BEHAVIOURS), 4)),
        events=tuple(random.sample([*random.sample(FAULTS, 2), random.choice(OPERATIONS)], 3)),
        # The first cache gives a body chunks if it has no length, so the second could not know that it may be cut.
        framings=("length", "chunks", "close") if tiers == 1 else ("length", "chunks"),
        guesses=guesses,
        clocks=draw_clocks(world),
        stops=world.draw("stops", STOPS),
    )


async def cache_run(world: World, plan: Plan) -> None:
    """Play one seed.  Raises Violated if a guarantee was broken."""
    world.note(f"plan {plan}")

    # The network stays quick, since the checker accepts a failure only where the nemesis has caused one.
    drawn = world.network.options
    world.network.options = replace(
        drawn, loss=0.0, latency_mean_s=min(drawn.latency_mean_s, 0.001), window_bytes=max(drawn.window_bytes, 16_000)
    )
    site = Site(pages_of(plan, world.random("pages")), world.random("site"))
    harness = SimulatedHarness(world, plan, site)
    await asyncio.sleep(0.1)
    await Run(harness, plan, site, world.random("scenario"), world.note, harness.sleeps).run()
    await asyncio.sleep(5)
    for server in harness.servers.values():
        check_memory(store_of(server), is_idle=True)
    for what, kinds in ("fault", FAULTS), ("operator", OPERATIONS):
        meet_all(world, what, [event for event in plan.events if event in kinds], kinds)


async def judge_cache(world: World) -> None:
    """Play the plan that the seed of `world` draws."""
    await cache_run(world, draw_shape(world))


JUDGE = judge_cache
