"""One round of an experiment: traffic on fresh data with one value of the setting, the fault, and the measured result.

    prepare ── fault ── restore ── settle ── read ── done
       └─────────┴─────────┴─────────┴────────┴───── cancelled, or failed

However a round ends, it restores all nodes and the setting, and then the user's commands that have died meanwhile.
"""

import asyncio
import time
from typing import Any

from chaos.frame import cancel
from lab.traffic.bystanders import Bystanders
from lab.traffic.experiments import Experiment
from lab.traffic.flow import reason
from lab.traffic.harness import ASK_S, Harness, Spoiled
from lab.traffic.snapshots import copies, take_snapshot
from tooling.plurals import count_of, words_for

CALM_ORDERS = 10
"""So many orders are acknowledged before the fault, and again after it."""


class Round:
    """A round that begins at once, in a task of its own.  `result` is None unless it has ended in the phase "done"."""

    def __init__(self, experiment: Experiment, value: str, harness: Harness, bystanders: Bystanders) -> None:
        self.experiment = experiment
        self.value = value
        self._harness = harness
        self._bystanders = bystanders
        self._flow = harness.flow
        self.result: dict[str, Any] | None = None
        self._phase = "prepare"
        self._began = time.time()
        self._ended = 0.0
        self._fault_from = self._fault_to = 0.0
        self._harness.doing = "Deleting the data of any earlier round."
        self._playing = asyncio.create_task(self._play())
        self._running = asyncio.create_task(self._run())

    @property
    def is_running(self) -> bool:
        return not self._running.done()

    def status(self) -> dict[str, Any]:
        """Return the progress as plain JSON data."""
        return {
            "loop": self.experiment.name,
            "server": self.experiment.setting.server,
            "position": self.value,
            "running": self.is_running,
            "phase": self._phase,
            "text": self._harness.doing,
            "began": self._began,
            "ended": self._ended or None,
            "data": self._flow.name,
            "figures": self._flow.status(),
        }

    async def cancel(self, lab_ends: bool = False) -> None:
        """End the round early, and return when the nodes are restored and the setting is back."""
        self._harness.is_over |= lab_ends
        self._playing.cancel()
        await asyncio.wait([self._running])

    async def _run(self) -> None:
        """Wait for the end of the play, and tidy up.  Nobody cancels this task, so the tidying is never cut short."""
        try:
            result = await self._watch()
            phase, text = ("done", result["text"]) if result else ("cancelled", "The round was cancelled.")
        except Exception as error:
            phase, text, result = "failed", f"The round has no result: {reason(error)}.", None
        if not result:
            text += self._unknown_loss()
        try:
            await self._harness.restore()
        except Spoiled as spoiled:
            text += f"  Not all nodes are restored: {spoiled}."
        if why := await self._flow.restore_settings():
            text += f"  The setting could not be restored: {why}."

        # The commands come last, because they need the servers.
        commands = "" if self._harness.is_over else await self._bystanders.restore()
        if commands:
            text += f"  {commands}"
        if result:
            result |= {"text": text, "commands": commands}
        self._phase, self._harness.doing, self.result, self._ended = phase, text, result, time.time()

    async def _watch(self) -> dict[str, Any] | None:
        """Return the result of the play, or None if it was cancelled.  Raises the error of the play.

        If somebody else acts on a node, this ends the play at once, whatever it waits for, and raises Spoiled.
        """
        try:
            while not self._playing.done():
                await asyncio.wait([self._playing], timeout=ASK_S)
                self._harness.demand_undisturbed()
        finally:
            self._playing.cancel()
            await asyncio.gather(self._playing, return_exceptions=True)
        return None if self._playing.cancelled() else self._playing.result()

    async def _play(self) -> dict[str, Any]:
        """Go through the phases, and return the result.  Raises Spoiled, or any error of a client."""
        harness = self._harness
        flow = self._flow
        if self.experiment.check:
            await self.experiment.check(harness)
        if why := await flow.remove():
            raise Spoiled(f"the data of the last round cannot be deleted ({why})")
        sending = asyncio.create_task(flow.run())
        try:
            await self._until_stable()
            await take_snapshot(harness, "before", self.experiment.holders)
            failed_before = flow.status()["failed"]
            flow.longest_outage_s = 0.0
            self._phase, harness.doing, self._fault_from = "fault", self.experiment.fault, time.time()
            await self.experiment.play(harness)
            await take_snapshot(harness, "during", self.experiment.holders)
            harness.demand_undisturbed()
            self._phase, self._fault_to = "restore", time.time()
            await harness.restore()
            self._phase = "settle"
            await self._until_stable()
        finally:
            await cancel([sending])
        self._phase = "read"
        await harness.until(self._is_read_back, "all orders are read back")
        await take_snapshot(harness, "after", self.experiment.holders)
        return self._result(failed_before)

    async def _until_stable(self) -> None:
        """Wait until the server could bear a fault again, and the orders flow."""

        def orders_flow(goal: int) -> bool:
            figures = self._flow.status()
            if figures["error"]:
                raise Spoiled(figures["error"])
            return bool(figures["acknowledged"] >= goal)

        async def is_settled() -> bool:
            async with asyncio.timeout(self.experiment.workload.check_s), self._flow.client() as client:
                if why := await client.unsettled():
                    raise Spoiled(why)
            return True

        goal = self._flow.status()["acknowledged"] + CALM_ORDERS
        await self._harness.until(lambda: orders_flow(goal), "the orders flow")
        await self._harness.until(is_settled, "the server has settled")

    async def _is_read_back(self) -> bool:
        check = await self._flow.check()
        if check["unreadable"]:
            raise Spoiled(check["text"])
        return True

    def _unknown_loss(self) -> str:
        """Return what a round that has ended early can say about its orders, or "" if it has stored none."""
        figures = self._flow.status()
        acknowledged = figures["acknowledged"]
        lost = figures["lost"]
        if lost is None or not acknowledged:
            return ""
        verb = "is" if lost == 1 else "are"
        loss = f"but at least {lost:,} {verb} lost" if lost else "so it is unknown how many are lost"
        return f"  Its {count_of(acknowledged, 'acknowledged orders were')} not read back at the end, {loss}."

    def _result(self, failed_before: int) -> dict[str, Any]:
        figures = self._flow.status()
        figures["failed"] -= failed_before
        measures = [(self.experiment.measure, self.experiment.unit), *filter(None, [self.experiment.also])]
        if figures["lost"] and self.experiment.measure != "lost":
            measures.append(("lost", "acknowledged orders are lost"))
        measured = [(figures.get(measure, self._flow.counts[measure]), unit) for measure, unit in measures]
        ledger = self._flow.ledger
        counted = {"lost": ledger.lost, "doubled": ledger.duplicated}.get(self.experiment.measure)
        return {
            "value": measured[0][0],
            "also": measured[1][0] if self.experiment.also else None,
            "units": [words_for(number, unit) for number, unit in measured],
            "longest_outage_s": figures["longest_outage_s"],
            "snapshots": self._harness.snapshots,
            "marked": copies(self._harness, counted or ledger.noted(self.experiment.measure)),
            "text": ", and ".join(count_of(number, unit) for number, unit in measured) + ".",
            "time": time.time(),
            "fault_from": self._fault_from,
            "fault_to": self._fault_to,
            **{name: figures[name] for name in ("acknowledged", "failed", "lost", "doubled", "rate", "lost_at")},
        }
