"""The classes with which alarms/NAME.py declares its cases, and the faults that servers share.  Each such file has:

ALARMS         {the name of a fault: `Alarm`}
OTHER_GAUGES   the names of the gauges that are no alarms: sizes, limits and counts that have no healthy value
PLANTED_BUGS   {name: (the name of a case, a change, a pattern for the violation)}
"""

from dataclasses import dataclass

METRICS_PORT = 9404
"""Each node of a subject serves `/metrics` here."""
HEALTH = "/health"


async def nothing(subject):
    pass


@dataclass(frozen=True)
class Gauge:
    """One figure, and the values that it must have.

    name     as `/metrics` writes it, with its labels; or the path of a health check, whose figure is its status
    hosts    the nodes that are asked; their figures are added up
    """

    name: str
    healthy: object = 0
    faulty: object = 1
    hosts: tuple[str, ...] = ("n1",)


def fails(check=HEALTH, host="n1"):
    """Return the figure of a health check that must fail under the fault."""
    return Gauge(check, healthy=200, faulty=503, hosts=(host,))


@dataclass(frozen=True)
class NeedsTraffic:
    """Declares that a state outlasts the repair until clients come.

    reason    why that is acceptable
    traffic   a client's work, which ends the state; it raises if the server does not serve the client
    failing   the health checks that keep clients away meanwhile; the manual must warn of each.  All others must pass
    """

    reason: str
    traffic: object
    failing: tuple[str, ...] = ()


@dataclass(frozen=True)
class Alarm:
    """A fault, and the gauges that must show it.  The functions are coroutines that get the started subject.

    subject    a subclass of Subject.  If its health checks are not `/health`, its `health_checks` gives the port of each path
    prepare    runs before the first scrape
    traffic    runs before each scrape until the repair, for a server that notices the fault only when it serves a request
    steady_s   for so long the gauges must keep the values that they have reached
    exception  set if the gauges do not return without clients
    """

    subject: type
    fault: object
    repair: object
    gauges: list[Gauge]
    prepare: object = nothing
    traffic: object = nothing
    steady_s: float = 3.0
    exception: NeedsTraffic | None = None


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


async def fill_disk(subject, host="n1"):
    """Leave no room on the disk of a node."""
    disk = subject.world.host(host).disk
    disk.options.capacity = disk.used()


async def free_disk(subject, host="n1"):
    subject.world.host(host).disk.options.capacity = None
