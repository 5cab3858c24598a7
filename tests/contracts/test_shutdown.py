"""A graceful shutdown and restart loses nothing.

Each node in turn, or all nodes, get SIGTERM under traffic, while their peers lag.  If the peers are frozen for good, the
stop still ends, and a node that has waited for one names it.  A server's own scenarios add what is on its way between two
queues or nodes.  A real lab gets the signals of a machine that shuts down.
"""

import asyncio
import signal
from functools import partial

import pytest

from chaos.planted import Change
from tests.contracts import laptop
from tests.contracts.each_server import each_case, each_planted_bug, planted
from tests.contracts.scenarios import failed_scenarios, started_with_items, within
from tests.released.sources import Source, with_bug
from tests.systems import only_linux
from tooling.processes import forker
from tooling.processes.child import ROOT

LAG_S = 1.0
BEFORE_S = 0.3  # the peers lag for so long before the signal
UNEXPLAINED_S = 2.0  # a stop that takes longer must say for whom it has waited


async def stop(case, subject, names, lagging=(), lag_s=LAG_S):
    """Stop `names` at the same moment, while the hosts in `lagging` are frozen."""
    world = subject.world
    for name in lagging:
        world.pause(name)
        world.loop.call_later(BEFORE_S + lag_s, world.resume, name)
    await asyncio.sleep(BEFORE_S)
    for name in names:
        world.signal(name, signal.SIGTERM)
    async with within(case.within_s, f"the stop of {', '.join(names)}"):
        while any(map(subject.runs, names)):  # noqa: ASYNC110  an exit sets no event
            await asyncio.sleep(0.01)
    assert {world.host(name).exit_code for name in names} == {0}, f"the stop of {', '.join(names)} has failed"


def others(subject, name):
    return [other for other in subject.hosts if other != name]


async def each_in_turn(case, lagging, subject):
    traffic = await started_with_items(subject)
    for name in subject.hosts:
        with traffic.flowing():
            await stop(case, subject, [name], others(subject, name)[:lagging])
            await asyncio.sleep(LAG_S)
            await subject.start(name)
        await traffic.check()


async def all_nodes(case, subject):
    """Stop them at once, and in a second round one after the other.  Their machines are then switched off."""
    traffic = await started_with_items(subject)
    for groups in ([subject.hosts], [[name] for name in subject.hosts]):
        with traffic.flowing():
            for names in groups:
                await stop(case, subject, names, lagging=names[1:2])
            for name in subject.hosts:
                subject.world.power_loss(name)
            await subject.start()
        await traffic.check()


async def with_their_machine(case, subject):
    """All nodes get SIGTERM in the same moment, and none lags."""
    traffic = await started_with_items(subject)
    with traffic.flowing():
        await stop(case, subject, subject.hosts)
    for name in subject.hosts:
        subject.world.power_loss(name)
    await subject.start()
    await traffic.check()


async def beside_frozen_peers(case, name, subject):
    traffic, peers = await started_with_items(subject), others(subject, name)
    began = subject.world.loop.now + BEFORE_S
    subject.log[:] = [record for record in subject.log if record.exc_info]
    with traffic.flowing():
        await stop(case, subject, [name], peers, lag_s=case.within_s)
    if subject.world.loop.now - began > UNEXPLAINED_S:
        assert subject.said("|".join(peers), name), "the log does not name the peer that the stop has waited for"
    for peer in peers:
        subject.world.resume(peer)
    await subject.start(name)
    await traffic.check()


def scenarios_of(case):
    hosts = case.subject.hosts
    for lagging in sorted({min(1, len(hosts) - 1), len(hosts) - 1}):
        yield f"each in turn, while {lagging} lag", partial(each_in_turn, case, lagging)
    yield "all nodes", partial(all_nodes, case)
    yield "with their machine", partial(with_their_machine, case)
    for name in hosts if len(hosts) > 1 else ():
        yield f"{name} beside frozen peers", partial(beside_frozen_peers, case, name)


violations = partial(failed_scenarios, scenarios_of=scenarios_of)


@pytest.mark.slow
@each_case("STOPS")
def test_a_graceful_shutdown_and_restart_loses_nothing(case):
    assert list(violations(case)) == []


@pytest.mark.processes
@only_linux
def test_a_lab_loses_nothing_when_its_machine_shuts_down(tmp_path):
    laptop.check_shutdown(Source(ROOT), tmp_path, laptop.SERVERS)


@pytest.mark.processes
@only_linux
def test_the_contract_catches_a_fork_server_that_dies_first(tmp_path, tmp_path_factory):
    bug = Change(forker.next_child, "signal.SIG_BLOCK, SHUTDOWN_SIGNALS", "signal.SIG_BLOCK, []")
    with pytest.raises(AssertionError, match="cache has lost data"):
        laptop.check_shutdown(with_bug([bug], tmp_path_factory.mktemp("planted")), tmp_path, ["cache"])


@each_planted_bug("STOPS")
def test_the_contract_catches_a_planted_bug(row, name):
    with planted(row, name) as case:
        assert next(violations(case), None)
