"""Invariants inside a simulated balancer: each choice is compared with the definition of its algorithm."""

import asyncio
from collections.abc import Callable
from functools import partial

from lb.backend import Backend
from lb.pool import NoBackend, Pool, PoolRequest
from lb.server import Server

SCORES: dict[str, Callable[[Backend], float]] = {
    "least_connections": lambda backend: backend.active,
    "weighted_least_connections": lambda backend: backend.active / backend.weight,
    "least_response_time": lambda backend: backend.active * backend.times.mean,
}
UNREAD_BYTES_MAX = (64 + 256 + 16) * 1024
"""A connection may hold its mark of 64 KB, one more read, and some framing."""


class Watcher:
    """Watches one balancer, and collects what it does wrong."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self.violations: list[str] = []
        self._homes: dict[object, Backend] = {}  # where each key went while all primaries could be chosen
        self._last: dict[Pool, tuple[object, Backend]] = {}
        for pool in server.pools.values():
            vars(pool)["choose"] = partial(self._choose, pool)

    def _choose(self, pool: Pool, request: PoolRequest, now: float) -> Backend | NoBackend:
        choice = Pool.choose(pool, request, now)
        if isinstance(choice, Backend) and (mistake := self._judge(pool, request, choice, now)):
            self.violations.append(f"at {now:.3f} s {pool.algorithm_name} chose {choice.name}, which {mistake}")
        return choice

    def _judge(self, pool: Pool, request: PoolRequest, choice: Backend, now: float) -> str | None:
        primaries = [backend for backend in pool.backends.values() if not backend.standby]
        usable = [
            each for each in primaries if each.mode == "enabled" and each.healthy(now) and each not in request.tried
        ]
        candidates = [each for each in usable if not 0 < pool.capacity <= each.active]
        situation = (pool.algorithm, candidates)
        name = pool.algorithm_name
        last = None
        if not request.tried:  # a retry takes nobody's turn
            last = self._last.get(pool)
            self._last[pool] = (situation, choice)
        if pool.sessions is not None and request.value_of(pool.sessions.source):  # a session comes before the algorithm
            self._last.pop(pool, None)
            return None
        if usable and choice not in candidates:
            return "is full" if choice in usable else "is not a healthy primary"
        if not usable or pool.settings.slow_start or pool.settings.breaker:  # those hold candidates back for a moment
            return None
        if name == "least_response_time":  # its formula holds among the backends whose last sample is recent and good
            candidates = [each for each in candidates if not (each.times.is_stale(now) or each.times.last_has_failed)]
        if name in SCORES and choice in candidates and SCORES[name](choice) > min(map(SCORES[name], candidates)):
            return "does not have the lowest score"
        if name == "round_robin" and len(candidates) > 1 and last == (situation, choice):
            return "has just had its turn"
        if name in ("ip_hash", "maglev") or (name == "ring_hash" and not any(each.active for each in primaries)):
            user = request.value_of(pool.settings.hash_by) or b""
            key = pool, name, tuple(primaries), user
            home = self._homes.setdefault(key, choice) if candidates == primaries else self._homes.get(key)
            if home is not None and home in candidates and home is not choice:
                return f"is not the backend of that key: the user {user.decode()} was on {home.name}, which is healthy"
        return None

    async def watch_memory(self) -> None:
        """Check forever that backpressure keeps the output of every connection small."""
        while True:
            await asyncio.sleep(0.2)
            for leg in (*self._server.shared.clients, *self._server.shared.upstreams):
                if leg.unread_bytes > UNREAD_BYTES_MAX:
                    self.violations.append(f"one connection buffers {leg.unread_bytes} bytes")
