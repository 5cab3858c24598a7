"""The rows of the table of shares.

Each condition singles out the first backend, and returns the lowest and the highest share that the algorithm's purpose allows
it.  The other backends must share the rest evenly.  Only the last `traffic` counts.
"""

import asyncio
from math import inf

from tests.lb.shares.cell import CLIENTS, REQUESTS, WORK_SECONDS

FAIR = (0.25, 0.25)
AT_MOST_FAIR = (0, 0.25)
LITTLE = (0, 0.1)
NOTHING = (0, 0)
ANYTHING = (0, 1)

HTTP = ("http", "http_serial")
WITHOUT_GRPC = (*HTTP, "tcp", "tcp_serial")
CONDITIONS = {}
"""The function of each condition and its kinds of clients, by its name."""


def condition(*clients):
    def register(function):
        CONDITIONS[function.__name__] = (function, clients or CLIENTS)
        return function

    return register


# Healthy backends


@condition()
async def equal(cell):
    await cell.start()
    await cell.traffic()
    return FAIR


@condition(*WITHOUT_GRPC)
async def weights(cell, settings=""):
    await cell.start(settings, weights=(9, 1, 1, 1))
    await cell.traffic()
    if cell.algorithm == "weighted_least_connections":  # an idle backend has the ratio 0, whatever its weight
        return FAIR if cell.is_serial else (0.65, 0.75)
    if cell.is_serial and cell.algorithm == "peak_ewma":  # without load, the heavier one wins each comparison
        return (0.75, 1)
    return (0.75, 0.75) if cell.is_weighted else FAIR


@condition("http", "tcp")
async def only_streams(cell):
    await cell.start()
    await cell.traffic(120, rate=4, path="/stream")
    return FAIR


@condition()
async def quiet_streams(cell, path="/stream"):
    """Two streams stay silent until their timeout."""
    await cell.start("timeouts = { idle = 3, tunnel = 3 }")
    await cell.traffic(2, path=path)
    await asyncio.sleep(7)
    assert not any(backend.active for backend in cell.server.pools["p"].backends.values())
    await cell.traffic(120)
    return FAIR


@condition("http")
async def quiet_websockets(cell):
    return await quiet_streams(cell, "/websocket")


# A backend in trouble


def share_of_a_slow_backend(cell):
    if cell.sees_load:
        return AT_MOST_FAIR if cell.is_keyed else LITTLE
    return LITTLE if cell.sees_times and cell.algorithm == "peak_ewma" else FAIR


@condition()
async def slow(cell):
    first = await cell.start()
    first.seconds *= 10
    await cell.traffic(100)
    await cell.traffic()
    return share_of_a_slow_backend(cell)


@condition("http", "grpc")
async def slow_in_bursts(cell, pause=4):
    """After each pause, all response times are stale.  The slow backend must still be known as such."""

    async def pause_between_bursts(number):
        if number % 40 == 0:
            await asyncio.sleep(pause)

    first = await cell.start()
    first.seconds *= 10
    await cell.traffic(80, rate=inf, before_each=pause_between_bursts)
    await cell.traffic(rate=inf, before_each=pause_between_bursts)
    return LITTLE if cell.sees_times else FAIR  # a burst is placed before any response can change the loads


@condition("http")
async def slow_in_rare_bursts(cell):
    return await slow_in_bursts(cell, pause=60)


@condition("http")
async def slow_among_slow_ones(cell):
    """A response of the slow backend takes so long that its response time is stale before the next one comes."""
    first = await cell.start()
    cell.timeout = 60
    for origin in cell.origins:
        origin.seconds = 2
    first.seconds = 20
    await cell.traffic(200, rate=20)
    await cell.traffic(2 * REQUESTS, rate=20)
    if cell.algorithm == "least_response_time":  # it holds a tenth as many requests, for ten times as long
        return (0, 0.01)
    return share_of_a_slow_backend(cell)


@condition("http", "tcp")
async def slow_at_its_limit(cell):
    first = await cell.start("max_connections = 8")
    first.seconds *= 10
    await cell.traffic()
    return (0, 0.12)


@condition()
async def frozen(cell):
    """The clients give up before the balancer does."""
    first = await cell.start()
    first.seconds = 9999
    await cell.traffic(100, rate=2)
    await cell.traffic(rate=20)
    _, most = share_of_a_slow_backend(cell)
    return (0, most)


@condition("http")
async def frozen_without_timeouts(cell):
    first = await cell.start('timeouts.first_byte = "never"')
    first.seconds = 9999
    cell.timeout = 200
    await cell.traffic(rate=2)
    return share_of_a_slow_backend(cell)


@condition("http", "grpc")
async def sends_no_head(cell):
    first = await cell.start('timeouts.first_byte = 1\nejection.time = "1m"')
    first.seconds = 9999
    await cell.traffic(60)
    await cell.traffic(120)
    return NOTHING


