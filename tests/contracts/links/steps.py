"""The steps that all scenarios of this contract share.  `case` is a `Links`."""

import asyncio
import inspect

from tests.contracts.scenarios import started_with_items, within

BOUND_S = 90.0
CATCH_UP_S = 2.0  # in this time, asynchronous replicas get the last write
FAILOVER_S = 10.0  # in this time, every subject notices a missing node and replaces it


async def started(case, subject):
    """Start all hosts at addresses of their own, with the timeouts of Linux.  Return a client that has written items."""
    network = subject.world.network
    network.options = network.options.with_linux_timeouts()
    for number, name in enumerate(subject.hosts, 1):
        network.move(name, f"10.0.1.{number}")
    traffic = await started_with_items(subject)
    await until_whole(case, subject)
    return traffic


async def is_whole(case, subject):
    answer = case.is_whole(subject)
    return await answer if inspect.isawaitable(answer) else answer


async def until_whole(case, subject):
    async with within(BOUND_S, "getting in touch"):
        while not await is_whole(case, subject):  # noqa: ASYNC110  the servers have no event for it
            await asyncio.sleep(0.2)


async def recovers(case, traffic):
    """Assert that the hosts get in touch, take a write, and have all that they have acknowledged."""
    await until_whole(case, traffic.subject)
    await traffic.check()


async def recovers_with_leader(case, traffic, name):
    """Assert that the hosts recover, and also work if `name` leads.  A wrong link to a follower may show only then."""
    await recovers(case, traffic)
    if case.elect is None:
        return
    async with within(BOUND_S, f"the election of {name}"):
        await case.elect(traffic.subject, name)
    await asyncio.sleep(FAILOVER_S)  # a node that does not find the leader drops out in this time
    await recovers(case, traffic)
