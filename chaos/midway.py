"""A crash in the middle of a start or of a graceful shutdown.

Both change several files within one turn, where no virtual time passes.  So the crash is set to come before one of the
next changes of the disk.  If the server makes fewer changes, the crash comes afterwards.
"""

import signal
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from random import Random

from chaos.frame import Violated, wait_until
from simulation.world import World

CHANGES_MAX = {"start": 24, "stop": 8}
"""About so many changes of the disk belong to a start, and to a graceful shutdown."""
WITHIN_S = 1.0


async def crash_midway(
    world: World,
    name: str,
    step: str,
    crash: Callable[[str], None],
    random: Random,
    changes_max: dict[str, int] = CHANGES_MAX,
) -> None:
    """Begin the `step` "start" or "stop" of the host `name`, and return when `crash` has ended its process."""
    host = world.host(name)
    host.disk.strike_before(random.randint(1, changes_max[step]), partial(crash, name))
    if step == "start":
        world.start(name)
    else:
        world.signal(name, signal.SIGTERM)

    with suppress(Violated):
        await wait_until("a crash", lambda: not host.running, WITHIN_S)
    host.disk.strike_no_more()
    crash(name)
