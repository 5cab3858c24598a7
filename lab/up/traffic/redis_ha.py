"""The traffic of Redis behind sentinels.  It is that of a single Redis, sent to the master that the sentinels name.

As most clients do, this one asks the sentinels only when it connects.  So it goes on writing to a master that is cut off.
That master acknowledges the orders, and loses them when it becomes a replica of the new one.
"""

import asyncio
from collections import Counter
from contextlib import suppress
from typing import cast

from lab.faults.frame import LOST
from lab.faults.redis import wire
from lab.processes.redis_ha import MASTER_NAME, SENTINELS
from lab.up.traffic.client import Failed, Row
from lab.up.traffic.redis import Redis

SENTINEL_PATIENCE_S = 0.5


class RedisWithSentinels(Redis):
    """A client of the master."""

    async def open(self) -> None:
        """Connect to the node that most sentinels name.  One sentinel alone may be cut off, and name a former master."""
        nodes = self.nodes()
        votes = Counter(await asyncio.gather(*(self._master_port(nodes[number - 1]) for number in SENTINELS)))
        master = next((node for node in nodes if votes[node["port"]] > len(SENTINELS) / 2), None)
        if master is None:
            raise Failed("no majority of the sentinels names a master")
        self.redis = wire.Client(await self.connect(master))
        if cast(list[bytes], await self.redis.call("ROLE"))[0] != b"master":
            raise Failed(f"{master['name']} is not a master")

    async def _master_port(self, sentinel: Row) -> int | None:
        with suppress(wire.ReplyError, *LOST):
            async with asyncio.timeout(SENTINEL_PATIENCE_S):
                client = wire.Client(await self.connect(sentinel))
                return int(cast(list[bytes], await client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER_NAME))[1])
        return None
