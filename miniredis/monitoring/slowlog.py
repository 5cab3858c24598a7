"""The slow log: the last commands that took longer than `slowlog-log-slower-than`.

The log is in memory and has a bounded length.  Long arguments are cut, because slow commands tend to be large.
"""

from collections import deque
from dataclasses import dataclass

from miniredis.clients.details import ClientDetails
from miniredis.command import Command, Flag
from miniredis.environment import Environment
from miniredis.wire.requests import Request

ARGUMENTS_SHOWN = 32
BYTES_SHOWN = 128  # of each argument
SCRIPT = "?:0"
"""The address that is shown for commands of a script."""


@dataclass(slots=True)
class Entry:
    """One slow call."""

    id: int
    at_ms: int
    spent_us: int
    arguments: list[bytes]
    address: str
    client_name: bytes


class Slowlog:
    """The latest slow calls, the newest first."""

    def __init__(self, engine: Environment) -> None:
        self.engine = engine
        self.next_id = 0
        self.entries: deque[Entry] = deque()
        self.threshold_us: int = engine.settings.slowlog_log_slower_than  # negative: never; 0: everything

    def consider(self, session: ClientDetails, command: Command, request: Request, spent_us: int) -> None:
        """Note the call if it was slow."""
        if 0 <= self.threshold_us <= spent_us:
            self.note(session, command, request, spent_us)

    def note(self, session: ClientDetails, command: Command, request: Request, spent_us: int) -> None:
        if command.flags & Flag.SKIP_SLOWLOG:
            return
        arguments = shortened(command.shown(request))
        address = SCRIPT if session.in_script else session.address
        entry = Entry(self.next_id, self.engine.now_ms, spent_us, arguments, address, session.name)
        self.next_id += 1
        self.entries.appendleft(entry)
        self.trim()

    def trim(self) -> None:
        while len(self.entries) > self.engine.settings.slowlog_max_len:
            self.entries.pop()


def shortened(request: Request) -> list[bytes]:
    """Return at most 32 arguments of at most 128 bytes each.  A note at each cut says how much is missing."""
    shown = list(request[:ARGUMENTS_SHOWN])
    if len(request) > ARGUMENTS_SHOWN:
        shown.pop()  # the note takes the last place
    for index, argument in enumerate(shown):
        if len(argument) > BYTES_SHOWN:
            missing = len(argument) - BYTES_SHOWN
            shown[index] = argument[:BYTES_SHOWN] + b"... (%d more bytes)" % missing
    if len(request) > len(shown):
        shown.append(b"... (%d more arguments)" % (len(request) - len(shown)))
    return shown