@condition()
async def failing(cell, settings=""):
    first = await cell.start(settings)
    first.errors_left = inf
    await cell.traffic(60, rate=30)
    await cell.traffic()
    if cell.sees_times:
        return LITTLE
    return (0.2, 1) if cell.sees_load else FAIR  # it looks idle, also to nginx's least connections


@condition(*HTTP, "grpc")
async def failing_with_breaker(cell):
    await failing(cell, "breaker = {}")
    return (0, 0.01)


@condition(*WITHOUT_GRPC)
async def one_retried(cell, bad=1):
    """Three backends are the hardest case for one bad backend, and four for two."""
    is_tcp = cell.protocol == "tcp"
    await cell.start("ejection.failures = 0" if is_tcp else "retry = { status = 503, budget = 2 }", [1] * (bad + 2))
    for origin in cell.origins[:bad]:
        origin.errors_left = inf
        if is_tcp:
            origin.kill()
    cell.peers = slice(bad, None)
    await cell.traffic()
    return ANYTHING


@condition(*WITHOUT_GRPC)
async def two_retried(cell):
    return await one_retried(cell, bad=2)


# A backend that has recovered


async def open_streams_evenly(cell, streams):
    """A backend with more streams than the others would rightly get fewer requests, so round robin places them."""
    algorithm = cell.algorithm
    cell.algorithm = "round_robin"
    await cell.reload()
    await cell.traffic(streams, path="/stream")
    cell.algorithm = algorithm
    await cell.reload()


async def a_minute_later(cell):
    await cell.traffic(60, rate=1)
    await cell.traffic()
    return FAIR


@condition(*HTTP)
async def was_slow(cell, streams=0):
    first = await cell.start('timeouts.idle = "never"')
    await open_streams_evenly(cell, streams)
    first.seconds = 1
    await cell.traffic(60, rate=30)
    first.seconds = WORK_SECONDS
    return await a_minute_later(cell)


@condition(*WITHOUT_GRPC)
async def was_slow_beside_streams(cell):
    return await was_slow(cell, streams=12)


@condition("http", "grpc")
async def one_error_beside_streams(cell):
    first = await cell.start('timeouts.idle = "never"')
    await open_streams_evenly(cell, 8)
    await asyncio.sleep(2)
    first.errors_left = 1
    await cell.traffic(24)
    return await a_minute_later(cell)


@condition("http", "tcp")
async def was_dead(cell):
    first = await cell.start()
    first.kill()
    await cell.traffic(24)
    await first.start()
    await cell.traffic(30, rate=0.3)
    return await a_minute_later(cell)


@condition("http")
async def breaker_has_closed(cell):
    first = await cell.start("breaker.failures = 1")
    first.errors_left = 1
    await cell.traffic(24)
    return await a_minute_later(cell)


@condition(*WITHOUT_GRPC)
async def slow_start(cell):
    """A fifth into its slow start, a backend gets about a fifth of what each of the nine others gets."""
    await cell.start("slow_start = 1000", weights=[0] + [1] * 9)
    cell.weights[0] = 1
    await cell.reload()
    await asyncio.sleep(200)
    if not cell.is_serial:
        for origin in cell.origins:
            origin.seconds *= 4
    await cell.traffic(2 * REQUESTS)
    return (0.02, 0.03)


# Standbys, and changes of the members


@condition("http")
async def standby(cell):
    await cell.start(standbys=[0])
    await cell.traffic()
    return NOTHING


@condition("http", "tcp_serial")
async def failover(cell):
    primary = await cell.start(standbys=[1, 2, 3])
    primary.kill()
    await cell.traffic()
    return NOTHING


@condition("http", "tcp_serial")
async def discovered(cell):
    cell.listed = "8001"
    await cell.start('backends_file = "listed"', weights=(0, 1, 1, 1))
    cell.listed = "8000"
    await asyncio.sleep(2)
    await cell.traffic()
    return FAIR


@condition("http")
async def discovered_without_its_weight(cell):
    cell.listed = "8000"
    return await weights(cell, 'backends_file = "listed"')


@condition(*HTTP)
async def reloads(cell):
    async def reload(number):
        if number % 6 == 0:
            await cell.reload()

    await cell.start()
    await cell.traffic(before_each=reload)
    return FAIR


@condition(*HTTP)
async def comes_and_goes(cell):
    async def come_or_go(number):
        if number % (60 if cell.is_keyed else 10) == 0:  # a lookup table is expensive
            cell.weights[0] = 1 - cell.weights[0]
            await cell.reload()

    await cell.start()
    await cell.traffic(before_each=come_or_go)
    return (0.1, 0.2)


@condition("http_serial", "tcp_serial")
async def sticky(cell):
    """Three known users come back between the new ones, and only the new ones are counted."""

    async def come_back(number):
        await cell.send("/uncounted", user=f"127.0.0.{2 + number % 3}")

    await cell.start('sticky.by = "source"' if cell.protocol == "tcp" else 'sticky.by = "cookie"')
    await cell.traffic(before_each=come_back)
    assert cell.cookies or cell.protocol == "tcp"
    return FAIR
