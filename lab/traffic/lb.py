"""The traffic of the load balancer: plain GET requests, which change nothing even if the backends are the user's own.

The balancer's `retry.attempts` is in the user's file, which the traffic never edits.  But lb never retries a POST that a
backend may have seen.  So the setting `retries` turns the requests into POSTs, to a path that has the traffic's name.
"""

import json
import sys
from typing import Any

from chaos.frame import Streams
from lab.traffic.client import Client, Limited, Row
from lab.traffic.settings import Setting

RETRIES = Setting(
    "retries",
    "lb",
    ("off", "on"),
    default="on",
    description="the users send POSTs, which lb does not repeat (off), or GETs, which it retries on another backend (on)",
)
CACHED_EVERY = 3
CACHED_PAGES = 4
SOURCE = "127.0.0.2" if sys.platform == "linux" else None
"""A second loopback address, so that a limit for each client address does not count the traffic as the user."""


class LoadBalancer(Client):
    """A client of the balancer's first listener."""

    STORES = False
    SETTINGS = (RETRIES,)
    BESIDE = ("demo",)

    def lanes(self) -> int:
        return 2

    async def connect_http(self, node: Row) -> Streams:
        return await self.connect(node, source=SOURCE)

    async def send(self, number: int) -> None:
        """Ask for the front page, and now and then for one of a few pages that the lab's balancer keeps in its cache."""
        is_cached = number % CACHED_EVERY == 0
        path = f"/cached/{number // CACHED_EVERY % CACHED_PAGES}" if is_cached else "/"
        allowed: tuple[int, ...] = (429, 404)  # the user's own backends may have no such pages
        request = f"GET {path}?{self.name}"
        if self.value_of(RETRIES) == "off":
            request = f"POST /{self.name}"
            allowed = (429, 404, 405)
        if (await self.http(self.nodes()[0], request, allowed=allowed)).status == 429:
            raise Limited

    async def unsettled(self) -> str:
        unhealthy = (each for each in await self.backends() if each["state"] in ("down", "ejected", "new"))
        return next((f"the backend {each['address']} is {each['state']}" for each in unhealthy), "")

    async def backends(self) -> list[dict[str, Any]]:
        """Return what the balancer's admin port says about the backends of all pools."""
        return [backend for pool in await self.pools() for backend in pool["backends"]]

    async def pools(self) -> list[dict[str, Any]]:
        """Return what the balancer's admin port says about its pools."""
        node = self.nodes()[0]
        admin = {**node, "name": f"{node['name']}'s admin port", "port": node["other_ports"]["admin"]}
        return list(json.loads((await self.http(admin, "GET /api/status")).body)["pools"])
