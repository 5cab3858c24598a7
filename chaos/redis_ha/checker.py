"""The guarantees that a client can check.  They are weak, because replication is asynchronous.

    order         a list has only numbers that were sent and not refused, each once, and in ascending order
    loss          in an outage, only writes that the failed master has acknowledged may be lost
    WAIT          if the master fails alone, the best replica is promoted, and that one has every write that WAIT confirmed
    min-replicas  a master that is isolated stops writing within `min-replicas-max-lag` plus two seconds

invariants.py looks into the simulated nodes, and so it can say exactly which writes may be lost.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from chaos.redis_ha.clients import Write, list_of
from chaos.timeline import Moment
from chaos.violations import Severity, with_story

LAG_SLACK_S = 2.0


@dataclass
class Outcome:
    """What an outage has cost."""

    kind: str
    min_replicas: int
    master: str
    began_s: float
    resumed_s: float | None = None  # seconds until another master acknowledged a write
    acknowledged: list[Write] = field(default_factory=list)  # from shortly before the fault
    lost: list[Write] = field(default_factory=list)
    read_s: float = 0.0  # when the lists were read from the new master
    promotion: Moment | None = None  # the line of a story that names the new master

    @property
    def went_on_s(self) -> float:
        """For how long the old master acknowledged writes after the fault had begun."""
        times = [write.acknowledged_s or 0.0 for write in self.acknowledged if write.server == self.master]
        return max([self.began_s, *times]) - self.began_s

    @property
    def confirmed_and_lost(self) -> list[Write]:
        return [write for write in self.lost if write.copies]


def lost_of(writes: Sequence[Write], lists: Sequence[Sequence[int]]) -> list[Write]:
    """Return the acknowledged writes that are not in the lists."""
    kept = [set(numbers) for numbers in lists]
    return [write for write in writes if write.acknowledged_s is not None and write.number not in kept[write.writer]]


def describe_loss(text: str, write: Write, read_s: float, promotion: Moment | None) -> str:
    """Return the violation `text` with the story of a write that is missing at the time `read_s`, after a `promotion`."""
    _, key = list_of(write.writer)
    acknowledged = f"{write.server} acknowledges RPUSH {key.decode()} {write.number}"
    if write.copies:
        acknowledged += ", and WAIT confirms that a replica has it"
    found = Moment(read_s, f"the new master's list lacks {write.number}")
    moments = [Moment(write.acknowledged_s or 0.0, acknowledged), found]
    if promotion:
        moments.append(promotion)

    # The lists are read in each round, so the harm was done in the round of this read.
    return with_story(text, Severity.LOST, "An acknowledged write is lost.", *moments, set_up_by=[found])


def check_order(writes: Sequence[Write], lists: Sequence[Sequence[int]]) -> Iterator[str]:
    """Yield a line for each list that has a number which does not belong where it is."""
    for writer, numbers in enumerate(lists):
        if list(numbers) != sorted(set(numbers)):
            text = f"the list of writer {writer} has a number twice or out of order: {numbers}"
            before, after = next((one, other) for one, other in pairwise(numbers) if one >= other)
            title = f"A client has pushed 1, 2, 3 and so on, once each, but its list has {after} after {before}."
            yield with_story(text, Severity.DUPLICATED, title)
        possible = {write.number for write in writes if write.writer == writer and not write.refused}
        if invented := set(numbers) - possible:
            yield f"the list of writer {writer} has numbers that were refused or never sent: {sorted(invented)}"


def check_outage(outcome: Outcome, max_lag_s: int) -> Iterator[str]:
    """Yield a line for each guarantee that an outage has broken."""
    for write in outcome.lost:
        if write.server != outcome.master or outcome.kind == "minority":
            text = f"{write}, is lost although its master has not failed"
            yield describe_loss(text, write, outcome.read_s, outcome.promotion)
    if outcome.kind != "split_with_replica":
        for write in outcome.confirmed_and_lost:
            text = f"{write}, is lost although WAIT confirmed it and only the master has failed"
            yield describe_loss(text, write, outcome.read_s, outcome.promotion)
    if outcome.kind == "split" and outcome.min_replicas and outcome.went_on_s > max_lag_s + LAG_SLACK_S:
        text = f"{outcome.master} had no replica, and yet it acknowledged writes for {outcome.went_on_s:.1f} s"
        title = f"A master goes on without a replica, although min-replicas-max-lag is {max_lag_s} s."
        last_write = Moment(outcome.began_s + outcome.went_on_s, f"{outcome.master} still acknowledges a write")
        yield with_story(text, Severity.WRONG, title, last_write)
