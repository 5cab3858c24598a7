"""The experiments of the load balancer."""

from lab.traffic.experiments import Experiment
from lab.traffic.flow import Workload
from lab.traffic.harness import Harness, Spoiled
from lab.traffic.lb import RETRIES, LoadBalancer
from lab.traffic.snapshots import Holder, take_snapshot

VICTIM = "demo-1"
USERS = 8
WAITING = 3
"""The backend is killed when it holds so many requests.  The steady traffic has two at most, so one is the round's."""


async def waiting(harness: Harness) -> list[Holder]:
    """Return the requests that have no response yet."""
    return [Holder("clients", "waiting for a response", set(harness.flow.ledger.pending))]


async def require_demo_backends(harness: Harness) -> None:
    """Raise Spoiled unless lb has just the demo backends.  The round's POSTs must reach no service of the user's."""
    demos = {node["address"]: node["name"] for node in harness.nodes() if node["server"] == "demo"}
    async with harness.client(LoadBalancer) as balancer:
        names = [demos.get(backend["address"], backend["address"]) for backend in await balancer.backends()]
    if VICTIM not in names:
        raise Spoiled(f"{VICTIM} is not a backend of lb")
    if others := [name for name in names if name not in demos.values()]:
        raise Spoiled(f"it sends POSTs, and lb's backend {others[0]} is no demo backend")


async def kill_a_busy_backend(harness: Harness) -> None:
    """Kill a backend that holds requests.  With an idle one no request would fail, as lb repeats every failed connect."""
    address = next((node["address"] for node in harness.nodes() if node["name"] == VICTIM), None)

    async def requests_held() -> list[int]:
        async with harness.client(LoadBalancer) as balancer:
            return [backend["active"] for backend in await balancer.backends() if backend["address"] == address]

    async def is_busy() -> bool:
        return sum(await requests_held()) >= WAITING

    async def retries() -> int:
        async with harness.client(LoadBalancer) as balancer:
            return sum(pool["retries"] for pool in await balancer.pools())

    await harness.do("pause", VICTIM)
    await harness.until(is_busy, f"{VICTIM} holds {WAITING} requests")
    before = await retries()
    await take_snapshot(harness, "during", waiting)
    await harness.do("kill", VICTIM)
    await harness.hold(2, "The other backends serve the users.")
    harness.flow.counts["retries"] = await retries() - before


EXPERIMENTS = (
    Experiment(
        name="lb-retries",
        title="Kill a busy backend",
        question="A backend dies while it holds some requests, and the others are healthy.  How many users see an error?",
        setting=RETRIES,
        values=("off", "on"),
        fault=f"{VICTIM} is frozen until it holds some requests, and then it is killed.",
        play=kill_a_busy_backend,
        measure="failed",
        unit="users see an error",
        also=("retries", "requests are retried by lb"),
        holders=waiting,
        legend="Red requests wait in the frozen backend, and fail with it.  lb retries a failed connect even for a POST.",
        lesson="A health check saves only the later requests.  Those that the backend holds need a retry.  lb retries a "
        "GET on another backend.  It answers a POST with 502, because the dead backend may have executed it.",
        chapter="learn/3-lb.md#which-failures-a-retry-can-hide",
        seconds=6,
        nodes_min={"demo": 2},
        check=require_demo_backends,
        workload=Workload(rate=60, lanes=USERS, timeout_s=30, first_timeout_s=30),  # no user gives up before the kill
    ),
)
