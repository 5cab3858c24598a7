"""Our own clients survive their servers' faults.

The clients are the stores of the rate limiter and of idempotency, and the load balancer's limits and discovery.  During a
fault, a client answers within its timeout as `on_failure` says, and discovery keeps its backends.  Five seconds after the
recovery, users on every shard are limited exactly.  Callers that wait are served in order.

These tests run in the simulator.  test_clients_in_threads.py has the synchronous store, which needs real processes.
"""

import asyncio
from functools import partial
from itertools import cycle

import pytest

from chaos.planted import Change
from lb.discovery.registry import Registry
from ratelimit.stores.failing import store_breaker
from ratelimit.stores.redis_cluster import Nodes
from tests.contracts.clients.simulated import CLIENTS, DENIED, PASSED, UNAVAILABLE, Backend, LbDiscovery, register
from tests.contracts.clients.topologies import (
    BehindAName,
    Cluster,
    ClusterByItsMaster,
    KeyValueRing,
    OneRedis,
    demote,
    freeze,
    kill,
    stop_everything,
)
from tests.contracts.subject import play

RECOVERY_S = 5
OUTAGE_S = {kill: 5, freeze: 5, demote: 5, stop_everything: 21}
"""The last outage is so long that a backoff without a low ceiling outlasts RECOVERY_S."""
NETWORK_S = 0.01
USERS_PER_SHARD = 3


def users_of(servers, word):
    return [f"{word}{number}" for number in range(USERS_PER_SHARD * servers.shards)]


async def started(servers, when):
    """Start one client of each kind, and return them."""
    if not servers.runs("b1"):
        await Backend(servers.world).start()
    clients = [kind(servers.world, f"{kind.__name__.lower()}-{when}", servers.url) for kind in CLIENTS]
    await asyncio.gather(*(client.start() for client in clients))
    return clients


async def for_each(clients, check):
    """Check the clients one after the other, and fail with the names of all that have failed."""
    failures = []
    for client in clients:
        try:
            await check(client)
        except AssertionError as error:
            failures.append(f"{client.name}: {str(error).splitlines()[0]}")
    assert not failures, "\n".join(failures)


async def limits_exactly(servers, word, client):
    """Check that new users pass exactly once, and that every shard has got some of them."""

    def keys():
        return {name: len(server.engine.databases[0].values) for name, server in servers.servers.items()}

    before = keys()
    for user in users_of(servers, word):
        assert [await client.ask(user), await client.ask(user)] == [PASSED, DENIED], "a new user is not limited"
    grown = {name for name, count in keys().items() if count > before[name]}
    assert len(grown) >= servers.shards, "the test needs more users"


async def still_denies(servers, client):
    for user in users_of(servers, "known"):
        assert await client.ask(user) == DENIED, "a known user is not limited"


async def keep_asking(client, users, stop):
    """Ask for these users and for new ones in turn, until `stop` is set.

    Return the answers for these users, and the longest wait after the first attempt to connect.
    """
    now = asyncio.get_running_loop().time
    answers = {await client.ask(users[0])}
    longest_s = 0
    for number, user in enumerate(cycle(users)):
        began = now()
        known, new = await asyncio.gather(client.ask(user), client.ask(f"visitor{number}"))
        longest_s = max(longest_s, now() - began)
        answers |= {known} | ({new} - {PASSED})
        await asyncio.sleep(1)
        if stop.is_set():
            return answers, longest_s


async def stores_survive(servers, fault):
    """Some clients have served users before the fault, and others start during it."""
    await servers.set_up()
    early = await started(servers, "early")
    await for_each(early, partial(limits_exactly, servers, "known"))
    await asyncio.sleep(0.1)  # for the replica

    await fault(servers)
    # A client that starts now knows only the node of its URL, which must come back.
    late = [] if isinstance(servers, ClusterByItsMaster) else await started(servers, "late")
    stop = asyncio.Event()
    users = users_of(servers, "known")
    traffic = {client: asyncio.create_task(keep_asking(client, users, stop)) for client in early + late}
    await asyncio.sleep(OUTAGE_S[fault])
    await servers.recover()
    await asyncio.sleep(RECOVERY_S)
    stop.set()

    async def has_survived(client):
        await limits_exactly(servers, "fresh", client)
        if client in early:
            await still_denies(servers, client)

    async def has_failed_closed(client):
        answers, longest_s = await traffic[client]
        allowed = {DENIED} if client in early else {PASSED, DENIED}
        assert answers - allowed == {UNAVAILABLE}, f"it has answered {answers}"
        assert longest_s <= client.timeout_s + NETWORK_S, f"it has waited for {longest_s} s"

    await for_each(traffic, has_survived)
    await for_each(traffic, has_failed_closed)


