"""Redis's chaos tests: the scenario of scenario.py against a real process.

`mini chaos server redis-kill9` kills our server with -9 at random moments, twenty times.  Each time it starts it again
on the files that were left, and reads everything.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from random import Random

from lab.faults.frame import Drill, Note
from lab.faults.real import RealServer, by_name
from lab.faults.redis.scenario import Plan, Report, Run
from lab.processes.child import Child, free_port
from lab.processes.redis import mini_redis_command, redis_answers, redis_server_binary
from lab.processes.relays import Relay

AOF = ("--save", "", "--appendonly", "yes", "--appendfsync")


def server_command(real: bool) -> list[str]:
    """Return the command to start.  With `real` it is Debian's redis-server, which shows that the checker is fair."""
    return [redis_server_binary()] if real else mini_redis_command()


async def play(
    plan: Plan,
    folder: Path,
    random: Random,
    note: Note,
    directives: Sequence[str] | None = None,
    *,
    rounds: int | None = None,
    real: bool = False,
) -> Report:
    """Start a server and run the scenario.  Without `directives`, the server gets the plan's `appendfsync`."""
    plan = plan if rounds is None else replace(plan, rounds=rounds)
    directives = (*AOF, plan.appendfsync) if directives is None else directives
    port, files = free_port(), folder / "data"
    files.mkdir()
    command = [*server_command(real), "--port", str(port), "--dir", str(files), *directives]
    child = Child("redis", command, folder / "redis.log")
    async with Relay(port) as relay:
        child.start()
        try:
            await child.until_ready(lambda: redis_answers(port))
            server = RealServer(child, port, relay if "cut" in plan.faults else None)
            return await Run(server, plan, random, note).run()
        finally:
            await child.stopped()


DRILLS = by_name(
    Drill(
        "redis-kill9",
        "kill -9 at random moments under load, with appendfsync always: nothing acknowledged may be missing",
        play,
        Plan(appendfsync="always", faults=("kill",)),
    ),
    Drill(
        "redis-kill9-everysec",
        "the same with appendfsync everysec: the page cache outlives the process, so still nothing may be missing",
        play,
        Plan(appendfsync="everysec", faults=("kill",)),
    ),
    Drill(
        "redis-pause",
        "SIGSTOP and SIGCONT between kills, so clients time out: a write in flight may happen late, never twice",
        play,
        Plan(appendfsync="always", faults=("kill", "pause", "pause"), request_deadline_s=0.3),
    ),
    Drill(
        "redis-cut",
        "a relay resets connections between kills: a write whose reply was lost happens once or not at all",
        play,
        Plan(appendfsync="always", faults=("kill", "cut", "cut"), pause_s=(0.0, 0.3)),
    ),
    Drill(
        "redis-kill-rewrite",
        "kill -9 right after each BGREWRITEAOF or BGSAVE: a half-written snapshot may cost no acknowledged write",
        play,
        Plan(appendfsync="always", faults=("kill",), rewrite_chance=1.0),
    ),
)
