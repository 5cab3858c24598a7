"""The table of libraries in docs/simulating.md: each runs unchanged against simulated servers."""

import asyncio
import time
from datetime import UTC, date, datetime
from time import monotonic
from typing import Annotated

import aio_pika
import aiohttp
import httpx
import pytest
import redis.asyncio
import uvicorn
from aiohttp import web
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from fastapi import Depends, FastAPI
from pydantic import BaseModel, Field

from mini_infra.testing import simulated


@simulated(seeds=1)
async def test_redis_keeps_a_locked_write_over_a_kill(sim):
    url = await sim.redis(settings={"requirepass": "a secret", "appendfsync": "always"})
    async with redis.asyncio.from_url(url) as client, client.lock("lock", timeout=5):
        await client.incr("count")
    sim.kill("redis")
    sim.start("redis")
    await asyncio.sleep(1)
    assert await redis.asyncio.from_url(url).get("count") == b"1"


@pytest.mark.parametrize("password", [None, "a secret"])
@simulated(seeds=1)
async def test_redis_follows_the_sentinels_to_a_new_master(sim, password):
    addresses = await sim.redis_ha(settings={"requirepass": password} if password else {})
    sentinels = redis.asyncio.Sentinel(addresses, sentinel_kwargs={"password": password}, password=password)
    client = sentinels.master_for("mymaster")
    await client.incr("count")
    assert await client.wait(2, 1000) == 2
    sim.kill(await sim.leader_of("redis_ha"))
    assert await sim.leader_of("redis_ha") in ("ha-2", "ha-3")
    await asyncio.sleep(3)
    assert await sentinels.master_for("mymaster").incr("count") == 2


@simulated(seeds=1)
async def test_aiokafka_reads_with_its_defaults_what_a_killed_leader_has_acknowledged(sim):
    servers = await sim.kafka("events")
    async with AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True) as producer:
        sent_ms = int(time.time() * 1000)
        await producer.send_and_wait("events", b"x")
    sim.kill(first := await sim.leader_of("kafka", "events", 0))
    assert await sim.leader_of("kafka", "events", 0) != first
    await asyncio.sleep(1)
    async with AIOKafkaConsumer(
        "events", bootstrap_servers=servers, group_id="g", auto_offset_reset="earliest"
    ) as reader:
        record = await reader.getone()
        await asyncio.sleep(12)  # it commits by itself meanwhile
    assert record.value == b"x" and 0 <= record.timestamp - sent_ms < 1000


async def through_a_queue(url, body):
    async with await aio_pika.connect_robust(url) as connection:
        channel = await connection.channel()
        queue = await channel.declare_queue("mail", durable=True, arguments={"x-queue-type": "quorum"})
        await channel.default_exchange.publish(aio_pika.Message(body), "mail")
        return (await queue.get(no_ack=True)).body


@simulated(seeds=1)
async def test_aio_pika_goes_on_with_the_majority(sim):
    urls = await sim.rabbit_cluster()
    sim.partition(first := await sim.leader_of("rabbit_cluster"))
    second = await sim.leader_of("rabbit_cluster")
    assert second != first
    assert await through_a_queue(next(url for url in urls if second in url), b"x") == b"x"


@pytest.fixture
def mini_settings():
    return {"rabbit": {"default_user": "ada", "default_pass": "a/b"}}


@simulated(seeds=1)
async def test_all_servers_fit_into_one_test(sim):
    cache, servers, broker, nodes, *_ = await asyncio.gather(
        sim.redis(), sim.kafka("events", size=1), sim.rabbit(), sim.kv(size=3), sim.redis_ha(), sim.rabbit_cluster()
    )
    assert (cache, servers, broker) == ("redis://redis:6379/0", "kafka-1:9092", "amqp://ada:a%2Fb@rabbit:5672/%2F")
    assert await through_a_queue(broker, b"x") == b"x"
    async with httpx.AsyncClient() as client:
        await client.put(f"{nodes[0]}/buckets/carts/keys/ada", content="pen", headers={"Content-Type": "text/plain"})
        sim.kill(first := await sim.leader_of("kv", "carts", "ada"))
        other = next(url for url in nodes if first not in url)
        assert (await client.get(f"{other}/buckets/carts/keys/ada")).text == "pen"
        assert await redis.asyncio.Redis(host=httpx.URL(other).host, port=7001, protocol=2).set("a", "b")


def dependency():
    yield "hello"


async def fastapi_site():
    app = FastAPI()

    @app.get("/")
    def blocking(word: Annotated[str, Depends(dependency)]):
        return word

    await uvicorn.Server(uvicorn.Config(app, host="0.0.0.0", port=80)).serve()


async def aiohttp_site():
    async def hello(request):
        return web.json_response("hello")

    app = web.Application()
    app.router.add_get("/", hello)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, port=80).start()
    await asyncio.Future()


@pytest.mark.parametrize("site", [fastapi_site, aiohttp_site])
@simulated(seeds=1)
async def test_httpx_and_aiohttp_reach_a_site_also_after_its_restart(sim, site):
    sim.start("web", site)
    async with httpx.AsyncClient() as one, aiohttp.ClientSession() as other:
        for _ in range(2):
            await asyncio.sleep(1)
            assert (await one.get("http://web/")).json() == "hello"
            async with other.get("http://web/") as response:
                assert await response.json() == "hello"
            sim.kill("web")
            sim.start("web")


@simulated(seeds=1)
async def test_httpx_keeps_an_idle_connection(sim):
    sim.start("web", aiohttp_site)
    await asyncio.sleep(1)
    async with httpx.AsyncClient() as client:
        streams = [(await client.get("http://web/")).extensions["network_stream"] for _ in range(2)]
    assert streams[0] is streams[1]


class Stamped(BaseModel):
    seconds: float = Field(default_factory=time.time)
    moment: datetime = Field(default_factory=datetime.now)


@simulated(seeds=1, timeout_s=4000)
async def test_all_clocks_are_virtual(sim):
    await asyncio.sleep(3600)
    now = 1_700_003_600
    assert (monotonic(), time.time(), time.gmtime()) == (3600, now, time.gmtime(now))
    assert (datetime.now(UTC), date.today()) == (datetime.fromtimestamp(now, UTC), date.fromtimestamp(now))
    assert Stamped() == Stamped(seconds=now, moment=datetime.fromtimestamp(now))
    assert 3600 < await asyncio.to_thread(monotonic) < 3601
