"""The traffic of Redis Cluster.  It is that of a single Redis, spread over several hashes, and so over several slots.

As most clients do, this one stays with a slot's master until that redirects it or fails.  So it goes on writing to a master
that is isolated, until that master notices it.  If a replica has taken over by then, those orders are lost.
"""

from chaos.redis import wire
from lab.traffic.client import Failed
from lab.traffic.redis import Redis

HASHES = 24
REDIRECTIONS_MAX = 5


class RedisCluster(Redis):
    """A client that follows MOVED and ASK."""

    def keys(self) -> list[str]:
        """The hash tags make the slots the same in each run."""
        return [f"{self.key}:{{{number}}}" for number in range(HASHES)]

    async def open(self) -> None:
        """Choose the node that is asked first.  It runs and is not isolated, if there is such a node."""
        self._first: str = min(self.nodes(), key=lambda node: (node["state"] != "running", node["cut"]))["address"]
        self._masters: dict[str, str] = {}  # the address for each key
        self._connections: dict[str, wire.Client] = {}

    async def call(self, command: str, key: str, *words: bytes | int) -> wire.Reply:
        address = self._masters.get(key, self._first)
        redirection = ""
        for _ in range(REDIRECTIONS_MAX):
            redis = await self._connection_to(address)
            try:
                if redirection == "ASK":
                    await redis.call("ASKING")
                return await redis.call(command, key, *words)
            except wire.ReplyError as error:
                if error.code not in ("MOVED", "ASK"):
                    raise
                redirection, _, address = str(error).split()
                if redirection == "MOVED":  # ASK holds only for this request
                    self._masters[key] = address
        raise Failed("the nodes redirect to each other")

    async def _connection_to(self, address: str) -> wire.Client:
        if address not in self._connections:
            if not (node := next((node for node in self.nodes() if node["address"] == address), None)):
                raise Failed(f"{address} is no node of the lab")
            self._connections[address] = await self.log_in(node)
        return self._connections[address]
