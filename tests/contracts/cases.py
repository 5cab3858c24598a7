"""The classes with which servers/NAME.py declares its cases.  `subject` is always a subclass of Subject."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Exempt:
    """Stands in place of a server's cases if the contract does not apply to it."""

    reason: str


async def write_and_delete(subject, first):
    await subject.put(range(first, first + 15))
    await subject.put(range(first + 15, first + 30))
    oldest = sorted(int(item.split()[1]) for item in subject.owed)[:5]
    await subject.remove(oldest)


@dataclass(frozen=True)
class Folder:
    """A case of FOLDERS.  The folder of the subject's first host is corrupted.  A cluster must still return all items.

    says_loss   a pattern for the lines in which the server's log says that data is lost
    run         what happens in each of the two runs; it gets the subject and the number of its first item
    unseen      the corruptions that the server cannot detect, with the reasons: {("data/*.rdb", "missing older"): reason}
    """

    subject: type
    says_loss: str
    run: object = write_and_delete
    unseen: dict = field(default_factory=dict)


@dataclass(frozen=True)
class Procedure:
    """A case of POWER.  Both functions get the subject, which has been started.  The power fails only during `run`.

    zeros   whether the lost bytes of a file may also be zeros
    """

    subject: type
    prepare: object
    run: object
    zeros: bool = True


@dataclass(frozen=True)
class Job:
    """A case of FAIRNESS.  Both functions get the subject, which has been started.  Lines are counted only during `run`.

    The subject needs a method `prober`, which connects, and returns a function that asks once and awaits the answer.

    constant   the job takes few lines however much data there is, so it need not be larger than the limit
    """

    subject: type
    prepare: object
    run: object
    constant: bool = False


@dataclass(frozen=True)
class Limit:
    """A case of FULL_DISK or MEMORY_LIMIT.

    disk_bytes   the size of the disk; None if the subject's settings limit its memory instead
    needs_room   the reason why this server cannot delete on a full disk; somebody else then frees some space
    is_shared    all hosts are on this disk; otherwise only the first one is
    """

    subject: type
    disk_bytes: int | None = None
    needs_room: str = ""
    is_shared: bool = False


@dataclass(frozen=True)
class Stop:
    """A case of STOPS.  The subject's `write` must use a node that runs.

    within_s   the longest that a stop may take while all peers are frozen
    """

    subject: type
    within_s: float = 20.0


@dataclass(frozen=True)
class Clocks:
    """A case of CLOCKS.

    timer    gets the subject, lets something expire within a few seconds, and returns when it has
    blames   a pattern for the lines in which a node's log calls a peer silent; "" if it has no peers
    """

    subject: type
    timer: object
    blames: str = ""


@dataclass(frozen=True)
class Names:
    """A case of NAMES.  The subject's hosts know each other by their names.

    names        the hosts whose names fail, one at a time
    is_whole     gets the subject, and returns whether all hosts are in touch with each other
    fails_over   whether writes go on while one of these hosts is gone
    """

    subject: type
    names: tuple
    is_whole: object
    fails_over: bool = True


@dataclass(frozen=True)
class Ready:
    """A case of READY.  The first host is watched.

    ask     gets the subject, and returns the items that the first host gives to one new connection, without a second try.
            It raises Refused for the protocol's own "not yet", and lets the errors of the socket through
    waits   a pattern for the line in which the host says what it waits for if it starts alone; "" if it serves alone
    """

    subject: type
    ask: object
    waits: str = ""


@dataclass(frozen=True)
class LostDisk:
    """A case of LOST_DISK.  The first three hosts have a copy of each item.

    is_whole   gets the subject, and returns whether all nodes are refilled
    waits      a pattern for the line in which an empty node says what it waits for
    """

    subject: type
    is_whole: object
    waits: str


@dataclass(frozen=True)
class Scenario:
    """A case that only one server has, for a contract with scenarios.  `run` gets the unstarted subject, and asserts."""

    subject: type
    run: object
