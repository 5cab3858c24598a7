"""kvstore under a lasting fault."""

import asyncio
from functools import partial
from itertools import count

from chaos import simulated_servers as servers
from chaos.planted import Change
from chaos.redis import wire
from kvstore.cluster.slow_members import SlowMembers
from kvstore.network.peers import Peers
from tests.contracts.partial_faults.frame import Row, System, inject, until
from tests.contracts.partial_faults.sentinel import redis_call


class Kv(System):
    """A to E are the nodes.  Through each of A, B and C, a client writes a key and reads it."""

    decision = "declares|suspects|refutes"
    failures = (*System.failures, wire.ReplyError)
    timeout_s = 25  # for two requests, with the longest request timeout of a row

    async def start(self, world, arguments):
        self.cluster = servers.KeyValue(world, 5, arguments)
        await until(self.cluster.is_ready)
        self.roles = dict(zip("ABCDE", self.cluster.hosts, strict=True))
        self.numbers = count()
        return {role: partial(self.write, self.roles[role]) for role in "ABC"}

    async def write(self, host):
        number = next(self.numbers)
        key = f"{host}{number % 40}"
        await redis_call(host, 7001, "SET", key, number)
        found = await redis_call(host, 7001, "GET", key)
        return None if found == b"%d" % number else "stale"

    async def status(self):
        """Return, for each node, the nodes that it takes to be up."""
        shown = []
        for viewer in self.roles.values():
            membership = self.cluster._cluster.nodes[viewer].view.membership
            shown.append("".join(role for role, host in self.roles.items() if membership.is_up(host)))
        return " ".join(shown)


class KvGettingSlower(Kv):
    """The links of A are slow already.  Replies are then always under way, so a further delay causes no long silence."""

    async def start(self, world, arguments):
        clients = await super().start(world, arguments)
        await asyncio.sleep(5)
        for other in "BCDE":
            inject(world, self.roles, f"A~{other}=1.2")
        await asyncio.sleep(15)
        return clients


class KvReconnecting(KvGettingSlower):
    """The slow connections of A have ended.  On a new one, the greeting arrives, and its reply comes too late."""

    async def start(self, world, arguments):
        clients = await super().start(world, arguments)
        world.network.reset(self.roles["A"])
        return clients


HEALTHY = "ABCDE ABCDE ABCDE ABCDE ABCDE"
WITHOUT_A = "A BCDE BCDE BCDE BCDE"
NO_QUORUM = {"A": "UNAVAILABLE W-value unsatisfied: 1/2; nothing was written"}
HINTS = "left hints of .* since it cannot reach"
"""The pattern of the log line about hinted handoff.  A node repeats that summary for as long as clients write."""
SLOW_NODE = Row(Kv, "A~B=1 A~C=1 A~D=1 A~E=1", HEALTHY, in_ci=True)
TOO_SLOW = Row(KvGettingSlower, "A~B=2.2 A~C=2.2 A~D=2.2 A~E=2.2", WITHOUT_A, "declares", NO_QUORUM)
LATE_GREETINGS = Row(KvReconnecting, "A~B=1.2 A~C=1.2 A~D=1.2 A~E=1.2", WITHOUT_A, "declares", NO_QUORUM)
ROWS = [
    Row(Kv, "", HEALTHY),
    Row(Kv, "A|B", HEALTHY, HINTS, repeats=HINTS),
    Row(Kv, "A>B", HEALTHY, HINTS, repeats=HINTS),
    Row(Kv, "A|B A|C A|D", HEALTHY, HINTS, repeats=HINTS),
    Row(Kv, "A~B=2", HEALTHY, HINTS, repeats=HINTS),
    SLOW_NODE,
    TOO_SLOW,
    LATE_GREETINGS,
    Row(Kv, "A~B=3 A~C=3 A~D=3 A~E=3", WITHOUT_A, "declares", NO_QUORUM),
    Row(Kv, "A~B=2 A~C=2 A~D=2 A~E=2 --failure-timeout 10 --request-timeout 10", HEALTHY),
    Row(Kv, "B>A C>A D>A E>A", WITHOUT_A, "declares", NO_QUORUM),
    Row(Kv, "A*20", HEALTHY),
]
PLANTED_BUGS = [
    (
        SLOW_NODE.name,
        Change(SlowMembers.timeout_for, "max(seconds, extended_seconds)", "seconds"),
        "The decisions go on",
    ),
    (TOO_SLOW.name, Change(SlowMembers.record, "self._hang_up_on(name)", "pass"), "The decisions go on"),
    (LATE_GREETINGS.name, Change(Peers.greeted_by, "other.name in self._too_slow", "False"), "The decisions go on"),
]
