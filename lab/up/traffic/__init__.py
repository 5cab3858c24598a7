"""The traffic of a running lab: steady requests to each server, and a check that no acknowledged write was lost.

    Traffic ── a Flow for each server ── its lanes: each sends a numbered order, and repeats it until it is acknowledged
                                      └─ its Ledger: which orders must be in the server, and which are lost or doubled

The traffic runs as tasks on the supervisor's loop.  It keeps all its data under one name, such as `traffic-3fa9c1`.  That
name is drawn at random once for each lab, so no user has data under it.

Next: flow.py sends and checks, ledger.py keeps the accounts, and client.py says what the file of each server provides.
"""

import asyncio
import re
import secrets
from collections.abc import Callable
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

from lab.faults.frame import cancel
from lab.up.traffic.client import Row
from lab.up.traffic.flow import Flow, Pace

CLIENTS = {
    "redis": "lab.up.traffic.redis.Redis",
    "kafka": "lab.up.traffic.kafka.Kafka",
    "rabbit": "lab.up.traffic.rabbit.Rabbit",
    "kv": "lab.up.traffic.kv.KeyValueStore",
    "ratelimit": "lab.up.traffic.ratelimit.RateLimiter",
    "lb": "lab.up.traffic.lb.LoadBalancer",
    "redis-ha": "lab.up.traffic.redis_ha.RedisWithSentinels",
    "rabbit-cluster": "lab.up.traffic.rabbit_cluster.RabbitCluster",
}
"""The client of each server.  Its module is imported when the traffic first needs it."""
VERBS = ("start", "stop", "status", "check", "remove")
NAME_FILE = "traffic.name"
ORDERS_EACH_RUN = 10**9
JOIN_S = 0.5


class Traffic:
    """The traffic of the lab in the folder `data`.  `rows` returns the current rows of `mini ps`."""

    def __init__(self, data: Path, rows: Callable[[], list[Row]], pace: Pace | None = None) -> None:
        self._file, self._rows, self._pace = data / NAME_FILE, rows, pace or Pace()
        self._name, self._run = "", 0
        self._flows: dict[str, Flow] = {}
        self._sending: asyncio.Task[None] | None = None
        self._busy = asyncio.Lock()

    def status(self) -> dict[str, Any]:
        """Return whether the traffic runs, its name, and the figures of each server, as plain JSON data."""
        servers = {server: flow.status() for server, flow in self._flows.items()}
        return {"running": self._sending is not None, "name": self._name or None, "servers": servers}

    async def act(self, verb: str) -> dict[str, Any]:
        """Carry out one of VERBS, and return the status.  Raises ValueError, and OSError if the work cannot be done."""
        if verb not in VERBS:
            raise ValueError(f"the traffic cannot {verb!r}; it can {', '.join(VERBS)}")
        if verb != "status":
            async with self._busy:
                await getattr(self, verb)()
        return self.status()

    async def answer(self, verb: str) -> dict[str, Any]:
        """Carry out one of VERBS for the control socket, and return its answer."""
        try:
            return {"ok": True, "text": "", "traffic": await self.act(verb)}
        except (ValueError, OSError) as error:
            return {"ok": False, "text": str(error), "traffic": self.status()}

    async def start(self) -> None:
        """Begin to send, or go on after a stop."""
        if self._sending is None:
            await self._add_flows()
            self._sending = asyncio.create_task(self._send())

    async def stop(self) -> None:
        """Stop sending.  The figures and the data stay, so a check is still possible."""
        if self._sending is not None:
            await cancel([self._sending])
            self._sending = None

    async def check(self) -> None:
        """Read everything back from all servers at once."""
        await asyncio.gather(*(flow.check() for flow in self._flows.values()))

    async def remove(self) -> None:
        """Stop, and delete the traffic's data, also that of earlier runs of the lab.  Raises OSError if some is left."""
        await self.stop()
        if self._file.exists():
            await self._add_flows(also_starting=True)
        flows, self._flows, self._name = self._flows, {}, ""
        errors = await asyncio.gather(*(flow.remove() for flow in flows.values()))
        if left := [f"{server} ({error})" for server, error in zip(flows, errors, strict=True) if error]:
            raise OSError(f"the traffic's data is still in {', '.join(left)}; remove it again when all nodes answer")

    async def _send(self) -> None:
        """Run the flow of each server, including the servers that are added to the lab later."""
        running: set[str] = set()
        async with asyncio.TaskGroup() as tasks:
            while True:
                for server in self._flows.keys() - running:
                    running.add(server)
                    tasks.create_task(self._flows[server].run())
                await asyncio.sleep(JOIN_S)
                await self._add_flows()

    async def _add_flows(self, also_starting: bool = False) -> None:
        """Make a flow for each server that has none.  Usually, a server that is still starting gets its flow later."""
        if not self._name:
            self._begin_run()
        for server, path in CLIENTS.items():
            nodes = partial(self._nodes, server)
            if server not in self._flows and any(also_starting or node["state"] != "starting" for node in nodes()):
                module, _, name = path.rpartition(".")
                client = getattr(await asyncio.to_thread(import_module, module), name)
                self._flows[server] = Flow(client, self._name, nodes, self._run * ORDERS_EACH_RUN, self._pace)

    def _nodes(self, server: str) -> list[Row]:
        return [row for row in self._rows() if row["server"] == server]

    def _begin_run(self) -> None:
        """Read or draw the traffic's name, and count this run.  Its orders get higher numbers than all earlier ones."""
        text = self._file.read_text(errors="replace") if self._file.exists() else ""
        known = re.fullmatch(r"(traffic-[0-9a-f]{6}) (\d{1,6})\n", text)
        name, run = (known[1], int(known[2]) + 1) if known else (f"traffic-{secrets.token_hex(3)}", 0)
        self._file.write_text(f"{name} {run}\n")
        self._name, self._run = name, run
