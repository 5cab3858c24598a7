"""The advice in the interview answers of chapters 1 and 2 works when it is followed, and its usual variants do not.

An answer that names a part of a server is tested with that part, or by a lesson.
"""

import asyncio
import re
from functools import partial

import pytest

from chaos.redis.host import PORT, miniredis
from chaos.redis.wire import Client, ReplyError
from chaos.redis_ha.scenario import Plan
from chaos.redis_ha.simulated import Shape, SimulatedHarness
from mini_infra.learn.pages import FOLDER
from simulation.network import NetworkOptions
from simulation.world import World

RECIPE = re.search(r"```\n(MULTI\n.*?EXEC)\n```", (FOLDER / "2-ratelimit.md").read_text(), re.S)[1]


def play(scene, clients=1):
    """Return the result of a scene, which gets connections to one simulated Redis."""

    async def with_a_server(world):
        world.start("redis", partial(miniredis, appendfsync="no", more=("--save", "", "--hz", "1")))
        await asyncio.sleep(1)
        return await scene(*[Client(await asyncio.open_connection("redis", PORT)) for _ in range(clients)])

    return World(1, network=NetworkOptions(split=0.0)).run(with_a_server)


async def send(client, lines):
    """Send each line as a command, and return the last reply."""
    return (await client.pipeline(line.encode().split() for line in lines.splitlines()))[-1]


@pytest.mark.parametrize(
    ("recipe", "admitted"),
    [(RECIPE, "+++++...." * 3), (RECIPE.replace(" NX", ""), "+++++" + "." * 22)],
    ids=["with NX", "without NX"],
)
def test_incr_and_expire_are_a_fixed_window_only_with_nx(recipe, admitted):
    async def a_request_every_seven_seconds(client):
        letters = ""
        for _ in admitted:
            count, _ = await send(client, recipe)
            letters += "+" if count <= 5 else "."
            await asyncio.sleep(7)
        return letters

    assert play(a_request_every_seven_seconds) == admitted


@pytest.mark.parametrize(
    ("sent", "ttl"),
    [("MULTI\nINCR hits:anna", -2), ("INCR hits:anna", -1)],
    ids=["a transaction leaves no key", "a bare INCR leaves a key without a TTL"],
)
def test_a_client_dies_before_its_expire(sent, ttl):
    async def scene(dying, other):
        await send(dying, sent)
        await dying.close()
        return await other.call("TTL", "hits:anna")

    assert play(scene, clients=2) == ttl


async def incr(client):
    await client.call("INCR", "visits")


async def a_script(client):
    await client.call("EVAL", "return redis.call('SET', KEYS[1], (redis.call('GET', KEYS[1]) or 0) + 1)", 1, "visits")


async def get_then_set(client):
    await client.call("SET", "visits", int(await client.call("GET", "visits") or 0) + 1)


@pytest.mark.parametrize(("count", "loses"), [(incr, False), (a_script, False), (get_then_set, True)])
def test_servers_share_a_counter_by_incr_or_a_script_but_not_by_get_and_set(count, loses):
    async def scene(*clients):
        for _ in range(10):
            await asyncio.gather(*map(count, clients))
        return int(await clients[0].call("GET", "visits"))

    visits = play(scene, clients=3)
    assert visits < 30 if loses else visits == 30


def test_a_command_that_fails_in_a_transaction_does_not_undo_the_others():
    async def scene(client):
        return await send(client, "MULTI\nSET name anna\nINCR name\nINCR visits\nEXEC"), await send(
            client, "MGET name visits"
        )

    assert play(scene) == ([b"OK", ReplyError("ERR value is not an integer or out of range"), 1], [b"anna", b"1"])


@pytest.mark.heavy
@pytest.mark.parametrize(("sentinels", "promoted"), [(2, False), (3, True)])
def test_it_takes_three_sentinels_to_survive_the_loss_of_one_however_low_the_quorum(sentinels, promoted):
    async def scene(world):
        harness = SimulatedHarness(
            world, Shape(Plan(outages=()), servers=2, sentinels=sentinels, quorum=1, persistence="none")
        )
        await asyncio.sleep(1)
        for name in harness.cluster.sentinels:
            world.start(name, harness.sentinel)
        await asyncio.sleep(3)
        world.kill("sentinel-1")
        world.kill("redis-1")
        await asyncio.sleep(20)
        return (await harness.cluster.ask("redis-2", "ROLE"))[0] == b"master"

    assert World(1, network=NetworkOptions(split=0.0)).run(scene) is promoted
