"""The experiment behind `mini learn balancing`: the balancer's own Pool in front of four modelled backends.

Requests arrive at random from a thousand clients.  A backend has a few workers, and a request waits if all are busy.  There
is no network here, so every difference between two runs is the algorithm's doing.
"""

import heapq
import logging
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from lb.backend import Backend
from lb.config.health import EjectionSettings
from lb.config.pools import BackendSettings, PoolSettings
from lb.config.values import Address, KeySource
from lb.pool import Pool

NAMES = "abcd"
SECONDS = 20
RATE = 400
CLIENTS = 1000
WORKERS, WORK_SECONDS = 4, 0.02  # for each unit of weight, so a backend of weight 1 can serve 200 requests a second

logging.getLogger("lb").addHandler(logging.NullHandler())  # ejections are in the picture, and not for the terminal


@dataclass(frozen=True)
class Scene:
    """What the backends are like.  `slowness` takes a backend's name and the time, and returns None for a dead one."""

    title: str
    weights: tuple[int, ...]
    slowness: Callable[[str, float], float | None]


def _failing(name: str, now: float) -> float | None:
    if name == "c" and 3 <= now < 7:
        return None
    return 5 if name == "d" and 10 <= now < 14 else 1


SCENES = (
    Scene("equal", (1, 1, 1, 1), lambda name, now: 1),
    Scene("unequal: weights 4 2 1 1", (4, 2, 1, 1), lambda name, now: 2),
    Scene("c dies, then d is slow", (1, 1, 1, 1), _failing),
)


@dataclass
class Outcome:
    """What one algorithm has done in one scene."""

    scene: Scene
    shares: dict[str, list[float]]  # for each backend, its share of the requests in each second
    p99_ms: float


@dataclass
class _Request:
    client: bytes
    tried: tuple[Backend, ...] = ()

    def value_of(self, source: KeySource) -> bytes:
        return self.client


def play(algorithm: str, scene: Scene, seed: int) -> Outcome:
    """Send the requests of `seed` through a pool with `algorithm`."""
    weights = dict(zip(NAMES, scene.weights, strict=True))
    members = [BackendSettings(address=Address(name, 80), weight=weight) for name, weight in weights.items()]
    pool = Pool("harness", Random(f"choices {seed}"), b"", lambda call: None)
    pool.configure(PoolSettings(algorithm=algorithm, ejection=EjectionSettings(time=1, max_time=1)), members, 0)
    free_at = {name: [0.0] * WORKERS * weight for name, weight in weights.items()}  # a heap of workers for each backend
    counts = {name: [0] * SECONDS for name in NAMES}
    in_flight: list[tuple[float, float, Backend]] = []
    random = Random(seed)
    now = 0.0
    latencies = []
    while (now := now + random.expovariate(RATE)) < SECONDS:
        # The responses that have come since the last arrival.
        while in_flight and in_flight[0][0] <= now:
            ended, began, answerer = heapq.heappop(in_flight)
            answerer.active -= 1
            answerer.times.add(ended - began, ended)

        # The new request gets a backend that lives, and there the worker that is free first.
        backend, slowness = _living_backend(pool, _Request(b"%d" % random.randrange(CLIENTS)), scene, now)
        workers = free_at[backend.address.host]
        ends = max(now, workers[0]) + slowness * WORK_SECONDS * random.uniform(0.5, 1.5)
        heapq.heapreplace(workers, ends)
        heapq.heappush(in_flight, (ends, now, backend))
        backend.active += 1
        counts[backend.address.host][int(now)] += 1
        latencies.append(ends - now)
    totals = [sum(second) for second in zip(*counts.values(), strict=True)]
    shares = {name: [count / total for count, total in zip(counts[name], totals, strict=True)] for name in NAMES}
    return Outcome(scene, shares, 1000 * sorted(latencies)[len(latencies) * 99 // 100])


def _living_backend(pool: Pool, request: _Request, scene: Scene, now: float) -> tuple[Backend, float]:
    while True:
        backend = pool.choose(request, now)
        assert isinstance(backend, Backend)
        if (slowness := scene.slowness(backend.address.host, now)) is not None:
            return backend, slowness
        request.tried += (backend,)
        pool.failed(backend, "connection refused", now)