async def other_shards_stay_limited(servers, fault):
    """Before the failover, users of the lost master ask many times in a row.  The log must name that master."""
    await servers.set_up()
    clients = await started(servers, "early")
    await for_each(clients, partial(limits_exactly, servers, "known"))
    await fault(servers)

    async def answers_of(client):
        users = users_of(servers, "known")
        first = await asyncio.gather(*map(client.ask, users))
        for _ in range(6):
            await client.ask(users[first.index(UNAVAILABLE)])
        second = await asyncio.gather(*map(client.ask, users))
        await asyncio.sleep(1.5)
        await client.ask(users[first.index(DENIED)])
        return first, second

    asking = {client: asyncio.create_task(answers_of(client)) for client in clients}

    async def check(client):
        first, second = await asking[client]
        assert first == second, "the other shards are not limited"
        lines = servers.said("store", client.name)
        assert [servers.master in line and "Too many" not in line for line in lines] == [True], f"it has logged {lines}"

    await for_each(clients, check)


async def idle_stores_survive(servers, fault):
    """A client has seen one user, who may be on the node of its URL.  Then no hit has been redirected."""
    await servers.set_up()
    clients = await started(servers, "idle")
    for client in clients:
        assert await client.ask("ann") == PASSED
    await asyncio.sleep(2)
    await fault(servers)
    await servers.recover()
    await asyncio.sleep(RECOVERY_S)
    await for_each(clients, partial(limits_exactly, servers, "fresh"))


async def callers_keep_their_order(servers, fault):
    """While the master stands still, each user asks three times.  The first request must be the one that passes."""
    await servers.set_up()

    async def check(client):
        await limits_exactly(servers, "known", client)
        await fault(servers)
        rounds = []
        for _ in range(3):
            rounds.append(asyncio.gather(*map(client.ask, users_of(servers, "fresh"))))
            await asyncio.sleep(0.005)
        servers.world.resume(servers.master)
        assert [set(await answers) for answers in rounds] == [{PASSED}, {DENIED}, {DENIED}], "a caller was overtaken"

    await for_each(await started(servers, "early"), check)


async def discovery_survives(servers, fault):
    """One balancer and one backend start before the fault, and another pair during it."""
    world = servers.world
    await servers.set_up()
    register(world, "b1", servers.url)
    early = LbDiscovery(world, "early", servers.url)
    await early.start()
    await asyncio.sleep(2)

    async def keeps_its_backend(seconds):
        for _ in range(seconds * 10):
            assert "b1" in early.backends(), "a backend was removed"
            await asyncio.sleep(0.1)

    await fault(servers)
    register(world, "b2", servers.url)
    late = LbDiscovery(world, "late", servers.url)
    await late.start()
    await keeps_its_backend(OUTAGE_S[fault])
    await servers.recover()
    await keeps_its_backend(RECOVERY_S)
    assert early.backends() == late.backends() == {"b1", "b2"}, "a backend was not found"
    await keeps_its_backend(RECOVERY_S)


FAULTS = (kill, freeze, stop_everything)
TABLE = [
    (stores_survive, OneRedis, FAULTS),
    (stores_survive, BehindAName, (*FAULTS, demote)),
    (stores_survive, Cluster, FAULTS),
    (stores_survive, ClusterByItsMaster, (kill, freeze)),
    (idle_stores_survive, ClusterByItsMaster, (kill,)),
    (other_shards_stay_limited, Cluster, (kill, freeze)),
    (callers_keep_their_order, OneRedis, (freeze,)),
    (callers_keep_their_order, Cluster, (freeze,)),
    (discovery_survives, OneRedis, FAULTS),
    (discovery_survives, BehindAName, (*FAULTS, demote)),
    (discovery_survives, KeyValueRing, FAULTS),
]
CASES = [(scenario, topology, fault) for scenario, topology, faults in TABLE for fault in faults]
# fmt: off
PLANTED_BUGS = {
    "a dead node keeps its slots": (
        stores_survive, Cluster, kill, "a known user is not limited",
        Change(Nodes.link_of, "link.here().is_silent(self._timeout_s)", "False")),
    "the breaker stays open for long": (
        stores_survive, OneRedis, stop_everything, "a new user is not limited",
        Change(store_breaker, "PROBE_MS", "30_000")),
    "one node opens the breaker": (
        other_shards_stay_limited, Cluster, freeze, "the other shards are not limited",
        Change(Nodes.node_failure, 'cause="node"', 'cause="store"')),
    "only hits find other nodes": (
        idle_stores_survive, ClusterByItsMaster, kill, "a new user is not limited",
        Change(Nodes.__init__, "not first.probes", "False")),
    "a store stays with a replica": (
        stores_survive, BehindAName, demote, "idempotency-early: a new user",
        Change(Nodes.call, "self.refused(link, str(error))", "pass")),
    "a registry stays with a replica": (
        discovery_survives, BehindAName, demote, "a backend was not found",
        Change(Registry._call, "link.redial(str(error))", "pass")),
}
# fmt: on

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("scenario", "topology", "fault"), CASES)
def test_the_clients_of_ratelimit_and_lb_survive(scenario, topology, fault):
    play(topology, partial(scenario, fault=fault))


@pytest.mark.parametrize("name", PLANTED_BUGS)
def test_the_contract_catches_a_planted_bug(name):
    scenario, topology, fault, verdict, change = PLANTED_BUGS[name]
    with change.applied(), pytest.raises(AssertionError, match=verdict):
        play(topology, partial(scenario, fault=fault))
