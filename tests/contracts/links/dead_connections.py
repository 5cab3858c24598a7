"""The scenarios in which connections die, and neither end gets a reset.

Each rare request has a world of its own.  Otherwise one request could repair the connection that the next one needs.
"""

import asyncio
from contextlib import suppress
from functools import partial

from chaos.frame import LOST
from tests.contracts.links.steps import BOUND_S, CATCH_UP_S, recovers, started, until_whole
from tests.contracts.scenarios import within
from tests.contracts.subject import Refused

IDLE_S = 2.5  # longer than the pause between two heartbeats, and shorter than any limit for an idle connection


def scenarios_of(case):
    """Yield the name and the function of each scenario."""
    for host in (*case.subject.hosts, None):
        fault = f"the connections of {host} die" if host else "idle connections die"
        yield f"{fault}, and failovers follow", partial(failovers_follow, case, host)
        for request in case.rare_requests:
            yield f"{fault}, and {request.__name__}", partial(a_rare_request_follows, case, host, request)


async def a_rare_request_follows(case, host, request, subject):
    traffic = await started(case, subject)
    await until_answered(request, subject)  # this opens its connections
    await let_connections_die(subject, host)
    await until_answered(request, subject)
    await recovers(case, traffic)


async def failovers_follow(case, host, subject):
    """Elections, changes of the in-sync set and hints have connections too."""
    traffic = await started(case, subject)
    await fail_over_each(case, traffic)  # this opens them
    await let_connections_die(subject, host)
    await traffic.until_taken()
    await until_dead_connections_are_closed(subject.world.network)
    await recovers(case, traffic)
    await fail_over_each(case, traffic)
    await recovers(case, traffic)


async def let_connections_die(subject, host):
    """Let all connections of `host` die.  If it is None, the idle connections of all hosts die."""
    network = subject.world.network
    await asyncio.sleep(IDLE_S + 0.5)
    if host is not None:
        network.silence(host)
        return
    for name in subject.hosts:
        network.silence(name, IDLE_S)


async def until_answered(request, subject):
    """Repeat a request until it succeeds, as its client would."""
    async with within(BOUND_S, request.__name__):
        while True:
            with suppress(Refused, TimeoutError, *LOST):
                return await request(subject)
            await asyncio.sleep(1)


async def fail_over_each(case, traffic):
    """Kill each spare host in turn, write without it, and start it again."""
    subject = traffic.subject
    for name in case.spare:
        await asyncio.sleep(CATCH_UP_S)
        subject.world.kill(name)
        await traffic.until_taken()
        await subject.start(name)
        await until_whole(case, subject)


async def until_dead_connections_are_closed(network):
    """Wait until each node has closed the dead connections that it has opened and written to.

    This also finds a link for which nobody has written a case.
    """
    for _ in range(int(BOUND_S)):
        await asyncio.sleep(1)
        senders = [flow.source for flow in network.stalled]
        diallers = [sender for sender in senders if sender.server is None]
        waiting = [dialler for dialler in diallers if not dialler.is_closing()]
        if not waiting:
            return
    raise AssertionError(f"{waiting} wait for TCP to give up")
