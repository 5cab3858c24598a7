"""The caller in the scenes of the limiters' exercises, and the real service that runs on a learner's rule."""

import asyncio
import json
from functools import partial
from typing import TYPE_CHECKING

from chaos.frame import Violated
from ratelimit import Limit
from ratelimit.stores.memory import MemoryStore
from simulation.world import World

from ..exercise import Real, Story

if TYPE_CHECKING:
    from ..real_lab import RealLab


class Caller:
    """Anna, whose requests go through a memory store on the simulator's clock.  The story gives times as minutes:seconds.

    A scene has no turning point.  Each answer is stored for the next hit, so the first wrong one is the first suspect.
    """

    def __init__(self, world: World, story: Story, limit: Limit) -> None:
        self.story = story
        self._clock = world.loop.time
        self._table = MemoryStore(now_ms=lambda: round(1000 * self._clock())).table(limit)

    async def is_admitted(self, at_s: float) -> bool:
        """Send one request at a moment of the scene."""
        await asyncio.sleep(at_s - self._clock())
        return self._table.hit("anna").allowed

    async def sends(self, at_s: int, count: int, due: int, because: str) -> None:
        """Send `count` requests at once.  Raises Violated unless `due` of them are admitted, for the reason `because`."""
        time = f"{at_s // 60}:{at_s % 60:02}"
        requests = f"{count} requests"
        self.story.say(f"{time}  Anna sends {requests}.")
        answers = ["ok" if await self.is_admitted(at_s) else "429" for _ in range(count)]
        self.story.say(f"{' ' * len(time)}  She gets {' '.join(answers)}.")
        if (admitted := answers.count("ok")) != due:
            raise Violated(f"{admitted} of Anna's {requests} were admitted.  It should be {due}, since {because}.")


# Real processes

QUOTA = 5
RULES = """\
[[rules]]
name = "yours"
who = "ip"
limit = "{quota} per minute"
algorithm = "{algorithm}"
"""


async def status_of(port: int, address: str) -> int:
    """Ask the service about one request from `address`, and return the status of its response."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    try:
        body = json.dumps({"ip": address})
        writer.write(f"POST /check HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        return int((await reader.readline()).split()[1])
    finally:
        writer.close()


async def bursts_around_a_crash(lab: RealLab) -> None:
    """Send a burst, kill and start the service, and send another.  Each must get the quota, and what time has added."""
    clock = asyncio.get_running_loop().time
    for address in ("203.0.113.1", "203.0.113.2"):
        began = clock()
        ask = partial(status_of, lab.nodes()[0]["port"], address)
        statuses = [await ask() for _ in range(3 * QUOTA)]
        lab.say(f"{address} sends a burst, and gets {' '.join(map(str, statuses))}.")
        if not QUOTA <= (admitted := statuses.count(200)) <= QUOTA + (clock() - began) * QUOTA / 60:
            raise Violated(f"{admitted} requests of a burst were admitted, under a limit of {QUOTA} a minute.")
        if address.endswith("1"):
            await lab.do("kill", "ratelimit")
            await lab.do("start", "ratelimit")


def real_service(algorithm: str) -> Real:
    """Return the service with one rule that uses `algorithm`.  It counts in memory, since Redis would run the Lua twin."""
    return Real(
        "ratelimit",
        bursts_around_a_crash,
        project='[ratelimit]\nsettings = { store = "memory" }',
        files={"ratelimit/rules.toml": RULES.format(quota=QUOTA, algorithm=algorithm)},
        to_try=f"curl -i localhost:{{port}}/auth\n# {QUOTA} a minute pass, so repeat it",
    )
