"""The load balancer's queue, its store and its health checks under overload."""

import asyncio

from chaos.planted import Change
from lb.dispatch import Dispatch
from lb.health.probes import probe
from ratelimit.stores.redis import RedisStore
from tests.contracts.cases import Scenario
from tests.contracts.overload.bursts import BLAMES, BURST, burst, out_of_files
from tests.contracts.servers.lb.lifecycle import Multiplexed, Shop, post


class Checked(Shop):
    hosts = ("n1", "store", "b1")
    pool = 'backends = ["b1:8000"]\ncheck.path = "/"\nbreaker.failures = 5'


class Limited(Checked):
    """Its rule allows one request in an hour."""

    listener = 'limit_rules = "rules.toml"'


class Narrow(Checked):
    pool = f"{Checked.pool}\nmax_requests = 10"


class NarrowMultiplexed(Multiplexed):
    pool = f"{Narrow.pool}\nhttp2 = true"


async def status(_=None):
    return (await post(80, "/", b""))[0]


async def start(subject):
    await subject.start("store", "b1")
    await subject.start("n1")


async def exactly_the_limit_passes(subject):
    await start(subject)
    assert await burst(status) == {200: 1, 429: BURST - 1}
    assert not subject.said(BLAMES)


async def a_full_link_leaves_the_limits_on(subject):
    await start(subject)
    subject.servers["n1"].shared.stores.limits.store.link.waiting_max = 1
    await burst(status)
    assert subject.said("Too many calls wait for the store")
    assert (await status(), subject.said(BLAMES)) == (429, [])


async def a_full_queue_refuses_at_once(subject):
    async def status_and_wait(_):
        began = subject.world.loop.time()
        return await status(), subject.world.loop.time() - began > subject.work_s

    await start(subject)
    subject.work_s = 0.1
    assert await burst(status_and_wait) == {(200, True): 10 + 100, (503, False): BURST - 110}
    assert (await status(), subject.said(BLAMES)) == (200, [])


async def a_balancer_without_files_blames_no_backend(subject):
    await start(subject)
    with out_of_files(subject.world, "n1"):
        assert await burst(status) == {503: BURST}
        await asyncio.sleep(30)
    assert (await status(), subject.said(BLAMES)) == (200, [])


OVERLOAD = {
    "limits in a store": Scenario(Limited, exactly_the_limit_passes),
    "waiting_max": Scenario(Limited, a_full_link_leaves_the_limits_on),
    "queue": Scenario(Narrow, a_full_queue_refuses_at_once),
    "queue in HTTP/2": Scenario(NarrowMultiplexed, a_full_queue_refuses_at_once),
    "no files in HTTP/2": Scenario(NarrowMultiplexed, a_balancer_without_files_blames_no_backend),
    "no files": Scenario(Checked, a_balancer_without_files_blames_no_backend),
}
PLANTED_BUGS = [
    ("waiting_max", Change(RedisStore._gather, '"own limit"', '"store"')),
    ("no files", Change(probe, "error.errno in OUT_OF_RESOURCES", "False")),
    ("no files", Change(Dispatch._dial, "error.errno not in OUR_OWN_ERRORS", "True")),
]
