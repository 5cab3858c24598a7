"""The harness of an experiment: it injects the fault of a round, observes the nodes, and restores them afterwards."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from lab.traffic.client import Client, Row
from lab.traffic.faults import active_fault, state_of
from lab.traffic.flow import Flow, reason

Act = Callable[..., Awaitable[dict[str, Any]]]
"""Carries out a request to the lab, such as `act("kill", "kafka-2")`, and returns the answer of the control socket."""

ASK_S = 0.2
DEADLINE_S = 60.0


class Spoiled(Exception):
    """A round cannot give a result.  The text says why."""


class Harness:
    """The nodes and the traffic of one round.

    flow     the round's own traffic; `flow.status()` has its figures, and `flow.counts` what its clients count
    nodes    returns the current rows of the server's nodes, and then those of the servers in `Client.BESIDE`
    doing    a sentence that tells the user what happens now
    is_over  whether the lab is ending, so that no node will answer again
    data     the lab's folder
    log      writes the lab's events
    """

    def __init__(
        self,
        flow: Flow,
        nodes: Callable[[], list[Row]],
        act: Act,
        data: Path = Path(),
        log: logging.Logger | None = None,
    ) -> None:
        self.flow = flow
        self.nodes = nodes
        self._act = act
        self.data = data
        self.log = log or logging.getLogger(__name__)
        self.snapshots: dict[str, list[dict[str, Any]]] = {}  # see snapshots.py
        self.doing = ""
        self.is_over = False
        self._left_as = state_of(nodes())
        self._acting_on: tuple[str, ...] = ()

    async def do(self, action: str, *names: str, **details: Any) -> None:
        """Do to some nodes what `mini ACTION NAMES` does.  Raises Spoiled."""
        self.demand_undisturbed()
        await self._carry_out(action, *names, **details)

    async def hold(self, seconds: float, doing: str) -> None:
        """Let the traffic run for some time.  `doing` is a whole sentence."""
        self.doing = doing
        await asyncio.sleep(seconds)

    async def until(self, holds: Callable[[], bool | Awaitable[bool]], what: str) -> None:
        """Wait until a condition holds.  An error in it counts as "not yet".  Raises Spoiled after a minute.

        `what` are the words after "Waiting until".
        """
        self.doing = f"Waiting until {what}."
        why = ""
        try:
            async with asyncio.timeout(DEADLINE_S):
                while True:
                    try:
                        answer = holds()
                        if isinstance(answer, Awaitable):
                            answer = await answer
                        if answer:
                            return
                    except Exception as error:
                        why = f" ({reason(error)})"
                    await asyncio.sleep(ASK_S)
        except TimeoutError:
            raise Spoiled(f"the round timed out waiting until {what}{why}") from None

    @asynccontextmanager
    async def client[ClientT: Client](self, kind: type[ClientT]) -> AsyncIterator[ClientT]:
        """Yield an open client of the round's data.  `kind` is the class of the server's client."""
        async with self.flow.client() as client:
            assert isinstance(client, kind)
            await client.open()
            yield client

    def demand_undisturbed(self) -> None:
        """Raise Spoiled if a node is not as the round has left it.  Two rounds can be compared only after the same fault."""
        changes = state_of(self.nodes()).items() ^ self._left_as.items()
        if changed := sorted({name for name, _ in changes if name not in self._acting_on}):
            raise Spoiled(f"something else has happened to {', '.join(changed)} during the round")

    async def restore(self) -> None:
        """Heal, resume and start all nodes that need it.  Raises Spoiled."""
        needs: dict[str, Callable[[Row], bool]] = {
            "heal": lambda node: node["cut"] or node["slow_ms"],
            "resume": lambda node: node["state"] == "paused",
            "start": lambda node: node["pid"] is None,
        }
        for action, is_needed in needs.items():
            if names := [node["name"] for node in self.nodes() if is_needed(node)]:
                self.doing = "Restoring all nodes."
                await self._carry_out(action, *names)

        def has_new_fault() -> bool:
            return any(is_needed(node) for node in self.nodes() for is_needed in needs.values())

        if active_fault(self.nodes()):
            await self.until(
                lambda: self.is_over or has_new_fault() or not active_fault(self.nodes()), "all nodes answer"
            )
        if has_new_fault():
            raise Spoiled(active_fault(self.nodes()))

    async def _carry_out(self, action: str, *names: str, **details: Any) -> None:
        self._acting_on = names
        try:
            answer = await self._act(action, " ".join(names), **details)
        finally:
            self._left_as |= {name: state for name, state in state_of(self.nodes()).items() if name in names}
            self._acting_on = ()
        if not answer["ok"]:
            raise Spoiled(answer["text"].replace("\n", "  "))
