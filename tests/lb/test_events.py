"""What the log says when the standbys take over, when the primaries return, and when a circuit changes."""

import asyncio
import logging

import pytest

from tests.lb.rig import now, ok, simulated

CHECK = 'check.path = "/health"\n'
TAKEOVER = "The standbys of web take over"
RETURN = "The primaries of web take over again"


@pytest.fixture
def events(caplog):
    """Return a function that lists the texts of the events of one kind."""
    caplog.set_level(logging.INFO, "lb")
    return lambda kind: [each.getMessage() for each in caplog.records if getattr(each, "event", "") == kind]


async def start_with_standby(rig, pool):
    """Start two primaries, which both answer "p", and the standby "s".  Return the primaries."""
    *primaries, standby = await rig.several("pps")
    backends = f"[{primaries[0].port}, {primaries[1].port}, {{ address = {standby.port}, standby = true }}]"
    await rig.start(pool=pool, backends=backends)
    return primaries


async def traffic(rig, seconds):
    """Send three requests a second, and return who has answered the last one."""
    for _ in range(seconds):
        await asyncio.sleep(1)
        answers = await rig.who(3)
    return answers[-1]


def fail(origin, how):
    if how == "killed":
        origin.stop()
    elif how == "frozen":
        origin.gate.clear()
    elif how == "hangs up":
        origin.answer = None
    else:
        origin.answer = ok(b"E", status=500)


async def recover(origin, how):
    origin.answer = ok(b"p")
    origin.gate.set()
    if how == "killed":
        await origin.start()


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("how", "pool"),
    [
        ("killed", CHECK),
        ("killed", ""),  # each ejection ends, and the next request fails again
        ("killed", "ejection.failures = 0\nbreaker.failures = 2"),
        ("frozen", CHECK + "timeouts.first_byte = 1"),
        ("frozen", "check = {}\ntimeouts.first_byte = 1"),
        ("hangs up", ""),
        ("hangs up", "check = {}"),  # each check passes, and ends the ejection
        ("sick", "breaker.failures = 2"),
        ("sick", "breaker = { failures = 2, probes = 3 }"),
    ],
)
@simulated
async def test_a_takeover_and_the_return_are_logged_once_each(rig, events, how, pool):
    primaries = await start_with_standby(rig, pool)
    assert (await traffic(rig, 2), events("failover")) == ("p", [])
    for origin in primaries:
        fail(origin, how)
    await traffic(rig, 40)
    assert events("failover") == [TAKEOVER]
    for origin in primaries:
        await recover(origin, how)
    assert (await traffic(rig, 45), events("failover")) == ("p", [TAKEOVER, RETURN])


@simulated
async def test_checks_tell_of_each_takeover_without_any_request(rig, events):
    first, second = await start_with_standby(rig, CHECK)
    first.stop()
    await asyncio.sleep(10)
    assert events("failover") == []
    for _ in range(2):
        second.stop()
        await asyncio.sleep(10)
        await second.start()
        await asyncio.sleep(10)
    assert events("failover") == [TAKEOVER, RETURN] * 2


@simulated
async def test_an_ejected_primary_returns_when_its_checks_bring_it_up(rig, events):
    primaries = await start_with_standby(rig, CHECK)
    for origin in primaries:
        origin.stop()
    assert await rig.who() == "s"
    await asyncio.sleep(10)
    await primaries[0].start()
    await asyncio.sleep(10)
    assert events("failover") == [TAKEOVER, RETURN]


@pytest.mark.parametrize("mode", ["draining", "disabled"])
@simulated
async def test_the_standbys_take_over_from_primaries_that_the_operator_takes_out(rig, events, mode):
    primaries = await start_with_standby(rig, "")
    for new_mode in mode, "enabled":
        for origin in primaries:
            rig.pool.set_mode(rig.backend(origin), new_mode, now())
    assert events("failover") == [TAKEOVER, RETURN]


@simulated
async def test_a_takeover_that_stays_ends_with_the_operators_line_alone(rig, events):
    primaries = await start_with_standby(rig, CHECK + "fail_back = false")
    for origin in primaries:
        origin.stop()
    await asyncio.sleep(10)
    await primaries[0].start()
    assert await traffic(rig, 10) == "s"
    for to_standbys in False, True:
        rig.pool.fail_over(to_standbys, now())
    commands = [f"web prefers its {role} by the operator's command" for role in ("primaries", "standbys")]
    assert events("failover") == [TAKEOVER, *commands]


@pytest.mark.parametrize(("pool", "dead"), [("", 3), (CHECK + "panic_below = 50", 2)], ids=["all are dead", "panic"])
@simulated
async def test_no_takeover_is_logged_unless_the_standbys_serve_alone(rig, events, pool, dead):
    await start_with_standby(rig, pool)
    for origin in reversed(rig.origins[:dead]):
        origin.stop()
        rig.pool.failed(rig.backend(origin), "refused", now())
    await traffic(rig, 5)
    assert events("failover") == []


@simulated
async def test_each_change_of_a_circuit_is_logged(rig, events):
    sick, _ = await rig.several("ab")
    fail(sick, "sick")
    await rig.start(pool="breaker = { failures = 2, probes = 2 }")
    await traffic(rig, 8)
    await recover(sick, "sick")
    await traffic(rig, 15)
    states = ["open", "half-open", "open", "half-open", "closed"]
    assert events("circuit") == [f"The circuit of web/127.0.0.1:{sick.port} is {state}" for state in states]
