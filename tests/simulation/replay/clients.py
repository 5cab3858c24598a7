"""A simulated test for each supported library.  Each makes its library iterate over a set while the order matters.

The trace covers each byte on the network.  A test prints what does not pass the network.
"""

import asyncio
import os
import random
from contextlib import suppress

import aio_pika
import aiohttp
import aiosqlite
import anyio
import httpx
import pytest
import redis.asyncio
import sqlalchemy
import uvicorn
from aiohttp import web
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from fastapi import FastAPI
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from mini_infra.testing import simulated

once = simulated()  # test_libraries.py chooses the seed
MANY = range(6)


@pytest.fixture(autouse=True)
def holes_in_the_heap():
    """Give the objects of a test other addresses in each process, even if the system does not randomize them.

    Once the holes are full, addresses have a fixed stride, and a set has only a few possible orders.  So the holes are made
    after all imports, and most of them have the size of a plain object, which is 64 bytes.
    """
    dice = random.Random(os.environ["HEAP"])
    lengths = [*range(500)] * 40 + [24] * 60_000  # a bytes object has a header of 33 bytes
    blocks = [bytes(length) for length in lengths]
    return [block for block in blocks if dice.random() < 0.5]  # pytest keeps these, and the others leave holes


async def under_faults(sim, worker, *args):
    sim.start("worker", worker, *args)
    await asyncio.sleep(1)
    async with sim.faults(longest=0.5):
        await asyncio.sleep(1.5)
    sim.kill("worker")
    sim.start("worker")
    await asyncio.sleep(0.2)


async def abandon(requests, close):
    """Close a client while its requests are under way."""
    waiting = asyncio.gather(*requests, return_exceptions=True)
    await asyncio.sleep(0.5)
    await close()
    await waiting


@once
async def test_redis(sim):
    async def worker(url):
        while client := redis.asyncio.from_url(url):
            await abandon([client.blpop(f"list {number}", 1) for number in MANY], client.aclose)

    await under_faults(sim, worker, await sim.redis())


@once
async def test_aiokafka(sim):
    async def worker(servers):
        async with (
            AIOKafkaConsumer("events", bootstrap_servers=servers, group_id="g") as consumer,
            AIOKafkaProducer(bootstrap_servers=servers, metadata_max_age_ms=300) as producer,
        ):
            while True:
                await producer.send("events", b"x")
                await consumer.getmany(timeout_ms=500)

    await under_faults(sim, worker, await sim.kafka("events", settings={"offsets.topic.num.partitions": 1}))


@once
async def test_aio_pika(sim):
    async def worker(url):
        connection, queues = await aio_pika.connect_robust(url, reconnect_interval=0.2), []
        for number in range(12):
            channel = await connection.channel() if number % 4 == 0 else channel  # noqa: F821
            queues.append(await channel.declare_queue(f"queue {number}"))
            queues[-1].close_callbacks.add(lambda queue, _: print(queue.name, "is closed"))
            connection.reconnect_callbacks.add(lambda _, number=number: print("callback", number))
        await asyncio.Future()

    url = await sim.rabbit()
    asyncio.get_running_loop().call_later(0.6, lambda: (sim.kill("rabbit"), sim.start("rabbit")))
    await under_faults(sim, worker, url)


@once
async def test_aiohttp(sim):
    async def site():
        async def slow(request):
            await asyncio.sleep(1)
            return web.Response()

        await (runner := web.ServerRunner(web.Server(slow))).setup()
        await web.TCPSite(runner, port=80).start()
        await asyncio.Future()

    async def worker():
        while session := aiohttp.ClientSession():
            await abandon([session.get(f"http://web/{number}") for number in MANY], session.close)

    sim.start("web", site)
    await under_faults(sim, worker)


async def fastapi_site():
    app = FastAPI()
    app.get("/{number}")(lambda number: number)
    await uvicorn.Server(uvicorn.Config(app, host="0.0.0.0", port=80, log_level="critical")).serve()


@once
async def test_httpx(sim):
    async def worker():
        async def ask(number):
            with anyio.CancelScope(), suppress(httpx.TransportError):
                await client.get(f"http://silent/{number}")

        async with httpx.AsyncClient(verify=False) as client:
            while True:
                with anyio.move_on_after(1):  # this cancels a set of scopes
                    async with anyio.create_task_group() as group:
                        for number in MANY:
                            group.start_soon(ask, number)
                        await asyncio.Future()

    async def silent():
        await (await asyncio.get_running_loop().create_server(asyncio.Protocol, port=80)).serve_forever()

    sim.start("silent", silent)
    await under_faults(sim, worker)


@once
async def test_fastapi_on_uvicorn(sim):
    async def ask(number):
        with suppress(aiohttp.ClientError):
            await (await session.get(f"http://web/{number}")).read()

    sim.start("web", fastapi_site)
    await asyncio.sleep(1)
    async with aiohttp.ClientSession() as session, sim.faults(kinds=["stop"]):  # a shutdown closes a set of connections
        for _ in range(6):
            await asyncio.gather(*map(ask, MANY))
            await asyncio.sleep(0.5)


@once
async def test_aiosqlite(sim, tmp_path):
    async def write(number):
        async with aiosqlite.connect(tmp_path / "db", isolation_level="IMMEDIATE") as database:
            await database.execute("CREATE TABLE IF NOT EXISTS numbers (number)")
            while cursor := await database.execute("INSERT INTO numbers VALUES (?)", [number]):
                await database.commit()
                print(number, cursor.lastrowid)
                await asyncio.sleep(1)

    await under_faults(sim, lambda: asyncio.gather(*map(write, MANY)))


class Base(DeclarativeBase):
    pass


class Payment(Base):
    __tablename__ = "payments"
    number: Mapped[int] = mapped_column(primary_key=True)
    payer: Mapped[int | None] = mapped_column(index=True)
    payee: Mapped[int | None] = mapped_column(index=True)
    amount: Mapped[int | None] = mapped_column(index=True)


@once
async def test_sqlalchemy(sim, tmp_path):
    async def worker():
        engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/db")
        sqlalchemy.event.listen(engine.sync_engine, "before_cursor_execute", lambda *args: print(*args[2:4]))
        sqlalchemy.event.listen(Payment, "expire", lambda payment, _: print("expired", payment.label))
        async with engine.begin() as connection:
            await connection.run_sync(Base.metadata.create_all)  # the indexes of a table are a set
        while True:
            async with AsyncSession(engine) as session, session.begin():
                session.add_all(payments := [Payment() for _ in MANY])
                for label, payment in enumerate(payments):
                    payment.label = label
            await asyncio.sleep(2)

    await under_faults(sim, worker)


@once
async def test_the_users_own_sets(sim):
    class Plain:
        def method(self):
            pass

    class Slotted:
        __slots__ = ()

    for make in (
        Plain,
        Slotted,
        asyncio.Event,
        asyncio.Future,
        lambda: asyncio.Task(asyncio.sleep(0)),
        lambda: (random.random(), None),
        lambda: lambda: None,
        lambda: Plain().method,
    ):
        things = [make() for _ in range(20)]
        print([things.index(each) for each in set(things)])
    await under_faults(sim, asyncio.sleep, 100)
