"""Ready means serving.

Clients come all through a node's start.  Before the node is ready, they find its port closed, wait, get the protocol's own
"not yet", or get all items.  They are never reset, because a plain TCP check would send more of them, and never get a wrong
answer.  From the moment of the ready file, they are served.  A node that cannot serve alone says what it waits for, and can
be stopped meanwhile.
"""

import asyncio
from functools import partial

import pytest

from chaos.frame import LOST
from tests.contracts.each_server import each_case, each_planted_bug, planted
from tests.contracts.rig import LISTEN_S, listen_slowly
from tests.contracts.scenarios import RECOVERY_S, failed_scenarios, started_with_items, within
from tests.contracts.subject import Refused

ALONE_S = 15.0


async def visit(case, subject):
    """Ask the first host once, and return what is wrong with the outcome, or ""."""
    was_ready = subject.is_ready(subject.hosts[0])
    try:
        lacking = subject.owed - set(await case.ask(subject))
    except (ConnectionRefusedError, Refused) as error:
        return f"the node is ready, but a client gets {error!r}" if was_ready else ""
    except LOST as error:
        return f"the port is open, but a client gets {error!r}"
    return f"an answer lacks {len(lacking)} items" if lacking else ""


async def visited_until_ready(case, subject):
    name, loop, visits = subject.hosts[0], subject.world.loop, []
    began = due = loop.now
    async with within(RECOVERY_S, "the start"):
        while not subject.is_ready(name):
            if loop.now >= due:
                visits.append(asyncio.create_task(visit(case, subject)))
                due = loop.now + (LISTEN_S / 2 if loop.now < began + 1 else 0.5)
            await asyncio.sleep(0.005)
        wrong = set(await asyncio.gather(visit(case, subject), *visits)) - {""}
    assert not wrong, sorted(wrong)


async def restarted(case, names, subject):
    await started_with_items(subject)
    await subject.stop(*names)
    listen_slowly(subject.world.loop)
    subject.launch(*names)
    await visited_until_ready(case, subject)


async def alone(case, subject):
    first, *others = subject.hosts
    await started_with_items(subject)
    await subject.stop()
    if case.waits:
        before = subject.said(case.waits, first)
        subject.launch(first)
        await asyncio.sleep(ALONE_S)
        assert not subject.is_ready(first), "the node is ready without its peers"
        assert subject.said(case.waits, first) != before, "the log does not say what the node waits for"
        await subject.stop(first)
        assert subject.world.host(first).exit_code == 0
        subject.world.loop.call_later(3, subject.launch, *others)
    subject.launch(first)
    await visited_until_ready(case, subject)


def scenarios_of(case):
    hosts = case.subject.hosts
    yield "one node starts", partial(restarted, case, hosts[:1])
    if len(hosts) > 1:
        yield "all nodes start", partial(restarted, case, hosts)
        yield "one node starts alone", partial(alone, case)


violations = partial(failed_scenarios, scenarios_of=scenarios_of)


@pytest.mark.heavy
@each_case("READY")
def test_ready_means_serving(case):
    assert list(violations(case)) == []


@each_planted_bug("READY")
def test_the_contract_catches_a_planted_bug(row, name):
    with planted(row, name) as case:
        assert next(violations(case), None)
