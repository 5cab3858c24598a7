"""The traffic of Redis: one hash, in which each order adds one to its own field.  A field above one is a duplicated order."""

from typing import cast

from lab.faults.redis import wire
from lab.up.traffic.client import Client
from lab.up.traffic.ledger import Reading, order, orders_in


class Redis(Client):
    """A client of a single Redis."""

    @property
    def key(self) -> str:
        return f"{self.name}:orders"

    async def open(self) -> None:
        node = self.nodes()[0]
        self.redis = wire.Client(await self.connect(node))
        if (login := node.get("login")) and login["password"]:
            await self.redis.call("AUTH", login["user"] or "default", login["password"])

    async def send(self, number: int) -> None:
        await self.redis.call("HINCRBY", self.key, order(number), 1)

    async def read_back(self, reading: Reading) -> None:
        """Read the whole hash in one step, so what it lacks is lost."""
        reply = cast(list[bytes], await self.redis.call("HGETALL", self.key))
        for field, copies in zip(reply[::2], reply[1::2], strict=True):
            reading.found.update({number: int(copies) for number in orders_in(field)})
        reading.lost = reading.missing
        if retired := [order(number) for number in reading.found if number < self.ledger.floor]:
            await self.redis.call("HDEL", self.key, *retired)

    async def remove(self) -> None:
        await self.open()
        await self.redis.call("DEL", self.key)
