"""The faults and the checks that several contracts, or a server's own tests, share."""

import asyncio
import os
from contextlib import suppress
from fnmatch import fnmatch
from pathlib import Path

import pytest

from tests.contracts.cases import Scenario
from tests.contracts.subject import Refused, play

LISTEN_S = 0.1
BLOCKED_S = 10.0  # a write that has no answer after so long counts as refused


@pytest.fixture(autouse=True)
def usual_umask():
    before = os.umask(0o022)
    yield
    os.umask(before)


def rights_that_stay(rights, server, pattern="*"):
    """Grant each right, use it, take it away, and yield its name if it still works on the same connection."""
    for name, granted in rights.grants.items():
        if fnmatch(name, pattern):
            with granted(server) as use:
                use.begin()
                assert use.works(), f"{name}: the right was never there"
                use.begin()
                use.take_away()
                if use.works():
                    yield name


def files_with(secrets, root):
    """Return for each file under `root` that holds a secret whether other users can read it."""

    def is_open(path):
        folders = path.relative_to(root).parents[:-1]
        modes = [path.stat().st_mode & 0o044, *((root / folder).stat().st_mode & 0o011 for folder in folders)]
        return all(modes)

    files = [path for path in root.rglob("*") if path.is_file()]
    return {path.name: is_open(path) for path in files if any(each.encode() in path.read_bytes() for each in secrets)}


def check(case):
    """Run a case: a scenario in the simulator, or a plain function."""
    if isinstance(case, Scenario):
        play(case.subject, case.run)
    else:
        case()


def listen_slowly(loop):
    """Let time pass after each port has opened, as on a busy machine.  So clients come before the next step of the start."""
    create_server = loop.create_server

    async def slowly(*arguments, **options):
        server = await create_server(*arguments, **options)
        await asyncio.sleep(LISTEN_S)
        return server

    loop.create_server = slowly


async def is_taken(subject, numbers):
    """Write these items, and return whether the server has acknowledged them in time."""
    try:
        async with asyncio.timeout(BLOCKED_S):
            await subject.put(numbers)
    except Refused, TimeoutError:
        return False
    return True


class SmallDisk:
    """One capacity for the disks of these hosts together."""

    def __init__(self, world, hosts, capacity):
        self.disks, self.capacity = [world.host(name).disk for name in hosts], capacity
        for disk in self.disks:
            disk.room = lambda: self.capacity and self.capacity - self.used()

    def used(self):
        return sum(disk.used() for disk in self.disks)

    def fill(self):
        """Let another program take all free space."""
        self.capacity = self.capacity and self.used()


def deleted_but_alive(folder):
    """Return the deleted files of a folder that this process has open or mapped."""
    names = Path("/proc/self/maps").read_text().splitlines()
    for fd in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):
            names.append(os.readlink(f"/proc/self/fd/{fd}"))
    return [name for name in names if f"{os.path.realpath(folder)}/" in name and name.endswith(" (deleted)")]
