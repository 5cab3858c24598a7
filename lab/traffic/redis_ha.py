"""The traffic of Redis behind sentinels.  It is that of a single Redis, sent to the master that the sentinels name.

As most clients do, this one asks the sentinels only when it connects.  So it goes on writing to a master that is isolated.
That master acknowledges the orders, and loses them when it becomes a replica of the new one.

`min-replicas-to-write` is a setting of the whole server.  In a failover, the sentinels send CONFIG REWRITE, which
would save it in the servers' files.  So it is set together with miniredis's `rewrite-skips`, and exists only in the memory
of each process.  It cannot outlive the lab, however that ends.
"""

import asyncio
from collections import Counter
from contextlib import suppress
from itertools import chain
from typing import cast

from chaos.frame import LOST
from chaos.redis import wire
from chaos.redis_ha.clients import Cluster
from lab.traffic.client import Failed, Row
from lab.traffic.redis import Redis
from lab.traffic.settings import Setting
from tooling.processes.redis_ha import HOST, MASTER_NAME, SENTINELS, SERVERS

SENTINEL_TIMEOUT_S = 0.5
MAX_LAG_S = 2
DIRECTIVES = ("min-replicas-to-write", "min-replicas-max-lag")
SKIPS = "rewrite-skips"
MIN_REPLICAS = Setting(
    name="min-replicas-to-write",
    server="redis-ha",
    values=("0", "1"),
    default="0",
    description=f"a master refuses writes unless it has heard this many replicas within {MAX_LAG_S} s (min-replicas-max-lag)",
    whole_server=True,
)


class RedisWithSentinels(Redis):
    """A client of the master."""

    SETTINGS = (MIN_REPLICAS,)
    master: Row
    _has_sent = False

    async def open(self) -> None:
        """Connect to the node that most sentinels name.  One sentinel alone may be isolated, and name a former master."""
        nodes = self.nodes()
        votes = Counter(await asyncio.gather(*(self._master_port(nodes[number - 1]) for number in SENTINELS)))
        master = next((node for node in nodes if votes[node["port"]] > len(SENTINELS) / 2), None)
        if master is None:
            raise Failed("no majority of the sentinels names a master")
        self.master, self.redis = master, wire.Client(await self.connect(master))
        if cast(list[bytes], await self.redis.call("ROLE"))[0] != b"master":
            raise Failed(f"{master['name']} is not a master")

    async def _master_port(self, sentinel: Row) -> int | None:
        with suppress(wire.ReplyError, *LOST):
            async with asyncio.timeout(SENTINEL_TIMEOUT_S):
                client = wire.Client(await self.connect(sentinel))
                return int(cast(list[bytes], await client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER_NAME))[1])
        return None

    async def send(self, number: int) -> None:
        if not self._has_sent and (value := self.value_of(MIN_REPLICAS)) != MIN_REPLICAS.default:
            await self._apply_to(self.master, value)  # a server forgets the setting when it is started again
        self._has_sent = True
        await super().send(number)

    async def apply(self, setting: Setting, value: str) -> None:
        """Change the setting in all servers that run, each for itself, so that a frozen one does not hold up the others."""
        servers = [node for node in self.nodes()[: len(SERVERS)] if node["pid"] is not None]
        for error in await asyncio.gather(*(self._apply_to(node, value) for node in servers), return_exceptions=True):
            if error is not None:
                raise error

    async def _apply_to(self, node: Row, value: str) -> None:
        """Set the directives of one process, or put back those that it had at first."""
        server = wire.Client(await self.connect(node))
        process = f"{node['name']} {node['pid']}"
        if value != MIN_REPLICAS.default:
            before = self.shared.setdefault(process, await directives_of(server))
            skips = " ".join([*before[SKIPS].split(), *DIRECTIVES])
            await server.call("CONFIG", "SET", SKIPS, skips, DIRECTIVES[0], value, DIRECTIVES[1], MAX_LAG_S)
        elif process in self.shared:
            await server.call("CONFIG", "SET", *chain(*self.shared[process].items()))
            del self.shared[process]

    async def unsettled(self) -> str:
        """Return why the nodes do not agree on one master yet.  Until they do, a former master may lose more orders."""
        addresses = [(node["name"], (HOST, node["port"])) for node in self.nodes()]
        try:
            await Cluster(dict(addresses[: len(SERVERS)]), dict(addresses[len(SERVERS) :])).agreed_master()
        except ValueError as error:
            return str(error)
        return ""


async def directives_of(server: wire.Client) -> dict[str, str]:
    """Return the values of the directives that the setting changes, by their names."""
    words = [word.decode() for word in cast(list[bytes], await server.call("CONFIG", "GET", SKIPS, *DIRECTIVES))]
    return dict(zip(words[::2], words[1::2], strict=True))
