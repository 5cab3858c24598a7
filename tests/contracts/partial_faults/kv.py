"""kvstore under a lasting fault."""

from functools import partial
from itertools import count

from lab.faults import simulated_servers as servers
from lab.faults.redis import wire
from tests.contracts.partial_faults.frame import Row, System, until
from tests.contracts.partial_faults.sentinel import redis_call


class Kv(System):
    """A to E are the nodes.  Through each of A, B and C, a client writes a key and reads it."""

    decision = "declares"
    failures = (*System.failures, wire.ReplyError)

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


HEALTHY = "ABCDE ABCDE ABCDE ABCDE ABCDE"
ROWS = [
    Row(Kv, "", HEALTHY),
    Row(Kv, "A|B", HEALTHY),
    Row(Kv, "A>B", HEALTHY),
    Row(Kv, "A|B A|C A|D", HEALTHY),
    Row(Kv, "A~B=2", HEALTHY),
    Row(Kv, "A~B=1 A~C=1 A~D=1 A~E=1", HEALTHY),
    Row(Kv, "B>A C>A D>A E>A", "A BCDE BCDE BCDE BCDE", errors={"A": ".*"}),
    Row(Kv, "A*20", HEALTHY),
]
