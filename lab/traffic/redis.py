"""The traffic of Redis: one hash, in which each order adds one to its own field.  A field above one is a duplicated order."""

from typing import cast

from chaos.redis import wire
from lab.traffic.client import Client, Row
from lab.traffic.ledger import Reading, order, orders_in


class Redis(Client):
    """A client of a single Redis."""

    @property
    def key(self) -> str:
        return f"{self.name}:orders"

    def keys(self) -> list[str]:
        """Return the hashes over which the orders are spread."""
        return [self.key]

    async def open(self) -> None:
        self.redis = await self.log_in(self.nodes()[0])

    async def log_in(self, node: Row) -> wire.Client:
        """Return a new, authenticated connection to a node."""
        redis = wire.Client(await self.connect(node))
        if (login := node.get("login")) and login["password"]:
            await redis.call("AUTH", login["user"] or "default", login["password"])
        return redis

    async def call(self, command: str, key: str, *words: bytes | int) -> wire.Reply:
        """Send a command for one key."""
        return await self.redis.call(command, key, *words)

    async def send(self, number: int) -> None:
        keys = self.keys()
        await self.call("HINCRBY", keys[number % len(keys)], order(number), 1)

    async def read_back(self, reading: Reading) -> None:
        """Read each whole hash in one step, so what they lack is lost."""
        for key in self.keys():
            reply = cast(list[bytes], await self.call("HGETALL", key))
            fields = zip(reply[::2], reply[1::2], strict=True)
            found = {number: int(copies) for field, copies in fields for number in orders_in(field)}
            reading.found.update(found)
            if retired := [order(number) for number in found if number < self.ledger.floor]:
                await self.call("HDEL", key, *retired)
        reading.lost = reading.missing

    async def remove(self) -> None:
        await self.open()
        for key in self.keys():
            await self.call("DEL", key)
