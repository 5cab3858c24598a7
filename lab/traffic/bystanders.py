"""The user's own commands during a round.  No experiment acts on them, but a worker may die when its Redis is killed."""

from collections.abc import Callable

from lab.traffic.client import Row
from lab.traffic.harness import Act
from tooling.plurals import listed


class Bystanders:
    """The command nodes that run when a round begins.  `rows` returns the current rows of `mini ps`."""

    def __init__(self, rows: Callable[[], list[Row]], act: Act) -> None:
        self._rows = rows
        self._act = act
        self._names = {row["name"] for row in rows() if row.get("role") == "command" and row["pid"] is not None}

    async def restore(self) -> str:
        """Start those that have ended by themselves.  Return sentences about them, or "" if none has ended."""
        ended = self._dead()
        if not ended:
            return ""
        await self._act("start", " ".join(ended))

        # The answer is one for all names, so only the rows tell which of them run again.
        states = {row["name"]: row["state"] for row in self._rows()}
        back = [name for name in ended if states[name] in ("running", "done")]
        gone = [name for name in ended if name not in back]
        sentences = []
        if back:
            sentences.append(f"Ended during the round, and started again: {listed(back)}.")
        if gone:
            sentences.append(f"Ended during the round, and could not be started again: {listed(gone)}.")
        return "  ".join(sentences)

    def _dead(self) -> list[str]:
        """Return the names of those that have ended by themselves.  What the user has stopped or killed has no exit code."""
        own = [row for row in self._rows() if row["name"] in self._names]
        return [row["name"] for row in own if row["state"] == "stopped" and row["exit_code"] is not None]
