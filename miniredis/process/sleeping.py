"""The connections of a server during DEBUG SLEEP, with which tests imitate a server that hangs.

Redis blocks its process.  Here the event loop must go on, because simulated servers share it.  So the server stops reading
its sockets, and `Server` skips its periodic work and sends no replies.
"""

from collections import deque

from miniredis.clients.pausing import Pause
from serving.connection import Connection

ASLEEP = "asleep"


class SleepingConnections:
    """The connections that are not read until the sleep ends."""

    def __init__(self, pause: Pause) -> None:
        self._pause = pause
        self._held: deque[Connection] = deque()

    def hold_if_asleep(self, connection: Connection) -> None:
        """Stop reading `connection` if the server sleeps.  Its requests run later, even if its peer hangs up meanwhile."""
        if self._pause.is_asleep:
            self._held.append(connection)
            connection.hold(ASLEEP)
            connection.loop.call_soon(self._pause_reading, connection)  # uvloop would undo this on a new connection

    def _pause_reading(self, connection: Connection) -> None:
        if self._pause.is_asleep:
            connection.hold(ASLEEP, deaf=True)

    def resume(self) -> None:
        """Read the connections again, unless one of them begins the next sleep."""
        while self._held and not self._pause.is_asleep:
            connection = self._held.popleft()
            connection.heard = True  # the sleep does not count as idle time
            connection.resume(ASLEEP)
