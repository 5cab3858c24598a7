"""Manual repair (`mini kv repair`): every member delivers its hints and compares its trees now, one after the other."""

import asyncio

from ..errors import KvError
from ..network.peers import Peers
from ..wire.peer import REPAIR
from .anti_entropy import AntiEntropy
from .hints import Hints


class Repairs:
    """Asks all members to repair, and answers that request."""

    def __init__(self, peers: Peers, hints: Hints, anti_entropy: AntiEntropy) -> None:
        self._peers = peers
        self._hints = hints
        self._anti_entropy = anti_entropy
        self._running: asyncio.Task[int | None] | None = None
        peers.serve_in_task(REPAIR, self._on_repair)

    async def everywhere(self) -> dict[str, int | None]:
        """Return for each member how many keys differed, or None if it could not compare with all that are up."""
        view = self._peers.view
        results: dict[str, int | None] = dict.fromkeys(sorted(view.ring.members))
        for name in view.up:
            try:
                is_done, results[name] = await self._peers.ask(name, REPAIR, True)
                while not is_done:
                    is_done, results[name] = await self._peers.ask(name, REPAIR, False)
            except KvError:
                continue
        return results

    async def _on_repair(self, begin: bool) -> tuple[bool, int | None]:
        """Begin a repair or wait for it.  It may outlast a request, so the reply says whether it is done."""
        if begin or self._running is None:
            self._running = self._peers.background.start(self._repair(), "repair")
        done, _ = await asyncio.wait([self._running], timeout=self._peers.request_timeout / 2)
        return (True, done.pop().result()) if done else (False, None)

    async def _repair(self) -> int | None:
        await self._hints.round()
        differed = await self._anti_entropy.round()
        return sum(differed.values()) if len(differed) + 1 >= len(self._peers.view.up) else None
