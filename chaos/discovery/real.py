"""The chaos test of service discovery: scenario.py with a Redis, a balancer and backends as real processes."""

import asyncio
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Any

from chaos import timeline
from chaos.discovery.scenario import BALANCER, Plan, Report, Run, lb_toml
from chaos.frame import ChaosTest, Note, quiet
from chaos.lb.checker import lab_name
from chaos.real import RealNodes, by_name
from tooling.processes.child import Child, our_program
from tooling.processes.lb import accepts, admin_call, distinct_ports, mini_lb_command, running
from tooling.processes.redis import mini_redis_command

REGISTRY = "redis"


class RealHarness(RealNodes[str]):
    """Child processes, which `stack` stops.  Each backend has `mini lb register` beside it."""

    def __init__(self, stack: ExitStack, folder: Path, plan: Plan) -> None:
        super().__init__({})
        http, self._admin, redis, *ports = distinct_ports(3 + len(plan.backends))
        self.http = ("127.0.0.1", http)
        self.registry_nodes = [REGISTRY]
        url = f"redis://127.0.0.1:{redis}"
        self._ports = dict(zip(plan.backends, ports, strict=True))
        self.addresses: Mapping[str, str] = {name: f"127.0.0.1:{port}" for name, port in self._ports.items()}

        def run(name: str, command: list[str], port: int) -> None:
            self.children[name] = stack.enter_context(running(lab_name(name), command, folder, port))

        run(REGISTRY, mini_redis_command("--port", str(redis), "--dir", str(folder), "--save", ""), redis)
        run(BALANCER, mini_lb_command(folder, lb_toml(f"127.0.0.1:{http}", url, plan), self._admin), self._admin)
        self._heartbeats: dict[str, Child] = {}
        for name, port in self._ports.items():
            run(name, our_program("chaos.lb.backend", name, str(port)), port)
            words = ("lb", "register", "web", str(port), "--registry", url, "--lease", str(plan.lease_s))
            child = self._heartbeats[name] = Child(
                name, our_program("cli.main", *words), folder / f"{name}-register.log"
            )
            child.start()
            stack.callback(child.kill)

    def role_of(self, node: str) -> str:
        return {REGISTRY: "the registry", BALANCER: "the balancer"}.get(node, "a backend")

    async def act(self, action: str, name: str) -> None:
        getattr(self, action)(name)
        if name in self._heartbeats:
            if action == "start":
                await self.children[name].until_ready(lambda: accepts(self._ports[name]))
            getattr(self._heartbeats[name], action)()

    async def status(self) -> dict[str, Any]:
        return await asyncio.to_thread(admin_call, self._admin, "GET", "status")


async def play(
    plan: Plan, folder: Path, random: Random, note: Note, *, rounds: int | None = None, seconds: float | None = None
) -> Report:
    """Start the processes, and run the scenario."""
    with ExitStack() as stack:
        harness = RealHarness(stack, folder, plan)
        note("lb, its registry and the backends are up")
        report = await Run(harness, plan, random, quiet, timeline.rounds_of(plan.rounds, rounds, seconds)).run()
        if traceback := harness.children[BALANCER].log.read_text().partition("Traceback")[2]:
            report.violations.append(f"the balancer has logged an exception{traceback[:2000]}")
        return report


CHAOS_TESTS = by_name(
    ChaosTest(
        "lb-kill-registry",
        "kill -9 of the registry, which returns empty, and of a backend meanwhile: no request fails, and only the dead "
        "backend is removed, two leases later",
        play,
        Plan(("kill registry",), lag_s=2.0),
    )
)
