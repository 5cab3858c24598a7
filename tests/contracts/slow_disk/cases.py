"""The classes of the cases for a slow disk, and the conditions under which they run."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from chaos.slow_disks import STALL_S, stall_disks
from simulation.disk import DiskOptions
from tests.contracts.subject import Subject

FSYNC_S = 0.04
CHUNK_BYTES = 256 * 1024
"""What one request of a flood weighs, or its reply."""
CHUNK = b"x" * CHUNK_BYTES
FILE_BYTES = 2048
"""The size of both a data file and an item, in the cases in which each write begins a new file."""


@dataclass(frozen=True)
class Store:
    """A server or a cluster, with the timeouts that `mini up` gives it.

    failover         a pattern for the log lines with which a node gives up on another, or on its own role
    change           gets the subject, and does what an administrator might do during the condition
    also_one_stalls  whether the case also meets `stall_of_one`
    """

    subject: type[Subject]
    failover: str | None = None
    change: Callable[[Subject], Awaitable[None]] | None = None
    also_one_stalls: bool = False


@dataclass(frozen=True)
class Flood:
    """A client that sends requests, and waits for no reply.

    connect  gets the subject, and returns the client's StreamWriter and a function that sends one request
    """

    subject: type[Subject]
    connect: Callable[[Subject], Awaitable[tuple[asyncio.StreamWriter, Callable[[], None]]]]


def slow_down(subject):
    """From now on, let each fsync of each node take FSYNC_S.  A blocking one stops its process for that time."""
    for name in subject.hosts:
        subject.world.host(name).disk.options = DiskOptions((FSYNC_S, FSYNC_S), stall=0, blocks=True)


async def slow_fsyncs(subject):
    slow_down(subject)
    await asyncio.sleep(STALL_S)


async def stall(subject):
    await stall_disks(subject.world, subject.hosts)


async def stall_of_one(subject):
    """Stall only the first node.  If a blocking fsync stops all nodes at once, none is awake to miss the others."""
    await stall_disks(subject.world, subject.hosts[:1])
