"""How a group's leader assigns the partitions to the members.

                 topics a and b, three partitions each, members x and y
    range        x: a0 a1 b0 b1    y: a2 b2         each topic is cut in ranges: one member gets the same numbers of both
    roundrobin   x: a0 a2 b1       y: a1 b0 b2      dealt like cards: the most even

Only the leader runs this, and the coordinator passes the assignments on without reading them.  So a group can use any
assignor that all its members offer.

Source: Kafka's `RangeAssignor`, `RoundRobinAssignor`.
"""

from collections.abc import Callable, Mapping
from itertools import cycle

TopicPartition = tuple[str, int]
"""The name of a topic, and the index of one of its partitions."""
Assignments = dict[str, list[TopicPartition]]
"""The assignment of each member, by member id."""
Assignor = Callable[[Mapping[str, list[str]], Mapping[str, int]], Assignments]
"""A function from (topics of each member, partition count of each topic) to the assignments.

The order of the members matters.  The caller sorts them by instance id or member id.
"""


def assign_range(wanted: Mapping[str, list[str]], partitions: Mapping[str, int]) -> Assignments:
    """Give each member a range of each topic.  If the partitions do not divide evenly, the first members get one more."""
    assignments: Assignments = {member: [] for member in wanted}
    for topic in sorted(partitions):
        members = [member for member, topics in wanted.items() if topic in topics]
        start = 0
        for rank, member in enumerate(members):
            size, left_over = divmod(partitions[topic], len(members))
            if rank < left_over:
                size += 1
            assignments[member] += [(topic, index) for index in range(start, start + size)]
            start += size
    return assignments


def assign_round_robin(wanted: Mapping[str, list[str]], partitions: Mapping[str, int]) -> Assignments:
    """Give out all partitions round robin, skipping members that do not subscribe to the topic."""
    assignments: Assignments = {member: [] for member in wanted}
    turns = cycle(wanted)
    for topic in sorted(partitions):
        if not any(topic in topics for topics in wanted.values()):
            continue
        for index in range(partitions[topic]):
            member = next(member for member in turns if topic in wanted[member])
            assignments[member].append((topic, index))
    return assignments


ASSIGNORS: dict[str, Assignor] = {"range": assign_range, "roundrobin": assign_round_robin}
"""The assignors, by the names under which members offer them."""
