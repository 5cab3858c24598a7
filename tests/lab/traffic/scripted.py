"""A flow in virtual time, and a server whose every answer a test can script."""

import asyncio
from collections import Counter
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import patch

from chaos.frame import cancel
from lab.traffic import flow as flow_module
from lab.traffic.client import Client
from lab.traffic.flow import Flow, Workload
from simulation.world import World

NEVER = 10**6


def now():
    return round(asyncio.get_running_loop().time(), 2)


async def sleep_until(moment):
    await asyncio.sleep(moment - asyncio.get_running_loop().time())


class Scripted:
    """A server in memory, and the flow that sends it one order a second.  Order 0 is sent at the time 1.

    script   for a method of the client, what its next calls do first: wait so many seconds, or raise an error
    calls    the time, the method and the lane of each call
    sent     the time and the number of each attempt to send an order
    stalled  the lanes whose orders are stored, but get no acknowledgement
    hidden   the orders that a check can neither find nor prove to be lost
    """

    def __init__(self, script, lanes, stores, consumes, workload):
        self.script = {method: list(steps) for method, steps in script.items()}
        self.orders, self.calls, self.sent, self.stalled, self.hidden = Counter(), [], [], set(), set()
        server = self

        class ScriptedClient(Client):
            STORES = stores

            def lanes(self):
                return lanes

            async def open(self):
                self.opened.callback(lambda: server.calls.append((now(), "close", self.lane)))
                await server.step("open", self.lane)

            async def send(self, number):
                server.sent.append((now(), number))
                await server.step("send", self.lane)
                server.orders[number] = 1
                while self.lane in server.stalled:  # noqa: ASYNC110  the test changes the set
                    await asyncio.sleep(0.1)

            async def read_back(self, reading):
                reading.found.update({number: n for number, n in server.orders.items() if number not in server.hidden})
                await server.step("read_back", self.lane)
                reading.lost = reading.missing - server.hidden
                for number in [number for number in server.orders if number < self.ledger.floor]:
                    del server.orders[number]

            async def remove(self):
                await server.step("remove", self.lane)

        class Consuming(ScriptedClient):
            async def consume(self):
                await server.step("consume", self.lane)

        self.flow = Flow(
            Consuming if consumes else ScriptedClient, "traffic", list, 0, replace(Workload(rate=1), **workload)
        )

    async def step(self, method, lane):
        self.calls.append((now(), method, lane))
        if self.script.get(method):
            if isinstance(step := self.script[method].pop(0), Exception):
                raise step
            await asyncio.sleep(step)

    def times_of(self, method):
        return [time for time, each, _ in self.calls if each == method]

    def figures(self, *names):
        return tuple(map(self.flow.status().get, names))

    async def checked(self, *names):
        """Run a check, and return these parts of its result, or all of it."""
        await self.flow.check()
        result = self.flow.status()["check"]
        return tuple(result[name] for name in names) if names else result

    def start(self):
        self._running = asyncio.create_task(self.flow.run())

    async def stop(self):
        assert await cancel([self._running]) == []


def play(story, script=(), lanes=1, stores=True, consumes=False, **workload):
    """Run `story(server)` while the flow sends, and return its result.  `workload` overrides fields of the Workload."""

    async def scenario(world):
        server = Scripted(dict(script), lanes, stores, consumes, workload)
        with patch.object(flow_module, "time", SimpleNamespace(time=asyncio.get_running_loop().time)):
            server.start()
            result = await story(server)
            await server.stop()
        return result

    return World(seed=1).run(scenario, until=4000)


def after(seconds, script=(), **more):
    """Let the flow run for so long.  Return its `status`, and what the server has noted in `sent` and `calls`."""

    async def story(server):
        await asyncio.sleep(seconds)
        return SimpleNamespace(status=server.flow.status(), sent=list(server.sent), calls=list(server.calls))

    return play(story, script, **more)
