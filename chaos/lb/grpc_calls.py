"""The gRPC part of `mini simulate lb`: callers share one channel, while backends restart, die and freeze.

always                       no call is executed twice, and a call with the status OK has its own whole response
during graceful restarts     no call fails, although backends also refuse streams
after a kill or a freeze     a call fails only with UNAVAILABLE or by its own deadline, and the channel lives on
at the end                   no call still runs at a backend, or counts as active
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import closing

from h2.errors import ErrorCodes

from chaos.frame import Violated
from chaos.lb import grpc_peers
from chaos.restarts import restart_in_order, until_sigterm
from chaos.violations import Severity, join_violations, with_story
from simulation.world import Host, World

BACKENDS = ("grpc-a", "grpc-b", "grpc-c")
CALLERS = 5
DEADLINE_S = 3.0
LB_TOML = f"""
[[listeners]]
listen = "grpc-lb:80"
http2 = true
pool = "calls"

[pools.calls]
backends = {[f"{name}:8000" for name in BACKENDS]}
http2 = true
ejection.time = "100ms"
"""


class GrpcRun:
    """One run against a balancer with LB_TOML.  `count_active` returns how many calls it counts as active."""

    def __init__(self, world: World, count_active: Callable[[], int]) -> None:
        self._world = world
        self._count_active = count_active
        self._random = world.random("grpc")
        self._servers: dict[str, grpc_peers.Server] = {}
        self._executions: Counter[str] = Counter()  # by the call's path
        self._refused: set[str] = set()
        self._allowed = {"0"}  # the outcomes that the faults so far excuse
        self._violations: list[str] = []
        self._calls = 0
        self._is_over = False

    async def run(self) -> None:
        """Play the faults under load.  Raises Violated."""
        for name in BACKENDS:
            self._world.start(name, self._serve)
        await asyncio.sleep(0.1)
        channel = grpc_peers.Channel(*await asyncio.open_connection("grpc-lb", 80))
        with closing(channel.writer):
            await asyncio.gather(self._play_faults(), *(self._keep_calling(channel) for _ in range(CALLERS)))
            await asyncio.sleep(DEADLINE_S)
            self._allowed = {"0"}
            await self._call(channel)
            self._check_end()
        await channel.reading
        if self._violations:
            raise Violated(join_violations(self._violations[:10]))

    async def _serve(self, host: Host) -> None:
        server = grpc_peers.Server(self._handle, streams_max=self._random.choice((1, 3, 100)))
        self._servers[host.name] = server
        await server.start()
        await until_sigterm()
        await server.stop()

    async def _handle(self, call: grpc_peers.Call) -> None:
        path = call.fields[":path"]
        if path not in self._refused and self._random.random() < 0.1:
            self._refused.add(path)
            call.reset(ErrorCodes.REFUSED_STREAM)
            return
        self._executions[path] += 1
        if self._executions[path] > 1:
            self._violations.append(f"the gRPC call {path} was executed twice")
        await asyncio.sleep(self._random.random() * 0.2)
        await grpc_peers.echo(call)

    async def _play_faults(self) -> None:
        for name in BACKENDS:
            await asyncio.sleep(0.3)
            await restart_in_order(self._world, [name])
        await asyncio.sleep(0.3)
        killed, frozen = self._random.sample(BACKENDS, 2)
        self._allowed.add("14")
        self._world.restart(killed)
        await asyncio.sleep(0.3)
        self._allowed.add("its deadline")
        self._world.pause(frozen)
        await asyncio.sleep(0.5)
        self._is_over = True
        await asyncio.sleep(DEADLINE_S)
        self._world.resume(frozen)

    async def _keep_calling(self, channel: grpc_peers.Channel) -> None:
        while not self._is_over and not self._violations:
            await self._call(channel)

    async def _call(self, channel: grpc_peers.Channel) -> None:
        self._calls += 1
        path = f"/{self._calls}"
        sent = self._random.randbytes(self._random.choice((5, 5, 100, 100, 100, 20_000)))
        call = channel.begin(path)
        if self._random.random() < 0.1 and not self._is_over:  # a stream that only its cancellation ends
            await asyncio.sleep(self._random.random() * 0.2)
            call.reset()
            return
        try:
            async with asyncio.timeout(DEADLINE_S):
                await call.send(sent, last=True)
                body, outcome = await call.result()
        except TimeoutError:
            call.reset()
            body = b""
            outcome = "its deadline"
        if outcome not in self._allowed:
            text = f"the gRPC call {path} was lost: it has ended with {outcome}, {call.fields}"
            self._violations.append(with_story(text, Severity.ERROR, f"The gRPC call {path} was lost."))
        elif outcome == "0" and body != sent:
            self._violations.append(f"the gRPC call {path} got a corrupt response")

    def _check_end(self) -> None:
        if self._count_active():
            self._violations.append("a gRPC call still counts as active")
        for name, server in self._servers.items():
            if not all(call.has_ended or call.is_reset for call in server.calls):
                self._violations.append(f"a cancelled gRPC call still runs at {name}")
