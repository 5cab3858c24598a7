"""Flow control: how much a leader sends to one follower before it must wait for a reply.

Two settings limit that: `appends_in_flight_max` counts the messages, and `in_flight_bytes_max` the bytes of their entries.

Source: etcd's `tracker.Inflights`.
"""

from collections import deque

from raft.log import Log
from raft.ready import Settings


class Window:
    """The AppendEntries that a follower has not agreed to yet.  Those without entries do not count."""

    def __init__(self) -> None:
        self.in_flight: deque[int] = deque()  # for each message, the index of its last entry

    def add(self, last_index: int) -> None:
        """Count a message whose entries end at `last_index`."""
        self.in_flight.append(last_index)

    def remove_up_to(self, index: int) -> None:
        """Stop counting the messages whose entries end at `index` or before."""
        while self.in_flight and self.in_flight[0] <= index:
            self.in_flight.popleft()

    def is_full(self, settings: Settings, log: Log, match_index: int) -> bool:
        """Return whether the leader must wait.  A first message is never too large."""
        if len(self.in_flight) >= settings.appends_in_flight_max:
            return True
        if not settings.in_flight_bytes_max or not self.in_flight:
            return False
        unanswered = log.slice(match_index + 1, self.in_flight[-1])
        return sum(entry.size for entry in unanswered) >= settings.in_flight_bytes_max
