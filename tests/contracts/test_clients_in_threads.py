"""The contract of test_clients.py for SyncRedisStore, in the WSGI middleware.  redis-py needs real threads and processes.

Real time says little on a busy machine.  So the middleware's circuit breaker gets a clock that the test moves, and a hit
that has timed out after the recovery is tried again with another user.
"""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from unittest.mock import patch

import pytest
from redis.exceptions import RedisClusterException
from werkzeug.test import Client
from werkzeug.wrappers import Response

from chaos.planted import Change
from mini_infra.testing import Redis, RedisCluster, RedisWithSentinels
from ratelimit import Limiter, SyncRedisStore
from ratelimit.stores.call_queue import CallQueue
from ratelimit.stores.circuit_breaker import State
from ratelimit.stores.lazy_cluster import cluster_client
from ratelimit.stores.redis_cluster import SLOTS, slot_of
from ratelimit.wsgi import RateLimitMiddleware
from tests.contracts.clients.simulated import DENIED, PASSED, UNAVAILABLE, rules_file
from tests.waiting import until
from tooling.processes.child import ROOT

pytestmark = pytest.mark.processes

RECOVERY_MS = 5000
USERS = count()


class OneRedis:
    """A topology: real processes, and how a user connects to them."""

    def __init__(self):
        self.servers = Redis({"appendonly": "yes"})

    def store(self):
        return SyncRedisStore.from_url(self.servers.url)

    def master(self):
        return self.servers

    def fail_over(self):
        """Return when all keys are served again.  Without a replica, the fault itself must end."""
        self.heal()

    def heal(self):
        """End all faults, and wait until the servers can bear another."""
        if self.servers.pid:
            self.servers.resume()
        else:
            self.servers.restart()


class Cluster:
    """Three masters with replicas.  The URL names a master that does not fail alone."""

    def __init__(self):
        self.servers = RedisCluster(6, {"cluster-node-timeout": 1000, "cluster-replica-validity-factor": 0})

    def store(self):
        return SyncRedisStore.from_url(self.servers.nodes[1].url, cluster=True)

    def master(self):
        return self.servers.leader_of("b")

    def fail_over(self):
        self.master()

    def heal(self):
        self.servers.start()
        self.servers.resume()
        self.servers.wait_until_agreed()


class WithoutFailover(Cluster):
    """Three masters.  Neither they nor the client time out, however busy the machine is."""

    def __init__(self):
        self.servers = RedisCluster(3, {"cluster-node-timeout": 60_000})

    def store(self):
        return SyncRedisStore.from_url(self.servers.nodes[1].url, cluster=True, timeout_ms=60_000)


class Sentinels(Cluster):
    """The user's own client, made by the code in the reference."""

    def __init__(self):
        self.servers = RedisWithSentinels(3)

    def store(self):
        blocks = (ROOT / "docs/ratelimit.md").read_text().split("```")
        [code] = [block.removeprefix("python") for block in blocks if "def store_behind" in block]
        names = {}
        exec(code, names)
        return names["store_behind"](self.servers.sentinels)

    def master(self):
        return self.servers.leader_of()

    def heal(self):
        self.servers.start()
        self.servers.resume()
        self.master()


@pytest.fixture(scope="module", params=[OneRedis, Cluster, Sentinels])
def topology(request):
    topology = request.param()
    with topology.servers:
        yield topology


