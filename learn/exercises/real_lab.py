"""The running lab, as the fault of an exercise sees it in stage 3.  real.py starts it."""

from collections.abc import Callable
from typing import Any

from chaos.frame import Violated, wait_until
from lab.events import Event, Logs
from lab.supervisor import Supervisor

from .calls import calls_in, folder_beside

TIMEOUT_S = 60.0


class RealLab:
    """What the fault of an exercise can do to the running lab.  The lab's traffic flows all the time."""

    def __init__(self, supervisor: Supervisor, server: str, say: Callable[[str], None]) -> None:
        self.supervisor = supervisor
        self.server = server
        self.say = say
        self._logs = Logs(supervisor.data / "logs")
        self._events = list[Event]()

    async def do(self, action: str, names: str = "", **details: Any) -> None:
        """Do what a command such as `mini kill kafka-1` does.  Raises Violated if the lab refuses."""
        typed = f"mini {'partition' if action == 'cut' else action} {names}".rstrip()
        self.say(f"$ {typed}")
        answer = await self.supervisor.act(action, names, **details)
        if not answer["ok"]:
            raise Violated(f"`{typed}` has failed: {answer['text']}")

    def nodes(self, server: str = "") -> list[dict[str, Any]]:
        """Return the rows of `mini ps --json` for a server, by default for that of the exercise."""
        return [row for row in self.supervisor.lab.rows() if row["server"] == (server or self.server)]

    def traffic(self) -> dict[str, Any]:
        """Return the figures of `mini traffic` for the server of the exercise, and the name of the traffic's data."""
        status = self.supervisor.traffic.status()
        return {"name": status["name"], **status["servers"][self.server]}

    def events(self) -> list[Event]:
        """Return all that `mini events` shows so far."""
        self._events += self._logs.new_events()
        return self._events

    def calls(self) -> int:
        """Return how often the nodes have called the learner's function so far."""
        return calls_in(folder_beside(self.supervisor.data))

    async def until(self, what: str, reached: Callable[[], bool]) -> None:
        """Wait until `reached()` is true.  Raises Violated after TIMEOUT_S."""
        await wait_until(what, reached, TIMEOUT_S)

    async def served(self, count: int = 5) -> None:
        """Wait until `count` more requests of the traffic have succeeded, and no client fails.  Raises Violated."""
        wanted = self.traffic()["acknowledged"] + count
        try:
            await self.until("", lambda: self.traffic()["acknowledged"] >= wanted and not self.traffic()["error"])
        except Violated:
            raise Violated(f"The clients were not served for {TIMEOUT_S:g} s: {self.traffic()['error']}.") from None
