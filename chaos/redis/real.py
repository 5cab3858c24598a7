"""Redis's chaos tests: the scenario of scenario.py against a real process.

`mini chaos redis` kills our server with -9.  Each time it starts it again on the files that were left, and reads everything.
"""

import asyncio
from collections.abc import Sequence
from pathlib import Path
from random import Random

from chaos import timeline
from chaos.frame import ChaosTest, Note, quiet
from chaos.real import RealServer, by_name
from chaos.redis.checker import Claim
from chaos.redis.scenario import Plan, Report, Run
from chaos.redis.wire import Client
from tooling.processes.child import Child, free_port
from tooling.processes.redis import mini_redis_command, redis_answers, redis_server_binary
from tooling.processes.relays import Relay

AOF = ("--save", "", "--appendonly", "yes", "--appendfsync")
KILLS = ("under load", "after a rewrite", "during a rewrite")
"""When the short test kills the server, round by round."""
BAG_VALUES = 20


class RealRun(Run):
    """A run that does not wait for a server which has failed to start."""

    server: RealServer

    async def _until_ready(self) -> None:
        await self.server.until_ready(redis_answers, self.plan.start_deadline_s)


class AimedRun(RealRun):
    """A run whose kills follow KILLS, so that a few rounds meet each state of the append-only file."""

    async def run(self) -> Report:
        async with asyncio.timeout(self.plan.start_deadline_s):
            await self._fill_bag()
        return await super().run()

    async def _fill_bag(self) -> None:
        """Give SPOP many values to choose from.  Otherwise a replay that chooses again would often take the same ones."""
        bag = self.history.bag
        client = await Client.connected(self.server.connect)
        try:
            for number in range(BAG_VALUES):
                value = b"%d" % number
                await client.call("SADD", bag.key, value)
                bag.added.append(Claim(value, writer=0, acknowledged_at=self._now()))
        finally:
            await client.close()

    async def _nemesis(self, random: Random) -> None:
        """Check all keys once before the first kill, so that no kill is blamed for a mistake that needs none."""
        await asyncio.sleep(self.plan.load_s[0])
        await self._close_gate()
        await self._check(nothing_in_flight=False)
        if not self.history.violations:
            self._gate.set()
            await super()._nemesis(random)

    async def _crash(self, fault: str, random: Random) -> None:
        when = KILLS[self.report.restarts % len(KILLS)]
        if when != "under load":
            await self._until_ready()  # raises Violated if the server has exited, whose rewrite would never end
            await self._begin_rewrite("BGREWRITEAOF")
        if when == "after a rewrite":
            await self._until_rewritten()
            timeline.reaction("the new file has replaced the old one")
        await super()._crash(fault, random)


def server_command(real: bool) -> list[str]:
    """Return the command to start.  With `real` it is Debian's redis-server, which shows that the checker is fair."""
    return [redis_server_binary()] if real else mini_redis_command()


async def play(
    plan: Plan,
    folder: Path,
    random: Random,
    note: Note,
    directives: Sequence[str] | None = None,
    run_type: type[RealRun] = RealRun,
    *,
    rounds: int | None = None,
    seconds: float | None = None,
    real: bool = False,
) -> Report:
    """Start a server and run the scenario.  Without `directives`, the server gets the plan's `appendfsync`."""
    directives = (*AOF, plan.appendfsync) if directives is None else directives
    port = free_port()
    files = folder / "data"
    files.mkdir()
    command = [*server_command(real), "--port", str(port), "--dir", str(files), *directives]
    child = Child("redis", command, folder / "redis.log")
    async with Relay(port) as relay:
        child.start()
        try:
            await child.until_ready(lambda: redis_answers(port))
            server = RealServer(child, port, relay if "cut" in plan.faults else None)
            note(f"redis is up; {plan.private_writers + plan.sharing_writers} clients write to it")
            run = run_type(server, plan, random, quiet)
            run.rounds = timeline.rounds_of(plan.rounds, rounds, seconds)
            return await run.run()
        finally:
            await child.stopped()


async def play_aimed(
    plan: Plan,
    folder: Path,
    random: Random,
    note: Note,
    *,
    rounds: int | None = None,
    seconds: float | None = None,
    real: bool = False,
) -> Report:
    return await play(plan, folder, random, note, run_type=AimedRun, rounds=rounds, seconds=seconds, real=real)


SHORT = ChaosTest(
    "redis",
    "a Redis is killed under load, and in later rounds after or during a rewrite of its log: "
    "with appendfsync always, no acknowledged write is lost, and keys expire on time",
    play_aimed,
    Plan(
        rounds=4,
        private_writers=2,
        sharing_writers=5,
        load_s=(1.5, 2.0),
        think_s=0.03,
        rewrite_chance=0.0,
        double_kill_chance=0.0,
        idle_crash_chance=0.0,
    ),
    blind_spot="A kill cannot show a missing fsync, since the page cache outlives the process; `mini simulate redis` can.",
    bugs=("rewrite-drops-new-writes", "spop-logged-as-sent", "relative-ttl-logged"),
)
CHAOS_TESTS = by_name(
    ChaosTest(
        "redis-kill9",
        "kill -9 at random moments under load, with appendfsync always: nothing acknowledged may be missing",
        play,
        Plan(appendfsync="always", faults=("kill",)),
    ),
    ChaosTest(
        "redis-kill9-everysec",
        "kill -9 with appendfsync everysec: nothing acknowledged may be missing, since the page cache outlives the process",
        play,
        Plan(appendfsync="everysec", faults=("kill",)),
    ),
    ChaosTest(
        "redis-pause",
        "SIGSTOP and SIGCONT between kills, so clients time out: a write in flight may happen late, never twice",
        play,
        Plan(appendfsync="always", faults=("kill", "pause", "pause"), request_deadline_s=0.3),
    ),
    ChaosTest(
        "redis-cut",
        "a relay resets connections between kills: a write whose reply was lost happens once or not at all",
        play,
        Plan(appendfsync="always", faults=("kill", "cut", "cut"), pause_s=(0.0, 0.3)),
    ),
    ChaosTest(
        "redis-kill-rewrite",
        "kill -9 right after each BGREWRITEAOF or BGSAVE: a half-written snapshot may cost no acknowledged write",
        play,
        Plan(appendfsync="always", faults=("kill",), rewrite_chance=1.0),
    ),
)
