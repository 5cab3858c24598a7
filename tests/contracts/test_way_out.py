"""A full disk and a reached memory limit have a way out.

    fill until the server refuses ── stop or kill, and start ── read ── delete all ── the server takes writes again

Nobody enlarges the disk or raises the limit.  So the server itself must give back the space of the deleted items.
"""

import asyncio
from itertools import count

from tests.contracts.each_server import each_case
from tests.contracts.subject import PATIENCE_S, Refused, play

BATCH = 10
BATCHES_MAX = 2000
BLOCKED_S = 10.0  # a write that has no answer after so long counts as refused


async def is_taken(subject, numbers):
    try:
        async with asyncio.timeout(BLOCKED_S):
            await subject.put(numbers)
    except (Refused, TimeoutError):
        return False
    return True


async def way_out(case, subject, ending):
    """Return what went wrong on the way, or ""."""
    batches = (range(first, first + BATCH) for first in count(0, BATCH))
    host = subject.world.host(subject.hosts[0])
    disk, written = host.disk, []
    disk.options.capacity = case.disk_bytes
    await subject.start()

    # Fill it.  On a disk, another program then takes the last bytes.
    while await is_taken(subject, batch := next(batches)):
        written += batch
        assert len(written) < BATCH * BATCHES_MAX, "the limit is never reached"
    assert written, "the limit leaves no room at all"
    full = disk.used()
    if case.disk_bytes:
        disk.options.capacity = full
    if ending != "no restart":
        await subject.stop(host.name) if ending == "stop" else subject.world.kill(host.name)
        await subject.start(host.name)

    # Read and drain it.
    if wrong := await subject.what_is_wrong():
        return f"when it is full, {wrong}"
    if case.needs_room:
        disk.options.capacity += case.disk_bytes // 2
        await asyncio.sleep(BLOCKED_S)
    await subject.remove([*written, *batch])

    # Half as many items as before fit again, and they survive a restart.
    deadline, taken = subject.world.loop.now + PATIENCE_S, 0
    while taken < len(written) // 2:
        if await is_taken(subject, next(batches)):
            taken += BATCH
        elif subject.world.loop.now > deadline:
            return f"only {taken} new items fit, after {len(written)} were deleted"
        else:
            await asyncio.sleep(BLOCKED_S / 2)
    await subject.stop(host.name)
    await subject.start(host.name)
    return await subject.what_is_wrong()


def violations(case, endings=("no restart", "stop", "kill")):
    for ending in endings:
        try:
            wrong = play(case.subject, lambda subject, ending=ending: way_out(case, subject, ending))
        except Refused as error:
            wrong = f"the server refuses: {error}"
        if wrong:
            yield f"{ending}: {wrong}"


@each_case("FULL_DISK")
def test_a_full_disk_has_a_way_out(case):
    assert case.disk_bytes
    assert list(violations(case)) == []


@each_case("MEMORY_LIMIT")
def test_a_reached_memory_limit_has_a_way_out(case):
    assert list(violations(case)) == []