class Worker:
    """An application whose rule lets one request of each user pass, and fails closed."""

    def __init__(self, topology):
        self.now_ms = 0
        self.app = RateLimitMiddleware(Response("hello"), rules_file(), topology.store())
        self.app.store._now_ms = lambda: self.now_ms

    def close(self):
        self.app.store.client.close()

    def ask_twice(self, shard):
        """Return the answers for a new user whose key is in this third of the slots."""
        path = next(f"/{user}" for user in USERS if slot_of(f"path=/{user}") * 3 // SLOTS == shard)
        return [Client(self.app).get(path).status_code for _ in range(2)]

    def limits_exactly(self):
        """Return whether new users on all shards have passed once.  A request may have timed out instead."""
        self.now_ms += RECOVERY_MS
        assert self.app.store.breaker.admits(self.now_ms)
        answers = [self.ask_twice(shard) for shard in range(3)]
        return answers == [[PASSED, DENIED]] * 3


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_ratelimit_survives_the_loss_of_a_master(topology, fault):
    with closing(Worker(topology)) as early:
        until(early.limits_exactly)
        getattr(topology.master(), fault)()
        with closing(Worker(topology)) as late:
            for worker in (early, late):
                assert worker.ask_twice(shard=0) != [PASSED, PASSED]  # the failover may be over already
            topology.fail_over()
            until(early.limits_exactly)
            until(late.limits_exactly)
    topology.heal()


def stays_closed(worker):
    """Ask for a minute of the worker's clock, while no server runs."""
    for _ in range(12):
        worker.now_ms += 5000
        assert worker.ask_twice(shard=0) == [UNAVAILABLE, UNAVAILABLE]


def test_ratelimit_survives_the_loss_of_all_servers(topology):
    with closing(Worker(topology)) as early:
        until(early.limits_exactly)
        topology.servers.kill()
        with closing(Worker(topology)) as late:
            stays_closed(early)
            stays_closed(late)
            topology.heal()
            until(early.limits_exactly)
            until(late.limits_exactly)


def test_ratelimit_keeps_its_breaker_closed_while_only_one_node_is_lost(caplog):
    topology = WithoutFailover()
    with topology.servers, closing(Worker(topology)) as worker:
        until(worker.limits_exactly)
        master = topology.master()
        master.kill()
        stays_closed(worker)
        assert worker.app.store.breaker.state is State.CLOSED
        assert any("A node of" in line and master.address in line for line in caplog.messages)


def check_order(query, at_once):
    """Hold `at_once` calls in flight, and let three more wait.  Then end one call, whose thread at once calls again."""
    sent = []
    replies = threading.Semaphore(0)

    def evalsha(sha, keys, key, *arguments):
        sent.append(key.split("{")[1].split("}")[0])
        assert replies.acquire(timeout=60)
        return [1, 0, 0, 0, 0]

    def hit_twice():
        limiter.hit("first")
        limiter.hit("again")

    store = SyncRedisStore.from_url(f"redis://127.0.0.1:1{query}", timeout_ms=60_000)
    limiter = Limiter("1/day", store)
    with patch.object(store.client, "evalsha", evalsha), ThreadPoolExecutor(at_once + 3) as threads:
        try:
            for _ in range(at_once):
                threads.submit(hit_twice)
            until(lambda: len(sent) == at_once)
            for waiting, user in enumerate(["ann", "bob", "cy"], 1):
                threads.submit(limiter.hit, user)
                until(lambda waiting=waiting: len(store._queue._waiting) == waiting)
            for total, user in enumerate(["ann", "bob", "cy"], at_once + 1):
                replies.release()
                until(lambda total=total: len(sent) == total)
                assert sent[-1] == user, "a thread was overtaken"
        finally:
            replies.release(2 * at_once + 3)


@pytest.mark.parametrize(("query", "at_once"), [("", 16), ("?max_connections=2", 2)])
def test_ratelimit_serves_waiting_threads_in_order(query, at_once):
    check_order(query, at_once)


def test_the_contract_catches_a_ratelimit_thread_that_takes_its_turn_back():
    keeps_turn = Change(CallQueue.leave, "if self._waiting:", "if self._running == 0:")
    overtakes = Change(CallQueue.enter, " and not self._waiting", "")
    with keeps_turn.applied(), overtakes.applied(), pytest.raises(AssertionError, match="overtaken"):
        check_order("", 16)


def test_the_contract_catches_a_cluster_error_that_escapes_ratelimit():
    in_a_hit = Change(SyncRedisStore.__init__, " redis.exceptions.RedisClusterException)", ")")
    at_the_start = Change(cluster_client, "not _is_outage(error)", "True")
    topology = WithoutFailover()
    with topology.servers:
        for change in (in_a_hit, at_the_start):  # the first leaves the servers dead
            with change.applied(), pytest.raises(RedisClusterException):
                test_ratelimit_survives_the_loss_of_all_servers(topology)
