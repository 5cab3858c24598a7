"""What a leader knows of one follower, and how much it sends before hearing back.

    PROBE        the leader searches for the last common entry: one message at a time, until one is agreed to
    REPLICATE    the logs match: messages go out without waiting for replies, up to a window
    SNAPSHOT     the follower needs entries that the log no longer has: it gets only the chunks of a snapshot

        refused, or a message was lost            agreed
     ┌──────────────► PROBE ──────────────────────────► REPLICATE ─┐
     │                  │  ▲                                       │
     └──────────────────┼──┼───────────────────────────────────────┘
            compacted ▼  │ installed, or a new one asked for
                     SNAPSHOT

`next_index` is a guess and may go back.  `match_index` is certain and only grows within a term ([R] Figure 2).

Source: [R] Figure 2 "Volatile state on leaders"; the three states are etcd's (its doc.go and tracker).
"""

from collections import deque
from enum import Enum

from raft.messages import Snapshot


class Flow(Enum):
    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class Progress:
    __slots__ = (
        "acknowledged_round",
        "checked",
        "checksum",
        "flow",
        "in_flight",
        "match_index",
        "next_index",
        "offset",
        "probe_sent",
        "recently_active",
        "snapshot",
        "told_commit",
    )

    def __init__(self, next_index: int) -> None:
        self.next_index = next_index
        self.match_index = 0
        self.told_commit = 0
        """The commit index in the last AppendEntries."""
        self.acknowledged_round = 0
        """The latest heartbeat round that the follower answered."""
        self.recently_active = True
        """Whether the follower has answered since the last CheckQuorum.  A new follower counts as active."""
        self.flow = Flow.PROBE
        self.probe_sent = False
        self.in_flight: deque[int] = deque()
        """The last index of each message sent and not agreed to, in REPLICATE."""
        self.snapshot: Snapshot | None = None
        """The snapshot being sent.  It is kept even if the leader takes a newer one."""
        self.offset = 0
        """The bytes of `snapshot` that have arrived."""
        self.checksum = self.checked = 0
        """The checksum of the first `checked` bytes of `snapshot`."""

    def may_send(self, window: int) -> bool:
        """Return whether the follower may get another AppendEntries.  At most `window` may be unanswered, or one probe."""
        if self.flow is Flow.PROBE:
            return not self.probe_sent
        return self.flow is Flow.REPLICATE and len(self.in_flight) < window

    def sent(self, last_index: int) -> None:
        """Record a sent message with entries up to `last_index`, which is next_index - 1 for an empty message."""
        if self.flow is Flow.PROBE:
            self.probe_sent = True
        elif last_index >= self.next_index:
            self.next_index = last_index + 1
            self.in_flight.append(last_index)

    def agreed(self, index: int) -> bool:
        """Record that the logs are equal up to `index`.  Return whether this is new, as replies may come out of order."""
        while self.in_flight and self.in_flight[0] <= index:
            self.in_flight.popleft()
        advanced = index > self.match_index
        self.match_index = max(self.match_index, index)
        self.next_index = max(self.next_index, index + 1)
        return advanced

    def refused(self, index: int, last_common: int) -> bool:
        """Probe again at `last_common` after the follower refused `index`.  Return False if the refusal is outdated."""
        if index <= self.match_index:
            return False  # the follower has since agreed to more
        if self.flow is Flow.PROBE and index != self.next_index - 1:
            return False  # this answers an earlier probe
        next_index = min(index, last_common + 1)
        self.probe_from(max(next_index, self.match_index + 1))  # what is known to match needs no probe
        return True

    def probe_from(self, next_index: int) -> None:
        self.flow = Flow.PROBE
        self.next_index = next_index
        self._reset_in_flight()

    def replicate(self) -> None:
        """Stop probing, since the follower's log matches ours.  From now on, send entries without waiting for replies."""
        self.flow = Flow.REPLICATE
        self.next_index = self.match_index + 1
        self._reset_in_flight()

    def send_snapshot(self, snapshot: Snapshot) -> None:
        self.flow = Flow.SNAPSHOT
        self._reset_in_flight()
        self.snapshot = snapshot

    def _reset_in_flight(self) -> None:
        """Forget the unanswered messages, and a snapshot that was being sent."""
        self.probe_sent = False
        self.in_flight.clear()
        self.snapshot = None
        self.offset = 0
        self.checksum = 0
        self.checked = 0
