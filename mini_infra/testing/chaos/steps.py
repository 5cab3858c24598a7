"""The steps of a worker, and the faults that `explore()` aims at them.

A *step* is a request with which a worker changes something for a job, or a response that hands it a job.  The relays
report each request that may be one as a `Sighting`, and exploring/learning.py decides which of them are.
"""

import re
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import NamedTuple
from zlib import crc32

from mini_infra.testing.chaos.moments import When

TCP = "tcp"
"""The protocol of a server for which there is no parser.  It has no steps, and gets only an outage."""
NAME_WIDTH = 44
VARYING = re.compile(
    r"""[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}   # a UUID
      | (?=[a-z]*[0-9])[a-z0-9]{8,}                 # a long word with a digit, such as a hash
      | [0-9]+""",
    re.IGNORECASE | re.VERBOSE,
)


class Role(Enum):
    WRITE = auto()
    READ = auto()  # it hands over a job only if the worker polls with it
    TAKE = auto()  # a pop or a fetch, whose response has a job or nothing
    DELIVERY = auto()  # a message that the server sends without a request


class Outcome(Enum):
    """All that is known of a response.  Its payload is never compared."""

    EMPTY = auto()
    CHANGED = auto()
    DATA = auto()
    ERROR = auto()


class Request(NamedTuple):
    """A request under three names, of which learning keeps the one that is the same for each job."""

    role: Role
    exact: str  # SET seen:7 NX
    pattern: str  # SET seen:* NX
    general: str  # SET
    statement: str = ""  # of SQL, where one pattern stands for very different requests

    @classmethod
    def of(cls, role: Role, verb: str, target: str = "", option: str = "") -> Request:
        """Return the request `verb` on a key, a queue, a topic or a path."""
        exact, pattern = (" ".join(filter(None, [verb, each, option])) for each in (target, pattern_of(target)))
        return cls(role, shortened(exact), shortened(pattern), shortened(verb))


class Passage(NamedTuple):
    """A request, or its response, passes a relay."""

    when: When
    request: Request
    outcome: Outcome = Outcome.CHANGED


class Sighting(NamedTuple):
    """A passage, and the connection on which it was seen."""

    worker: str
    server: str
    by_child: bool  # the connection belongs to a child of the worker's first process
    when: When
    request: Request
    outcome: Outcome
    is_hit: bool = False  # the fault of a trial was injected here


class Step(NamedTuple):
    worker: str
    server: str
    name: str
    outcomes: frozenset[Outcome]  # with another response, the request belongs to no job
    hands_job: bool = False
    has_request: bool = True
    by_child: bool = False

    def matches(self, seen: Sighting) -> bool:
        is_named = (seen.worker, seen.server) == (self.worker, self.server) and self.name in seen.request
        return is_named and (seen.when is When.BEFORE or seen.outcome in self.outcomes)


class Fault(StrEnum):
    KILL_BEFORE = "kill before"
    KILL_AFTER = "kill after"
    RESET_BEFORE = "reset before"
    RESPONSE_LOST = "response lost"
    CHILD_KILL_BEFORE = "child killed before"
    CHILD_KILL_AFTER = "child killed after"
    STALL = "stall"
    STOP = "graceful stop"
    SLOW = "slow worker"
    FROZEN = "frozen worker"
    SLOW_CLAIM = "slow claim"
    OUTAGE = "outage"
    RESTART = "restart while idle"

    @property
    def when(self) -> When:
        return When.AFTER if self in (Fault.KILL_AFTER, Fault.RESPONSE_LOST, Fault.CHILD_KILL_AFTER) else When.BEFORE

    @property
    def is_for_child(self) -> bool:
        return self in (Fault.CHILD_KILL_BEFORE, Fault.CHILD_KILL_AFTER)


@dataclass
class Aim:
    """A fault that waits for its step."""

    step: Step
    fault: Fault
    hold_s: float = 0.0  # the longest time for which a stall holds its request
    first_write: Step | None = None  # in a batch, the write at which the jobs pile up
    writes_to_come: int = 0  # how often that write must be seen before the fault is due

    @classmethod
    def at_next_job(cls, step: Step, fault: Fault, first_write: Step) -> Aim:
        """Return an aim that spares the job whose `first_write` is held.  The response to that write is still to come."""
        return cls(step, fault, first_write=first_write, writes_to_come=2 if fault.when is When.AFTER else 1)

    def piles_up(self, seen: Sighting) -> bool:
        """Return whether a request is the first write of another job of the batch, by any worker."""
        if not self.first_write or seen.when is When.AFTER:
            return False
        return self.first_write.matches(seen._replace(worker=self.first_write.worker))

    def is_due(self, seen: Sighting) -> bool:
        """Count a sighting, and return whether the fault hits there."""
        if seen.when is not self.fault.when or (self.fault.is_for_child and not seen.by_child):
            return False
        if self.first_write and self.first_write.matches(seen):
            self.writes_to_come -= 1
        return self.writes_to_come <= 0 and self.step.matches(seen)


def pattern_of(key: str) -> str:
    """Return `key` with a star for each part that looks like an id."""
    return re.sub(r"\*(?:[-_.]?\*)+", "*", VARYING.sub("*", key))


def shortened(name: str) -> str:
    """Return a printable name that fits a row of the table.  A checksum keeps two long names apart."""
    text = name
    if not name.isprintable():
        text = "".join(each if each.isprintable() else "?" for each in name)
    if len(text) <= NAME_WIDTH:
        return text
    return f"{text[: NAME_WIDTH - 5]}~{crc32(name.encode(errors='replace')) % 65536:04x}"
