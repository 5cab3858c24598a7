"""What a failed request says about its backend, and what it does not."""

import asyncio

import h11
import pytest

from tests.lb.rig import now, ok, request, simulated, states, with_standby

CHECK = 'check = { path = "/", interval = 1 }\n'


async def crashing(rig, names):
    """Start backends that say their names, but hang up on /crash."""

    def script_of(name):
        async def script(peer):
            while (await peer.read(h11.Connection(h11.SERVER))).head.target != b"/crash":
                peer.write(ok(name.encode()))

        return script

    return [await rig.origin(name, script_of(name)) for name in names]


@pytest.mark.parametrize(("check", "later"), [(CHECK, "up"), ("check.interval = 1", "up"), ("", "ejected")])
@simulated
async def test_a_bad_request_ejects_one_backend_until_a_check_passes(rig, check, later):
    await crashing(rig, "abc")
    await rig.start(pool=check)
    assert ((await rig.ask(target="/crash")).status, states(rig)) == (502, ["ejected", "up", "up"])
    await asyncio.sleep(1.1)
    assert states(rig) == [later, "up", "up"]


@simulated
async def test_a_tcp_check_does_not_readmit_a_frozen_backend(rig):
    frozen, _ = await rig.several("ab")
    frozen.gate.clear()
    await rig.start(pool="check.interval = 1\ntimeouts.first_byte = 1")
    assert await rig.who() == "b"
    await asyncio.sleep(5)
    assert states(rig) == ["ejected", "up"]


@simulated
async def test_a_request_that_gets_errors_counts_for_one_breaker(rig):
    for origin in await rig.several("abc"):
        origin.answer = ok(status=500)
    await rig.start(pool="breaker.failures = 1\nretry.status = 500")
    await rig.ask()
    assert states(rig) == ["open", "up", "up"]


@pytest.mark.parametrize("by", ["cookie", "source"])
@simulated
async def test_a_session_stays_until_a_suspicion_is_confirmed(rig, by):
    own, _ = await rig.several("ab")
    await rig.start(pool=f'sticky.by = "{by}"')
    fields = f"Cookie: {(await rig.ask())['set-cookie'].partition(';')[0]}\r\n"
    own.answer = None
    repeated = await rig.ask(fields=fields)
    own.answer = ok(b"a")
    assert (repeated.body, repeated["set-cookie"], await rig.who(fields=fields)) == (b"b", "", "a")

    # Without a check, a second failure in a row confirms the first.
    own.answer = None
    assert [bool((await rig.ask(fields=fields))["set-cookie"]) for _ in range(2)] == [False, by == "cookie"]
    own.answer = ok(b"a")
    assert await rig.who(fields=fields) == "b"


@simulated
async def test_a_failure_in_the_same_millisecond_as_an_answer_is_still_confirmed(rig):
    origin = await rig.origin()
    await rig.start()
    await rig.ask()
    backend = rig.backend(origin)
    rig.pool.failed(backend, "connection refused", backend.ejection.answered_at)
    assert (states(rig), backend.is_suspected(now())) == (["ejected"], False)


@simulated
async def test_bad_requests_cause_no_failover_that_stays_but_a_dead_primary_does(rig):
    primary, _ = await crashing(rig, "ps")
    await rig.start("", f"{CHECK}fail_back = false\nretry.attempts = 1", with_standby(rig))
    for _ in range(5):
        await rig.ask(target="/crash")
    assert (await rig.who(), rig.pool.failed_over) == ("p", False)
    await rig.ask(target="/crash")
    primary.stop()
    await rig.ask()
    assert (await rig.who(), rig.pool.failed_over) == ("s", True)


@pytest.mark.parametrize(
    ("answer", "state"),
    [
        (ok(b"a", b"Content-Length: 1\r\n"), "up"),
        (ok(b"a", b"Transfer-Encoding: chunked\r\n"), "up"),
        (b"HTTP/1.1 200 OK\nContent-Length: 0\n\n", "up"),
        (b"HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "up"),
        (ok(fields=b"A: %b\r\n" % (b"a" * 70_000)), "up"),
        (b"-ERR this is Redis\r\n", "ejected"),
    ],
    ids=range(6),
)
@simulated
async def test_a_malformed_answer_ejects_only_a_backend_that_does_not_speak_http(rig, answer, state):
    (await rig.origin()).answer = answer
    await rig.start()
    assert ((await rig.ask()).status, states(rig)) == (502, [state])


@pytest.mark.parametrize("value", ["0", '"off"'])
@simulated
async def test_keep_alive_can_be_switched_off(rig, value):
    origin = await rig.origin()
    await rig.start(pool=f"timeouts.keep_alive = {value}")
    client = await rig.connect()
    client.write(request() * 3)
    assert [(await client.ask())["connection"] for _ in range(3)] == [""] * 3
    assert (len(origin.peers), origin.requests[0]["connection"]) == (3, "close")
