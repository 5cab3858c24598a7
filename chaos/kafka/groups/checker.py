"""The guarantees of Kafka to a consumer group, checked over all its members, generations and coordinators.

    assigned    in one generation, a partition is assigned to only one member
    fenced      once a generation has begun, no commit of an earlier one is accepted
    resumed     a member resumes from the last commit, or from a commit that got no response
    consumed    no record below the group's committed offset was skipped: at the end, every record has been read

The *last* commit needs care.  A coordinator that was isolated does not know that it has been replaced.  It goes on
answering OffsetFetch from its memory, as in Kafka, so its response may be stale.  But a broker proves that it is still
the coordinator whenever its response needs a write to the log: a commit, or the assignments of a new generation.  With each
proof, the checker notes how many commits had been acknowledged when the request was sent.  From then on, the broker
must know those commits, and all that it has acknowledged itself.

Source: Kafka's documentation, "Consumer Position"; KIP-62.  Next: clients.py has the members.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from chaos.frame import Violated
from chaos.kafka.wire import Stored
from chaos.violations import Severity, found_now
from tooling.plurals import count_of


@dataclass(eq=False)
class Commit:
    """A commit that a member has sent.

    answered   its position in the order of all acknowledged commits, counted from 1; -1 if it is not acknowledged
    by         the broker that has acknowledged it
    """

    generation: int
    offset: int
    answered: int = -1
    by: int = -1


class Mark(NamedTuple):
    """The number of acknowledged commits and the latest generation, at the moment when a request was sent."""

    answers: int
    generation: int


class GroupHistory:
    """What all members of group `name` saw.

    generation   the latest in which somebody was given an assignment
    consumed     partition -> offsets that somebody has read
    """

    def __init__(self, name: str, partitions: int) -> None:
        self.name = name
        self.generation = 0
        self.consumed: dict[int, set[int]] = {partition: set() for partition in range(partitions)}
        self._owners: dict[tuple[int, int], str] = {}
        self._commits = {partition: [Commit(0, -1, 0)] for partition in range(partitions)}
        self._acknowledged = 0
        self._proven: dict[int, int] = {}

    def mark(self) -> Mark:
        """Return what is known now.  Take the mark before sending a request, and pass it in with the response."""
        return Mark(self._acknowledged, self.generation)

    def _proved(self, broker: int, sent_at: Mark) -> None:
        self._proven[broker] = max(self._proven.get(broker, 0), sent_at.answers)

    def was_given(self, broker: int, sent_at: Mark, generation: int, member: str, partitions: Iterable[int]) -> None:
        """Note that `broker` has given `member` its assignment of a generation.  Raises Violated."""
        for partition in partitions:
            owner = self._owners.setdefault((generation, partition), member)
            if owner != member:
                found = f"partition {partition} belongs to {owner} and to {member} in generation {generation}"
                title = "Two members of a group have the same partition."
                raise Violated(found_now(f"group {self.name}: {found}", Severity.WRONG, title, found))
        if generation > self.generation:  # a known generation is no proof: a replaced coordinator can repeat it
            self.generation = generation
            self._proved(broker, sent_at)

    def commits(self, partition: int, generation: int, offset: int) -> Commit:
        """Note that a member sends a commit, and return that commit."""
        commit = Commit(generation, offset)
        if generation >= self.generation:  # a commit of an earlier generation must never take effect
            self._commits[partition].append(commit)
        return commit

    def was_committed(self, broker: int, sent_at: Mark, partition: int, commit: Commit) -> None:
        """Note that `broker` has acknowledged a commit.  Raises Violated."""
        if commit.generation < sent_at.generation:
            taken = (
                f"has taken a commit of generation {commit.generation} of partition {partition} "
                f"after generation {sent_at.generation} had begun"
            )
            text = f"group {self.name}: broker {broker} {taken}"
            title = "A commit of an old generation is accepted."
            raise Violated(found_now(text, Severity.WRONG, title, f"kafka-{broker} {taken}"))
        self._acknowledged += 1
        commit.answered = self._acknowledged
        commit.by = broker
        self._proved(broker, sent_at)

    def was_refused(self, partition: int, commit: Commit) -> None:
        """Note that a commit was refused, so it must never take effect."""
        if commit in (sent := self._commits[partition]):
            sent.remove(commit)

    def resumes(self, broker: int, partition: int, member: str, offset: int) -> None:
        """Check the committed offset that `broker` has returned to `member`.  Raises Violated."""
        known = self._known(partition, self._proven.get(broker, 0), broker)
        possible = [known, *self._later(partition, known)]
        if offset not in [commit.offset for commit in possible]:
            text = (
                f"group {self.name}: broker {broker} tells {member} that partition {partition} was read up to {offset}; "
                f"it knew of {known.offset}, committed in generation {known.generation}: the commit is lost"
            )
            found = (
                f"kafka-{broker} tells {member} to resume partition {partition} at offset {offset}, "
                f"although the last commit is {known.offset}"
            )
            raise Violated(found_now(text, Severity.LOST, "A member does not resume at the last commit.", found))

    def _known(self, partition: int, count: int, broker: int = -1) -> Commit:
        """Return the newest among the first `count` acknowledged commits and those that `broker` has acknowledged."""
        known = (
            commit
            for commit in self._commits[partition]
            if 0 <= commit.answered <= count or (commit.answered > 0 and commit.by == broker)
        )
        return max(known, key=lambda commit: (commit.generation, commit.answered))

    def _later(self, partition: int, known: Commit) -> list[Commit]:
        """Return the commits that may have replaced `known`.

        They are of its generation or a later one, and were acknowledged after it or not at all.
        """
        return [
            commit
            for commit in self._commits[partition]
            if commit.generation >= known.generation and not 0 <= commit.answered <= known.answered
        ]

    def committed(self, partition: int) -> int:
        """Return the offset of the last acknowledged commit."""
        return self._known(partition, self._acknowledged).offset

    def has_committed(self, ends: dict[int, int]) -> bool:
        """Return whether the group has committed `ends`: partition -> the offset after its last record."""
        return all(self.committed(partition) == end for partition, end in ends.items() if end)

    def verify(self, logs: dict[int, list[Stored]]) -> None:
        """Check that the group has read all of `logs`: partition -> its records.  Raises Violated."""
        for partition, log in logs.items():
            missed = [record for record in log if record.offset not in self.consumed[partition]]
            if missed:
                text = (
                    f"group {self.name} has passed over {count_of(len(missed), 'records')} of {partition}: {missed[0]}"
                )
                found = (
                    f"the group has committed offset {self.committed(partition)} of partition {partition}, "
                    f"but no member has read offset {missed[0].offset}"
                )
                raise Violated(found_now(text, Severity.LOST, "A consumer group has skipped a record.", found))
