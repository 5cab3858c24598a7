"""The classes with which alarms/NAME.py declares its cases, and the faults that servers share.  Each such file has:

ALARMS         {the name of a fault: `Alarm`}
OTHER_GAUGES   the names of the gauges that are no alarms: sizes, limits and counts that have no healthy value
PLANTED_BUGS   {name: (the name of a case, a change, a pattern for the violation)}
"""

from dataclasses import dataclass

METRICS_PORT = 9404
"""Each node of a subject serves `/metrics` here."""


async def nothing(subject):
    pass


@dataclass(frozen=True)
class Gauge:
    """One figure, and the values that it must have.

    name     as `/metrics` writes it, with its labels
    hosts    the nodes that are asked; their figures are added up
    """

    name: str
    healthy: object = 0
    faulty: object = 1
    hosts: tuple[str, ...] = ("n1",)


@dataclass(frozen=True)
class Alarm:
    """A fault, and the gauges that must show it.  The functions are coroutines that get the started subject.

    subject    a subclass of Subject
    prepare    runs before the first scrape
    traffic    runs before each scrape, for a server that notices the fault only when it serves a request
    steady_s   for so long the gauges must keep the values that they have reached
    """

    subject: type
    fault: object
    repair: object
    gauges: list[Gauge]
    prepare: object = nothing
    traffic: object = nothing
    steady_s: float = 3.0


def killing(host):
    """Return the fault that kills the process of `host`."""

    async def kill(subject):
        subject.world.kill(host)

    return kill


def starting(host):
    """Return the repair that starts the process of `host` again."""

    async def start(subject):
        await subject.start(host)

    return start


def partitioning(*groups):
    """Return the fault that partitions the network into these groups of hosts.  Each node can still be scraped."""

    async def partition(subject):
        subject.world.network.partition(*groups)

    return partition


async def heal(subject):
    subject.world.network.heal()


async def fill_disk(subject):
    """Leave no room on the disk of n1."""
    disk = subject.world.host("n1").disk
    disk.options.capacity = disk.used()


async def free_disk(subject):
    subject.world.host("n1").disk.options.capacity = None
