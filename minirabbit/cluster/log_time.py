"""The time that a leader writes into its entries.  Messages of quorum queues expire by it.

The clocks of the nodes differ, and the log's time must neither jump nor stand still when another node begins to lead.  So
each node learns how far the log is ahead of its own clock, and as the leader it adds that much.  It knows two things:

    an entry got its time before this node applied it            so the log is at least this far ahead
    this node's join got its time after this node proposed it    so the log is at most this far ahead

While all nodes are stopped, only wall clocks go on.  So a leader records its difference in the log (`Replica.ahead_ms`),
and a node that starts assumes the same difference, unless the two facts contradict it.  A node's own clock ignores
a step of its wall clock, but that of its next start will not.  So the leader records the difference again after each step.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minirabbit.cluster.replica import Replica

DIFFERENCE_MIN_MS = 1000
"""A smaller difference between the clocks of two leaders is not recorded."""


class LogTime:
    """One node's knowledge of the log's time.  `clock` is the node's own, and never jumps."""

    def __init__(self, clock: Callable[[], int], replica: Replica) -> None:
        self._clock = clock
        self._replica = replica
        self._at_least_ms = -clock()  # the log's time is at least 0
        self._at_join_ms: int | None = None  # the difference when this node last joined
        self._proposed_at_ms = 0
        self._saved_index = 0  # of the last entry in this node's folder that records a difference
        self._saved_ms = 0

    @property
    def recorded_ms(self) -> int:
        """The difference that the log has recorded, converted from the wall clock to this node's clock."""
        replica = self._replica
        ahead_of_wall_ms = self._saved_ms if replica.applied < self._saved_index else replica.ahead_ms
        return ahead_of_wall_ms + replica.broker.wall_step_ms

    @property
    def ahead_ms(self) -> int:
        """How far the log's time is ahead of this node's clock.  It is negative if the log is behind."""
        assumed_ms = self.recorded_ms if self._at_join_ms is None else self._at_join_ms
        return max(self._at_least_ms, assumed_ms)

    def now_ms(self) -> int:
        """Return the time for a new entry."""
        return self._clock() + self.ahead_ms

    def on_saved(self, index: int, ahead_ms: int) -> None:
        """Learn a difference from the folder.  This node may lead, and give entries their time, before it has applied it."""
        self._saved_index = index
        self._saved_ms = ahead_ms

    def on_applied(self) -> None:
        """Learn from the time that the replica has reached."""
        self._at_least_ms = max(self._at_least_ms, self._replica.services.now_ms - self._clock())

    def on_join_proposed(self) -> None:
        """Note the earliest moment at which this node's join can get its time."""
        self._proposed_at_ms = self._clock()

    def on_joined(self) -> None:
        """Give up a difference that the time of this node's join shows to be too large."""
        log_ms = self._replica.services.now_ms
        self._at_join_ms = self.ahead_ms
        at_most_ms = log_ms - self._proposed_at_ms
        if self._at_join_ms > at_most_ms:
            self._at_least_ms = log_ms - self._clock()
            self._at_join_ms = self._at_least_ms
