"""The traffic of the key-value store: Dynamo's shopping carts, in a bucket that keeps siblings.

Each node has a lane, so both sides of a network partition get writes.  All lanes add their orders to the same cart: they
read it, take the union of its siblings, and write that back.  Soon they go on to the next cart, so the siblings stay
visible.  A cart is a set, so no order is ever duplicated.

Only `cart-0` is written all the time, about once a second and by each lane in turn.  The dashboard shows that key.
"""

import asyncio
import json
from collections import Counter
from contextlib import suppress
from typing import Any

from chaos.frame import LOST
from lab.traffic.client import Client, Failed, Response, Row
from lab.traffic.ledger import Reading, order, orders_in
from lab.traffic.settings import Setting

CARTS = 40
ORDERS_IN_A_ROW = 20
STEADY_EVERY = 11  # a prime, so that these orders do not always fall to the same lane
MULTIPLE_CHOICES = 300
NOT_FOUND = 404
UNAVAILABLE = 503
NODE_TIMEOUT_S = 1.5

CONFLICTS = Setting(
    name="conflicts",
    server="kv",
    values=("last-write", "siblings"),
    default="siblings",
    description="of two concurrent writes, the bucket keeps the later one, or both as siblings (allow_mult)",
)
QUORUM = Setting(
    name="quorum",
    server="kv",
    values=("strict", "sloppy"),
    default="sloppy",
    description="only a key's owners may acknowledge a write, or fallback nodes too (sloppy_quorum)",
)


def cart_of(number: int) -> int:
    """Return the number of the cart that holds an order."""
    return 0 if (number + 1) % STEADY_EVERY == 0 else number // ORDERS_IN_A_ROW % CARTS


def beliefs_in(status: dict[str, Any]) -> dict[str, str]:
    """Return what a node believes of each member: "alive", "suspect" or "dead"."""
    return {member["name"]: member["status"] for member in status["ring"]["members"]}


class KeyValueStore(Client):
    """A client of Riak's HTTP API.  It counts the writes "refused" for lack of a quorum, and the carts with "siblings"."""

    SETTINGS = (CONFLICTS, QUORUM)

    def lanes(self) -> int:
        return len(self.nodes())

    async def open(self) -> None:
        self.bucket = f"/buckets/{self.name}"
        self.prepared: set[str] = set()

    async def send(self, number: int) -> None:
        """Add an order to its cart through the lane's own node.  While that node is away, use the next one."""
        nodes = self.nodes()
        node = next((each for each in nodes[self.lane :] + nodes if each["state"] == "running"), nodes[0])
        cart = cart_of(number)
        read = await self._get(node, cart, "r=1", UNAVAILABLE)  # a write without a context only adds a sibling
        kept = {each for each in orders_in(read.body) if each >= self.ledger.floor}
        fields = {"content-type": "text/plain", "x-riak-vclock": read.fields.get("x-riak-vclock", "")}
        body = b" ".join(map(order, sorted({number, *kept}, reverse=True)))  # the dashboard shows only the beginning
        query = "?sloppy_quorum=false" if self.value_of(QUORUM) == "strict" else ""
        written = await self.http(node, f"PUT {self.bucket}/keys/cart-{cart}{query}", body, fields, (UNAVAILABLE,))
        if written.status == UNAVAILABLE:
            self.counts["refused"] += 1
            self.ledger.note("refused", number)
            raise Failed(f"{node['name']} answers {UNAVAILABLE} {written.body[:100].decode(errors='replace')}".strip())

    async def read_back(self, reading: Reading) -> None:
        """Read the carts as a client does.  An order that is missing there is lost only if no node has it on its disk.

        The disks are read twice, because a hint may move from a node that was not read yet to one that was.
        """
        for node in sorted(self.nodes(), key=lambda node: node["state"] != "running"):
            with suppress(Failed, *LOST):
                for cart in set(map(cart_of, reading.missing)):
                    reading.found |= Counter(await self._orders(node, cart, "r=quorum"))
        nowhere = reading.missing
        for node in self.nodes() * 2:
            for cart in set(map(cart_of, nowhere)):
                nowhere -= await self._orders(node, cart, "local=true")
        reading.lost = nowhere

    async def _orders(self, node: Row, cart: int, query: str) -> set[int]:
        async with asyncio.timeout(NODE_TIMEOUT_S):
            return set(orders_in((await self._get(node, cart, query)).body))

    async def _get(self, node: Row, cart: int, query: str, *allowed: int) -> Response:
        """Return a cart with all its siblings.  A node is first told whether to keep them, since gossip may be cut."""
        if node["name"] not in self.prepared:
            properties = {"props": {"allow_mult": self.value_of(CONFLICTS) == "siblings"}}
            await self.http(node, f"PUT {self.bucket}/props", json.dumps(properties).encode())
            self.prepared.add(node["name"])
        request = f"GET {self.bucket}/keys/cart-{cart}?{query}"
        return await self.http(node, request, fields={"accept": "multipart/mixed, */*"}, allowed=(NOT_FOUND, *allowed))

    async def unsettled(self) -> str:
        """Return why a conflict may still be undecided.  If all nodes see each other, let read repair decide the rest."""
        await self.open()
        for node in self.nodes():
            status = await self.status_of(node)
            if missed := [name for name, belief in beliefs_in(status).items() if belief != "alive"]:
                return f"{node['name']} does not hear {min(missed)}"
            if status["hints"]:
                return f"{node['name']} still has hints"
        carts = await self.carts(self.nodes()[0], "r=all")
        self.counts["siblings"] = sum(cart.status == MULTIPLE_CHOICES for cart in carts)
        return ""

    async def carts(self, node: Row, query: str) -> list[Response]:
        """Return a node's response for each cart to which an order was sent."""
        sent = range(self.ledger.floor, self.ledger.next)
        return [await self._get(node, cart, query) for cart in set(map(cart_of, sent))]

    async def status_of(self, node: Row) -> dict[str, Any]:
        """Return what a node says about itself and about the ring."""
        return dict(json.loads((await self.http(node, "GET /admin/status")).body))

    async def remove(self) -> None:
        """Delete the carts and the bucket's properties.  All nodes take part, or one could keep a cart as a hint."""
        await self.open()
        for node in self.nodes() * 2:  # a last write may still have been on its way
            keys = json.loads((await self.http(node, f"GET {self.bucket}/keys?local=true")).body)["keys"]
            for cart in [cart for cart in range(CARTS) if f"cart-{cart}" in keys]:
                read = await self._get(node, cart, "local=true")
                if read.status != NOT_FOUND:
                    context = {"x-riak-vclock": read.fields["x-riak-vclock"]}
                    await self.http(node, f"DELETE {self.bucket}/keys/cart-{cart}?pw=all", fields=context)
        for node in self.nodes():
            await self.http(node, f"DELETE {self.bucket}/props")
