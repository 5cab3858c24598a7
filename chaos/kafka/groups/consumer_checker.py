"""The guarantee of the consumer protocol: a partition is handed on only after its owner gave it up or was fenced.

The checker sees what each member believes it holds.  Two members may believe that they hold the same partition, because a
fenced member learns of it late.  But then their epochs differ, and the one with the lower epoch must really be out of the
group: it never reaches the other's epoch without joining again, and its commits are refused.

The guarantees of checker.py hold too, but for each partition alone: its "generation" is the highest member epoch in which a
member has held it.  The scenario checks progress: in the end, the group must have committed the end of every partition.

Source: KIP-848.  Next: consumer_clients.py has the members.
"""

from collections import defaultdict
from collections.abc import Collection

from chaos.frame import Violated
from chaos.kafka.groups.checker import GroupHistory, Mark


class ConsumerGroupHistory(GroupHistory):
    """What all members of a group of the consumer protocol saw.  `of[partition]` checks the commits of one partition."""

    def __init__(self, name: str, partitions: int) -> None:
        super().__init__(name, partitions)
        self.of: dict[int, GroupHistory] = defaultdict(lambda: GroupHistory(name, partitions))  # the topic may grow
        self._holders: dict[int, dict[str, int]] = defaultdict(dict)  # partition -> member -> its epoch
        self._fenced: dict[str, tuple[int, str]] = {}  # member -> the epoch that it must not reach, and why

    def marks(self) -> dict[int, Mark]:
        """Return the mark of each partition.  Take them before sending a heartbeat."""
        return {partition: each.mark() for partition, each in self.of.items()}

    def holds(
        self, broker: int, sent_at: dict[int, Mark], member: str, epoch: int, partitions: Collection[int]
    ) -> None:
        """Note that `broker` has answered a heartbeat, and that `member` now holds `partitions`.  Raises Violated."""
        self.generation = max(self.generation, epoch)
        if member in self._fenced and epoch >= self._fenced[member][0]:
            raise Violated(
                f"group {self.name}: {self._fenced[member][1]}, which had not given it up and was not fenced"
            )
        for partition in partitions:
            name = member.partition("/")[0]  # a static member keeps its epoch under a new member id
            self.of[partition].was_given(broker, sent_at.get(partition, Mark(0, 0)), epoch, name, [partition])
            holders = self._holders[partition]
            holders[member] = epoch
            newest = max(holders, key=holders.__getitem__)
            for other in [other for other in holders if holders[other] < holders[newest]]:
                why = f"partition {partition} was handed to {newest} in epoch {holders[newest]}, away from {other}"
                self._fenced.setdefault(other, (holders[newest], why))

    def gave_up(self, member: str, partitions: Collection[int]) -> None:
        for partition in partitions:
            self._holders[partition].pop(member, None)

    def is_out(self, member: str) -> None:
        """Note that a member has dropped all partitions, because it ends or will join again."""
        self.gave_up(member, self._holders)
        self._fenced.pop(member, None)

    def resumes(self, broker: int, partition: int, member: str, offset: int) -> None:
        self.of[partition].resumes(broker, partition, member, offset)

    def committed(self, partition: int) -> int:
        return self.of[partition].committed(partition)
