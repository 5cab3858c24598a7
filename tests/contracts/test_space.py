"""Deferred work is bounded, and space comes back.

    BACKLOGS     Whatever a server frees later has a limit, and shows in its figures.
    SLOW_PEERS   A slow peer keeps no deleted file alive.
    SHRINKING    After a collection, a queue or a topic has shrunk, its space returns at the documented moment.

Memory is what tracemalloc counts, so it is the same on every machine.  space/NAME.py has the cases of a server, with the
classes of space/cases.py.
"""

import asyncio
import gc
import tracemalloc
from contextlib import ExitStack, contextmanager, suppress

import pytest

from mini_infra import PARTS
from tests.contracts.cases import Exempt
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.rig import deleted_but_alive
from tests.contracts.subject import play
from tests.systems import only_linux
from tests.waiting import eventually

NOT_THE_SERVER = tuple(f"{PARTS / folder}/" for folder in ("bench", "chaos", "lab", "simulation", "tests", "tooling"))
GROWTH_MIN = 100_000  # bytes
SAMPLE_EVERY_S = 0.01
RELEASE_S = 10.0  # of real time, and ten times what a server needs


@contextmanager
def traced(case):
    if not case.on_disk:
        tracemalloc.start()
    try:
        yield
    finally:
        tracemalloc.stop()


def space(case, subject):
    """Return the bytes on the subject's disks, or those in memory that the servers have allocated while traced."""
    if case.on_disk:
        return sum(subject.world.host(name).disk.used() for name in subject.hosts)
    gc.collect()
    files = tracemalloc.take_snapshot().statistics("filename")
    return sum(file.size for file in files if not file.traceback[0].filename.startswith(NOT_THE_SERVER))


def violations_of_backlog(case):
    async def scenario(subject):
        await subject.start()
        await case.prepare(subject)
        with traced(case):
            running, samples = asyncio.create_task(case.run(subject)), []
            while case.on_disk and not running.done():
                samples.append(space(case, subject))
                await asyncio.sleep(SAMPLE_EVERY_S)
            highest = await running
            growth = max(samples) - samples[0] if case.on_disk else tracemalloc.get_traced_memory()[1]
        await asyncio.sleep(case.within_s)
        return growth, highest, await case.figure(subject)

    growth, highest, left = play(case.subject, scenario)
    if growth > case.bytes_max:
        yield f"the space grows by {growth:,} bytes"
    if highest <= case.figure_left:
        yield "the server's figure does not show the backlog"
    if left > case.figure_left:
        yield f"the server's figure is still {left:,} after {case.within_s} s"


def violations_of_slow_peer(case):
    async def scenario():
        async with case.stalled() as folder:
            with suppress(TimeoutError):
                await eventually(lambda: not deleted_but_alive(folder), RELEASE_S, poll_s=0.1)
            return deleted_but_alive(folder)

    yield from asyncio.run(scenario())


def violations_of_shrinking(case):
    async def scenario(subject):
        await subject.start()
        await case.prepare(subject)
        with traced(case):
            before = space(case, subject)
            await case.grow(subject)
            growth = space(case, subject) - before
            await case.shrink(subject)
            await asyncio.sleep(case.within_s)
            return growth, space(case, subject) - before

    growth, left = play(case.subject, scenario)
    assert growth >= GROWTH_MIN, f"a growth of {growth:,} bytes is too small to prove anything"
    if left > growth * case.keeps:
        yield f"{left:,} of {growth:,} bytes are still in use"


GUARANTEES = {
    "BACKLOGS": violations_of_backlog,
    "SLOW_PEERS": violations_of_slow_peer,
    "SHRINKING": violations_of_shrinking,
}


def table_of(row, name):
    table = declared(row, name, "space")
    return table if isinstance(table, dict) else {}


def each_row(table):
    """Return the mark that runs a test with each name in this table of each server."""
    names = {f"{row.name}: {name}": (row, name) for row in ROWS for name in table_of(row, table)}
    return pytest.mark.parametrize(("row", "name"), names.values(), ids=names)


@each_server
def test_a_server_has_cases_and_a_planted_bug_or_a_reason_why_not(row):
    with_cases = {name for name in GUARANTEES if table_of(row, name)}
    assert {name for name in GUARANTEES if isinstance(declared(row, name, "space"), Exempt)} == {
        *GUARANTEES
    } - with_cases
    assert {name.partition(",")[0] for name in table_of(row, "PLANTED_BUGS")} == with_cases


@pytest.mark.slow
@each_row("BACKLOGS")
def test_what_is_freed_later_has_a_limit_and_a_figure(row, name):
    assert list(violations_of_backlog(table_of(row, "BACKLOGS")[name])) == []


@pytest.mark.slow
@only_linux
@each_row("SLOW_PEERS")
def test_a_slow_peer_keeps_no_deleted_file_alive(row, name):
    assert list(violations_of_slow_peer(table_of(row, "SLOW_PEERS")[name])) == []


@pytest.mark.slow
@each_row("SHRINKING")
def test_space_returns_after_shrinking(row, name):
    assert list(violations_of_shrinking(table_of(row, "SHRINKING")[name])) == []


@pytest.mark.slow
@only_linux
@each_row("PLANTED_BUGS")
def test_the_contract_catches_a_planted_bug(row, name):
    case, *changes = table_of(row, "PLANTED_BUGS")[name]
    guarantee = name.partition(",")[0]
    with ExitStack() as stack:
        for change in changes:
            stack.enter_context(change.applied())
        assert next(GUARANTEES[guarantee](table_of(row, guarantee)[case]), None)
