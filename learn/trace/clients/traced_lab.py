"""What the clients of all built-in traces can do: begin the recording, cause faults, and wait for events."""

import os
import sys
from pathlib import Path

from chaos.frame import wait_until
from lab import control
from lab.events import Event, Logs
from lab.run.folder import MARK
from tooling.processes.kv import Response, http

from ..record.folder import Folder

HOST = "127.0.0.1"
DEADLINE_S = 60.0


class Lab:
    """The servers of the run.  It learns their state from their files, because a request would appear in the trace."""

    def __init__(self) -> None:
        self.folder = Path(os.environ[MARK])
        self.ports = {row["name"]: row["port"] for row in control.ask(self.folder, "ps")["servers"]}
        self._logs = Logs(self.folder / "logs")
        self._events: list[Event] = []

    def begin(self) -> None:
        """Begin what the trace shows."""
        Folder(self.folder).begin()

    def do(self, action: str, node: str) -> None:
        """Do what a command such as `mini kill NODE` does, and forget the events so far."""
        self._logs.new_events()
        self._events.clear()
        answer = control.ask(self.folder, action, node)
        if not answer["ok"]:
            sys.exit(answer["text"])

    async def event(self, kind: str, node: str = "") -> Event:
        """Wait until an event of this kind has been logged, by `node` or by anyone, and return the latest."""

        def matching() -> list[Event]:
            self._events += self._logs.new_events()
            return [event for event in self._events if event.kind == kind and node in ("", event.node)]

        await wait_until(f"the event {kind!r}", lambda: bool(matching()), DEADLINE_S)
        return matching()[-1]

    async def written(self, pattern: str, words: bytes) -> None:
        """Wait until a file of the run, whose path fits the pattern, has these words."""

        def is_written() -> bool:
            return any(words in file.read_bytes() for file in self.folder.glob(pattern))

        await wait_until(f"{words!r} in {pattern}", is_written, DEADLINE_S)

    def http(
        self, node: str, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None
    ) -> Response:
        return http((HOST, self.ports[node]), method, path, body, headers)
