"""The algorithms and safety rules of nano_lb.py."""

import asyncio
from functools import partial

from tests.learn.nano.rules import fails_without

rule = partial(fails_without, "lb")
OK, ERROR, TRUNCATED = (
    b"HTTP/1.0 %d X\r\nContent-Length: %d\r\n\r\nok" % each for each in [(200, 2), (500, 2), (200, 9)]
)


async def pool_of(nano, responses, seen):
    """Return a pool with a backend for each port in `responses`.  One with the response None does not listen."""

    async def serve(port, reader, writer):
        await nano.read_request(reader)
        seen.append(port)
        writer.write(responses[port])
        writer.close()

    for port in filter(responses.get, responses):
        await asyncio.start_server(partial(serve, port), nano.HOST, port)
    return nano.Pool([nano.Backend(port, 1) for port in responses], nano.round_robin)


async def status_of(nano, pool, method="GET"):
    return (await nano.forward(pool, nano.Message(f"{method} / HTTP/1.0", []), "")).status


@rule()
async def test_the_picks_of_each_algorithm_while_no_connection_ends(nano, folder):
    picks = dict.fromkeys(nano.ALGORITHMS, "")
    for name, algorithm in nano.ALGORITHMS.items():
        pool = nano.Pool([nano.Backend(*each) for each in zip("ABC", (2, 1, 1), strict=True)], algorithm)
        for backend, state in zip(pool.backends, [(0, 3.5), (2, 9), (0, 1)], strict=True):
            backend.connections, backend.response_time = state
        for _ in range(6):
            backend = next(pool.attempts(""))
            backend.connections += 1
            picks[name] += backend.port
    assert list(picks.values()) == ["ABCABC", "ABCAAB", "BBBBBB", "ACACBA", "ACACAA", "CCCACC"]
    assert len({nano.ip_hash(pool.backends, f"192.0.2.{host}") for host in range(20)}) == 3


@rule(rendezvous=('{each.port}".encode()', '{backends.index(each)}".encode()'))
async def test_ip_hash_moves_only_the_clients_of_a_backend_that_has_left(nano, folder):
    backends, clients = [nano.Backend(port, 1) for port in (1, 2, 3)], [f"192.0.2.{host}" for host in range(60)]
    moved = [each for each in clients if nano.ip_hash(backends, each) != nano.ip_hash(backends[1:], each)]
    assert moved == [each for each in clients if nano.ip_hash(backends, each) == backends[0]]


@rule(measuring=("return neglected", "pass"))
async def test_least_response_time_measures_a_slow_backend_again(nano, folder):
    pool = nano.Pool([nano.Backend(name, 1) for name in "AB"], nano.least_response_time)
    pool.backends[0].response_time = 2.0
    assert "".join(next(pool.attempts("")).port for _ in range(14)) == "BBBBBBA" * 2


@rule(
    caution=("may_have_arrived = True", "pass"),
    retry_after_refusal=("may_have_arrived = False", "may_have_arrived = True"),
    retry_of_get=(" and request.method not in IDEMPOTENT", ""),
    length=("if length is None:", "if True:"),
)
async def test_a_post_is_retried_only_if_it_cannot_have_arrived(nano, folder):
    pool = await pool_of(nano, {1: None, 2: TRUNCATED, 3: OK}, seen := [])
    assert (await status_of(nano, pool), seen) == (200, [2, 3])
    assert (await status_of(nano, pool, "POST"), seen[2:]) == (502, [2])


@rule(
    late_write=("request.method in IDEMPOTENT_WRITES", "False"),
    retry_of_get=(" and request.method in IDEMPOTENT_WRITES", ""),
    retry_after_hang_up=(" and status == HTTPStatus.GATEWAY_TIMEOUT", ""),
)
async def test_a_put_or_delete_is_retried_after_a_hang_up_but_not_after_a_timeout(nano, folder):
    await pool_of(nano, {2: TRUNCATED, 3: OK}, [])
    silent = []
    await asyncio.start_server(lambda reader, writer: silent.append(writer), nano.HOST, 1)
    for first_port, statuses in (1, [200, 504, 504]), (2, [200, 200, 200]):
        for method, status in zip(["GET", "PUT", "DELETE"], statuses, strict=True):
            pool = nano.Pool([nano.Backend(first_port, 1), nano.Backend(3, 1)], nano.round_robin)
            assert await status_of(nano, pool, method) == status


@rule(
    breaker=(" and self.breaker.allows_request()", ""),
    cool_down=("not self.is_closed and not self.is_half_open", "False"),
    single_trial=("self.breaker.begin_request()", "pass"),
)
async def test_the_breaker_opens_lets_one_trial_pass_and_closes(nano, folder):
    pool = await pool_of(nano, responses := {1: ERROR}, [])
    assert [await status_of(nano, pool) for _ in range(4)] == [500, 500, 500, 503]
    pool.backends[0].breaker.record(success=True)  # a slow request from before
    assert await status_of(nano, pool) == 503
    responses[1] = OK
    await asyncio.sleep(nano.COOL_DOWN + 1)
    for expected in [200, 503], [200, 200]:
        assert sorted(await asyncio.gather(status_of(nano, pool), status_of(nano, pool))) == expected


@rule(health=("return self.healthy and ", "return "), second_check=("disagreeing == CHECKS_TO_CHANGE", "disagreeing"))
async def test_two_health_checks_remove_a_backend_and_two_bring_it_back(nano, folder):
    pool = await pool_of(nano, responses := {1: ERROR}, [])
    checking, in_rotation = asyncio.create_task(nano.check_forever(pool.backends[0], 7)), []
    await asyncio.sleep(0.7)
    for responses[1] in ERROR, ERROR, OK, OK:
        await asyncio.sleep(nano.CHECK_INTERVAL)
        in_rotation.append(pool.backends[0].in_rotation)
    checking.cancel()
    assert in_rotation == [True, False, False, True]
