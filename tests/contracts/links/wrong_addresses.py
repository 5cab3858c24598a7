"""The scenarios in which an address leads to another host: to another member, or to a node of another cluster."""

import asyncio
from contextlib import contextmanager
from functools import partial

from chaos.frame import Violated
from tests.contracts.links.steps import CATCH_UP_S, FAILOVER_S, recovers_with_leader, started
from tests.contracts.scenarios import Traffic
from tests.contracts.subject import Refused

LATE_S = 2 * FAILOVER_S
PAUSE_S = 6.0  # the others take a node for dead that is paused for this long
THEIR_NUMBERS = range(5000, 5030)  # the first cluster has no items with these numbers


def scenarios_of(case):
    """Yield the name and the function of each scenario in which two members swap their addresses."""
    for early, late in case.swaps:
        yield f"{early} gets the address of {late}", partial(addresses_are_swapped, case, early, late)


async def addresses_are_swapped(case, early, late, subject):
    """Two hosts die, and return one after the other.  Their names still have the former addresses for a while."""
    world = subject.world
    traffic = await started(case, subject)
    await asyncio.sleep(CATCH_UP_S)
    world.kill(early)
    world.kill(late)
    world.network.swap_addresses(early, late)
    for name in (early, late):
        subject.launch(name)
        await asyncio.sleep(LATE_S)
    world.network.stale_names.clear()
    await recovers_with_leader(case, traffic, late)


async def a_foreign_node_answers(case, has_data, ours):
    """A node of a second cluster gets the address of a dead member.  `case` is a `ForeignNode`."""
    world = ours.world
    our_traffic = await started(case.ours, ours)
    theirs = case.theirs(world)
    foreign_node = theirs.hosts[0]
    world.network.move(foreign_node, "10.0.1.9")
    if has_data:
        await theirs.start()
        await theirs.put(THEIR_NUMBERS)
        await theirs.stop(foreign_node)
    await asyncio.sleep(CATCH_UP_S)

    # The name of the dead member still has its former address, and so it leads to the foreign node.
    world.kill(case.dead)
    world.network.swap_addresses(case.dead, foreign_node)
    del world.network.stale_names[foreign_node]
    theirs.launch(foreign_node)
    survivors = [name for name in ours.hosts if name != case.dead]
    await asyncio.sleep(FAILOVER_S)
    assert_running(ours, survivors, "before the elections")
    await force_elections(case, ours, survivors)
    assert_running(ours, survivors, "during the elections")
    assert_running(theirs, [foreign_node], "as the foreign node")

    # The second cluster is completed and used, and the true member returns at another address.
    theirs.launch(*(name for name in theirs.hosts if not theirs.runs(name)))
    world.network.stale_names.clear()
    ours.launch(case.dead)
    await asyncio.sleep(FAILOVER_S)
    assert_running(ours, ours.hosts, "at the return of the true member")
    with naming_errors("the first cluster"):
        await recovers_with_leader(case.ours, our_traffic, case.dead)
    with naming_errors("the second cluster"):
        await Traffic(theirs, first_number=THEIR_NUMBERS.stop).check()
    assert_running(ours, ours.hosts, "at the end")
    assert_running(theirs, theirs.hosts, "at the end")


async def force_elections(case, subject, survivors):
    """Pause each survivor in turn.  Whichever of them leads, the others then look for a leader at every address."""
    for paused in survivors:
        subject.world.pause(paused)
        pause = asyncio.create_task(asyncio.sleep(PAUSE_S))
        if case.during_election is not None:
            await case.during_election(subject, [name for name in survivors if name != paused])
        await pause
        subject.world.resume(paused)
        await asyncio.sleep(CATCH_UP_S)


def assert_running(subject, names, when):
    for name in names:
        assert subject.runs(name), f"{name} has exited {when}"


@contextmanager
def naming_errors(cluster):
    """Put the name of a cluster before the error of the block."""
    try:
        yield
    except (AssertionError, Refused, Violated) as error:
        raise AssertionError(f"{cluster}: {error}") from error
