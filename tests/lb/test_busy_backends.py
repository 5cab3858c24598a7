"""A connect that times out at a full listen queue: a backend that serves others is busy, and one that does not is dead."""

import asyncio

import pytest

from lb.legs import dialling
from tests.lb.rig import now, request, simulated, states, with_standby

in_both_modes = pytest.mark.parametrize("mode", ['mode = "http"', 'mode = "tcp"'])


@pytest.fixture
def full(monkeypatch):
    """The ports whose listen queues are full.  A SYN to one of them is dropped, and is sent again each second."""
    ports = set()
    create_connection = dialling.create_connection

    async def connect(factory, host, port):
        while port in ports:  # noqa: ASYNC110  the time is virtual
            await asyncio.sleep(1)
        return await create_connection(factory, host, port)

    monkeypatch.setattr(dialling, "create_connection", connect)
    return ports


async def occupy(rig, origin, full, seconds):
    """Let the first backend answer one earlier client in half a second, and keep its listen queue full for `seconds`."""
    origin.delay = 0.5
    origin.closes = True
    (await rig.connect()).write(request())
    await asyncio.sleep(0.1)
    origin.delay = 0
    full.add(origin.port)
    asyncio.get_running_loop().call_later(seconds, full.discard, origin.port)


async def outcome(rig, **named):
    """Send a request.  Return the name of the backend that has answered, or "" if none has, and the seconds until then."""
    began = now()
    try:
        response = await rig.ask(**named)
        name = response.body.decode() if response.status == 200 else ""
    except ConnectionError:
        name = ""
    return name, round(now() - began)


@in_both_modes
@pytest.mark.parametrize("fast_paths", [True, False])
@simulated
async def test_a_lone_busy_backend_is_dialled_again(rig, full, mode, fast_paths):
    origin = await rig.origin()
    await rig.start(mode, fast_paths=fast_paths)
    await occupy(rig, origin, full, seconds=2.5)
    assert (await outcome(rig, method="POST"), states(rig), rig.backend(origin).failures) == (("a", 3), ["up"], 0)


@in_both_modes
@simulated
async def test_a_standby_takes_the_request_of_a_busy_primary_without_a_failover(rig, full, mode):
    primary, _ = await rig.several("ps")
    await rig.start(mode, "fail_back = false", with_standby(rig))
    await occupy(rig, primary, full, seconds=2.5)
    assert (await outcome(rig), states(rig), rig.pool.failed_over) == (("s", 2), ["up", "up"], False)


@simulated
async def test_a_fallback_pool_takes_the_request_of_a_busy_backend(rig, full):
    origin, other = await rig.several("af")
    await rig.start(pool=f'fallback_pool = "other"\n[pools.other]\nbackends = {other.port}', backends=origin.port)
    await occupy(rig, origin, full, seconds=2.5)
    assert (await outcome(rig), states(rig)) == (("f", 2), ["up"])


@in_both_modes
@simulated
async def test_a_request_returns_to_a_busy_backend_if_the_other_one_is_dead(rig, full, mode):
    primary, standby = await rig.several("ps")
    await rig.start(mode, backends=with_standby(rig))
    standby.stop()
    await occupy(rig, primary, full, seconds=2.5)
    assert (await outcome(rig), states(rig)) == (("p", 3), ["up", "ejected"])


@simulated
async def test_a_busy_backend_keeps_its_sticky_sessions(rig, full):
    own, _ = await rig.several("ab")
    await rig.start(pool='sticky.by = "source"')
    await occupy(rig, own, full, seconds=1.5)
    assert await outcome(rig) == ("b", 2)
    assert await outcome(rig) == ("a", 0)


@in_both_modes
@simulated
async def test_a_backend_that_refuses_just_after_an_answer_is_ejected_at_once(rig, mode):
    origin = await rig.origin()
    await rig.start(mode)
    await rig.ask()
    origin.stop()
    assert (await outcome(rig), states(rig)) == (("", 0), ["ejected"])


@in_both_modes
@simulated
async def test_a_backend_that_falls_silent_just_after_an_answer_is_ejected_at_the_first_timeout(rig, full, mode):
    origin = await rig.origin()
    origin.closes = True
    await rig.start(mode)
    await rig.ask()
    await asyncio.sleep(0.01)
    full.add(origin.port)
    assert (await outcome(rig), states(rig)) == (("", 2), ["ejected"])


@in_both_modes
@simulated
async def test_a_busy_backend_that_stops_answering_is_ejected_at_the_second_timeout(rig, full, mode):
    origin = await rig.origin()
    await rig.start(mode)
    await occupy(rig, origin, full, seconds=60)
    assert (await outcome(rig), states(rig)) == (("", 4), ["ejected"])


@pytest.mark.parametrize(("is_frozen", "expected"), [(False, (("a", 3), ["up"])), (True, (("", 2), ["ejected"]))])
@simulated
async def test_in_mode_tcp_another_connect_counts_only_if_the_backend_sends_on_it(rig, full, is_frozen, expected):
    origin = await rig.origin()
    if is_frozen:
        origin.gate.clear()
    await rig.start('mode = "tcp"')
    full.add(origin.port)
    waiting = asyncio.create_task(outcome(rig))

    # Another client finds room in the listen queue.
    await asyncio.sleep(0.3)
    full.clear()
    (await rig.connect()).write(request())
    await asyncio.sleep(0.3)
    full.add(origin.port)
    asyncio.get_running_loop().call_later(2, full.clear)
    assert (await waiting, states(rig)) == expected


@pytest.mark.parametrize("setting", ["retry.attempts = 1", "timeouts.total = 2"])
@simulated
async def test_a_busy_backend_is_not_dialled_again_beyond_the_limits_of_the_request(rig, full, setting):
    origin = await rig.origin()
    await rig.start(pool=setting)
    await occupy(rig, origin, full, seconds=2.5)
    assert (await outcome(rig), states(rig)) == (("", 2), ["up"])


@simulated
async def test_a_busy_backend_that_was_disabled_meanwhile_is_not_dialled_again(rig, full):
    origin = await rig.origin()
    await rig.start()
    await occupy(rig, origin, full, seconds=1.5)
    asyncio.get_running_loop().call_later(1, lambda: rig.pool.set_mode(rig.backend(origin), "disabled", now()))
    assert await outcome(rig) == ("", 2)
