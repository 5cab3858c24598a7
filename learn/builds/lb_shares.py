"""How `mini build lb` sees whether least connections and IP hash pick the right backends.  Several stages ask that."""

import asyncio
import socket
from collections import Counter
from collections.abc import Sequence
from contextlib import aclosing
from functools import partial
from time import monotonic

from .cluster import Cluster
from .failure import Failure, under_rule
from .lb_backends import BALANCER, Act, HttpBackend
from .lb_client import TIMEOUT_S, Pool, Request, tally
from .node import HOST

# ---- Least connections


async def expect_least_busy(
    pool: Pool, releases: int = 0, at_once: bool = False, clients_leave: bool = False, rounds: int = 2
) -> None:
    """Make all backends equally busy.  Then let `releases` of them finish in turn, and expect the next requests there.

    Each backend holds `rounds` times its weight.
    The checker cannot see when the balancer has counted a request off.  So a failure is tried again with longer pauses.
    """

    async def attempt(settle_s: float) -> None:
        try:
            async with aclosing(Held(pool, settle_s, rounds)) as held:
                await held.fill(at_once)
                for backend in pool.shuffled()[:releases]:
                    await held.release(backend, clients_leave=clients_leave)
                    await held.fill(at_once)
                await held.release(*pool.backends)
        except HeldTooLong:
            pool.checks_without_verdict += 1
            # The timeouts may have opened a circuit breaker, which must not disturb the next check.
            with under_rule("Soon after timeouts, each idle backend gets some of the requests."):
                await pool.cluster.eventually(partial(pool.reach, *pool.backends))

    try:
        await attempt(settle_s=0.03)
    except WrongBackend:
        await attempt(settle_s=0.3)


def missing_verdicts(pool: Pool) -> str:
    """Return the remark for a stage that has passed without some of its checks, or else nothing."""
    count = pool.checks_without_verdict
    return f"but too slow for {count} of the checks" if count else ""


class HeldTooLong(Exception):
    """The balancer may have given up on a held response, so its counts are no longer known."""


class WrongBackend(Failure):
    """A request has gone to a backend that was not the least busy."""


class Held:
    """Requests whose responses the backends hold back.  So the checker knows how busy each backend is."""

    def __init__(self, pool: Pool, settle_s: float, rounds: int) -> None:
        self.pool = pool
        self.rounds = rounds
        self.settle_s = settle_s  # the time that the balancer gets to notice that a connection has ended
        self.clients: dict[Request, asyncio.Task[int]] = {}
        self.sent_at: dict[Request, float] = {}

    async def fill(self, at_once: bool) -> None:
        """Send requests until each backend should hold its share.  Raises WrongBackend and HeldTooLong."""
        await asyncio.sleep(self.settle_s)
        shares = self.pool.shares(self.rounds)
        before = self._nodes()
        missing = shares.total() - len(before)
        for number in range(missing):
            request = Request(self.pool, "GET", Act.HOLD_LAST_BYTE if number % 2 else Act.HOLD)
            self.sent_at[request] = monotonic()
            self.clients[request] = asyncio.create_task(request.succeeds())
            if not at_once:
                await self._wait_for_arrivals()
                self._expect_last_pick()
        await self._wait_for_arrivals()
        if Counter(self._nodes()) != shares:
            raise WrongBackend(
                BALANCER,
                sent=f"{missing} slow requests, while the backends held {tally(before)}",
                expected=f"that they now hold {tally(shares.elements())}",
                received=tally(self._nodes()),
            )

    async def release(self, *backends: HttpBackend, clients_leave: bool = False) -> None:
        """Let these backends respond.  With `clients_leave`, the clients close their connections before that."""
        nodes = [backend.node for backend in backends]
        requests = [request for request in self.clients if request.nodes[0] in nodes]
        if clients_leave:
            for request in requests:
                self.clients[request].cancel()
            self.pool.cluster.note("closed the clients that wait for {}", *nodes)
            await asyncio.sleep(self.settle_s)
        for request in requests:
            request.plan.released.set()
            released_at = monotonic()
            await asyncio.wait([self.clients[request]])
            self._check_time(request, released_at)
            client = self.clients.pop(request)
            if not clients_leave:
                await client

    async def aclose(self) -> None:
        """End all requests, without checking their responses."""
        for request, client in self.clients.items():
            request.plan.released.set()
            client.cancel()
        await asyncio.gather(*self.clients.values(), return_exceptions=True)

    def _expect_last_pick(self) -> None:
        """Expect the newest request at a backend that was the least busy, either without that request or with it."""
        *earlier, picked = self._nodes()
        right: set[int] = set()
        for added in 0, 1:
            loads = {node: (earlier.count(node) + added) / weight for node, weight in self.pool.weights.items()}
            right.update(node for node, load in loads.items() if load == min(loads.values()))
        if picked not in right:
            raise WrongBackend(
                BALANCER,
                sent=f"a request, while the backends held {tally(earlier)}",
                expected=" or ".join(f"at node {node}" for node in sorted(right)),
                received=f"at node {picked}",
            )

    def _nodes(self) -> list[int]:
        return [request.nodes[0] for request in self.clients]

    async def _wait_for_arrivals(self) -> None:
        for request, client in self.clients.items():
            began = monotonic()
            while not request.nodes and not client.done():
                await asyncio.wait([client], timeout=0.003)
            self._check_time(request, began)
            if not request.nodes:
                client.result()

    def _check_time(self, awaited: Request, awaited_since: float) -> None:
        """Raise HeldTooLong if the oldest request may have timed out.  Raise Failure if one long wait has caused that."""
        held_s = monotonic() - min(self.sent_at[request] for request in self.clients)
        if self.pool.layer == 4 or held_s < TIMEOUT_S:  # layer 4 has no timeout
            return
        waited_s = monotonic() - awaited_since
        limit_s = self.pool.cluster.quick_reply_s
        if waited_s < limit_s:
            raise HeldTooLong
        with under_rule("A slow backend delays no other request or response."):
            raise Failure(
                BALANCER,
                sent=f"{awaited.message.summary()}, while the backends held responses back",
                expected=f"that it and its response are each passed on within {limit_s:g} s",
                received=f"nothing for {waited_s:.1f} s. If the machine is only slow, use --timeout-factor.",
            )


# ---- IP hash


def client_addresses(cluster: Cluster) -> list[str]:
    """Return 60 loopback addresses in a drawn order, or only the usual one if the system lacks the others."""
    addresses = [f"127.0.0.{number}" for number in range(2, 62)]
    try:
        for address in addresses:
            with socket.socket() as trial:
                trial.bind((address, 0))
    except OSError:
        return [HOST]
    return cluster.random.sample(addresses, len(addresses))


async def find_homes(pool: Pool, addresses: Sequence[str]) -> dict[str, int]:
    """Send a request from each address, and return the node that has served it."""
    return {address: await Request(pool, source=address).succeeds() for address in addresses}


async def expect_homes(pool: Pool, homes: dict[str, int], forges_address: bool = False) -> None:
    """Expect each address at its node.  They come in a new order, and some come again."""
    random = pool.cluster.random
    addresses = random.sample(list(homes), len(homes)) + random.choices(list(homes), k=10)
    for number, address in enumerate(addresses):
        request = Request(pool, source=address)
        if forges_address:
            request.message.headers.append(("X-Forwarded-For", f"192.0.2.{number}"))
        node = await request.succeeds()
        if node != homes[address]:
            sent = f"to node 0: {request.message.summary()} from {address}"
            raise Failure(
                BALANCER, sent=sent, expected=f"at node {homes[address]}, as before", received=f"at node {node}"
            )
