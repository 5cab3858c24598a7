"""Host names are looked up in the background, because DNS can take seconds, above all for a name that has vanished.

A sentinel that waited for DNS would miss its ticks and enter TILT, just when it should replace the master.
"""

import asyncio
import logging
from collections.abc import Callable

from serving.background import Background
from serving.resolver import DaemonThreads

logger = logging.getLogger("sentinel")

FRESH_S = 1.0
NAMES_MAX = 4096


class Resolver:
    """The last answer for each name.  `ask` returns the IP address of a name or None, and may block.

    After a temporary failure `ask` returns "", and the name keeps its last address.
    """

    def __init__(self, ask: Callable[[str], str | None], background: Background) -> None:
        self.ask = ask
        self.background = background
        self.answers: dict[str, tuple[str | None, float]] = {}  # each with its time; the oldest comes first
        self.under_way: dict[str, asyncio.Task[None]] = {}
        self.is_running = False
        self._failing: set[str] = set()

    def last_answer(self, name: str) -> str | None:
        """Return the IP address, None if the name has none, or "" before the first answer.  An old answer is refreshed."""
        ip, answered_at = self.answers.get(name, ("", float("-inf")))
        may_ask = self.is_running and len(self.under_way) < NAMES_MAX
        if may_ask and asyncio.get_running_loop().time() - answered_at >= FRESH_S:
            self.look_up(name)
        return ip

    def look_up(self, name: str) -> asyncio.Task[None]:
        """Return the task that gets a new answer for `name`."""
        if name not in self.under_way:
            self.under_way[name] = self.background.start(self._look_up(name), "look up")
        return self.under_way[name]

    async def _look_up(self, name: str) -> None:
        loop = asyncio.get_running_loop()
        try:
            found = await loop.run_in_executor(DaemonThreads(), self.ask, name)
        except OSError:
            found = ""
        finally:
            del self.under_way[name]

        before, _ = self.answers.pop(name, ("", 0.0))
        ip = found
        if found == "":  # a temporary failure
            ip = before or None
        self.answers[name] = (ip, loop.time())

        # Only a change is logged.
        if not found and name not in self._failing:
            self._failing.add(name)
            logger.warning("Cannot resolve the name %s; it is looked up again as long as it is needed", name)
        elif found and (name in self._failing or before not in ("", found)):
            self._failing.discard(name)
            logger.info("The name %s now resolves to %s", name, found)

        if len(self.answers) > NAMES_MAX:
            oldest = next(iter(self.answers))
            del self.answers[oldest]
            self._failing.discard(oldest)
