"""Manual repair (`mini kv repair`): every member delivers its hints and runs anti-entropy now, one after the other."""

import asyncio
from contextlib import suppress

from ..errors import KvError
from ..network.peers import Peers
from ..wire.peer import REPAIR
from .anti_entropy import AntiEntropy
from .hint_rounds import HintRounds


class Repairs:
    """Asks all members to repair, and answers that request."""

    def __init__(self, peers: Peers, hints: HintRounds, anti_entropy: AntiEntropy) -> None:
        self._peers = peers
        self._hints = hints
        self._anti_entropy = anti_entropy
        self._running: asyncio.Task[int | None] | None = None
        peers.serve_in_task(REPAIR, self._on_repair)

    async def everywhere(self) -> dict[str, int | None]:
        """Return for each member how many keys differed, or None if that is unknown (see `_repair`)."""
        view = self._peers.view
        results: dict[str, int | None] = dict.fromkeys(sorted(view.ring.members))
        for name in view.up:
            with suppress(KvError):
                results[name] = await self._repair_on(name)
        return results

    async def _repair_on(self, name: str) -> int | None:
        """Begin a repair on the member `name`, and poll until it has a result.  Raises KvError."""
        begin = True
        while True:
            reply: tuple[bool, int | None] = await self._peers.ask(name, REPAIR, begin)
            is_done, differed = reply
            if is_done:
                return differed
            begin = False

    async def _on_repair(self, begin: bool) -> tuple[bool, int | None]:
        """Begin a repair or wait for it.  It may outlast a request, so the reply says whether it is done."""
        if begin or self._running is None:
            self._running = self._peers.background.start(self._repair(), "repair")
        done, _ = await asyncio.wait([self._running], timeout=self._peers.request_timeout / 2)
        if not done:
            return False, None
        return True, done.pop().result()

    async def _repair(self) -> int | None:
        """Repair now, and return how many keys differed.

        Return None if a member that is up could not be compared, or if all other members are down.
        """
        await self._hints.round()
        differed = await self._anti_entropy.round()
        others_up = len(self._peers.view.up) - 1
        is_isolated = bool(self._peers.view.others) and not differed
        if is_isolated or len(differed) < others_up:
            return None
        return sum(differed.values())
