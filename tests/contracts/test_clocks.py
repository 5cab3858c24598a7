"""Clocks may jump, drift or stop.

A wrong clock may let things expire early or late.  But it loses nothing else, and timers run again once it is right, also
after a restart.  A node's own pause does not count as the silence of its peers.  A server's own scenarios add its leases.
"""

import asyncio
from functools import partial

import pytest

from chaos.clocks import DRIFT_MAX, NIGHT_S
from tests.contracts.each_server import each_case, each_planted_bug, planted
from tests.contracts.scenarios import RECOVERY_S, failed_scenarios, started_with_items, within

HOUR_MS = 3_600_000
NIGHT_MS = int(NIGHT_S * 1000)
PAUSE_S = 90.0


async def restart(subject, *names):
    await subject.stop(*names)
    await subject.start(*names)


async def check(case, traffic):
    await traffic.check()
    async with within(RECOVERY_S, "a short timer"):
        await case.timer(traffic.subject)


async def wrong_for_a_while(case, offset_ms, restarts, subject):
    """Each node has its turn, so the leader has one too.  A node may also start with the wrong clock."""
    traffic = await started_with_items(subject)
    for name in subject.hosts:
        subject.world.set_clock(name, offset_ms)
        for each in dict.fromkeys([name, *subject.hosts]) if restarts else ():
            await restart(subject, each)
            await traffic.until_taken()
        with traffic.flowing(pause_s=0.5):
            await asyncio.sleep(1.5)
        subject.world.set_clock(name, 0)
    await check(case, traffic)
    await restart(subject)
    await check(case, traffic)


async def drifting(case, subject):
    traffic = await started_with_items(subject)
    blamed = subject.said(case.blames)
    for number, name in enumerate(subject.hosts):
        subject.world.clock_rate(name, 1 + DRIFT_MAX * (-1) ** number)
    await asyncio.sleep(20)
    assert not case.blames or subject.said(case.blames) == blamed
    await check(case, traffic)


async def a_night(case, subject):
    """After the night, a node that starts must agree with those that have slept."""
    traffic = await started_with_items(subject)
    for name in subject.hosts:
        sleep_for_a_night(subject.world, name)
    await check(case, traffic)
    for name in subject.hosts:
        await restart(subject, name)
        await check(case, traffic)


def sleep_for_a_night(world, name):
    world.suspend(name)
    world.wake(name, NIGHT_S)


def step_forward(world, name):
    """Correct the clock of a virtual machine that has missed its host's sleep."""
    world.set_clock(name, NIGHT_MS)


def step_back(world, name):
    world.set_clock(name, -NIGHT_MS)


async def on_a_laptop(case, change_clock, subject):
    """All nodes share one clock, which changes for good.  They serve, are stopped together, and start again."""
    traffic = await started_with_items(subject)
    for name in subject.hosts:
        change_clock(subject.world, name)
    await check(case, traffic)
    await asyncio.gather(*map(subject.stop, subject.hosts))
    await subject.start()
    await check(case, traffic)


async def all_paused(case, first, subject):
    """All nodes stand still, as in a paused virtual machine.  `first` goes on a moment before the others."""
    traffic = await started_with_items(subject)
    await asyncio.sleep(2)
    blamed = subject.said(case.blames)
    for name in subject.hosts:
        subject.world.pause(name)
        subject.world.loop.call_later(PAUSE_S + 0.02 * (name != first), subject.world.resume, name)
    await asyncio.sleep(PAUSE_S + 3)
    assert not case.blames or subject.said(case.blames)[len(blamed) :] == []
    await check(case, traffic)


def scenarios_of(case):
    for word, offset_ms in (("ahead", HOUR_MS), ("behind", -HOUR_MS)):
        yield f"an hour {word}", partial(wrong_for_a_while, case, offset_ms, False)
        yield f"started an hour {word}", partial(wrong_for_a_while, case, offset_ms, True)
    yield "drift", partial(drifting, case)
    yield "a night", partial(a_night, case)
    for change_clock in (sleep_for_a_night, step_forward, step_back):
        yield f"a laptop: {change_clock.__name__}", partial(on_a_laptop, case, change_clock)
    for name in case.subject.hosts:
        yield f"a pause that ends first on {name}", partial(all_paused, case, name)


violations = partial(failed_scenarios, scenarios_of=scenarios_of)


@pytest.mark.slow
@each_case("CLOCKS")
def test_a_wrong_clock_loses_nothing_and_stops_no_timer(case):
    assert list(violations(case)) == []


@each_planted_bug("CLOCKS")
def test_the_contract_catches_a_planted_bug(row, name):
    with planted(row, name) as case:
        assert next(violations(case), None)
