"""Each order in SQLite must reach RabbitMQ.  Two variants are wrong; `--runxfail` shows how they fail."""

import asyncio
import sqlite3

import aio_pika
import pytest

from mini_infra.testing import simulated

WRONG = pytest.mark.xfail(strict=True, raises=AssertionError)


async def shop(url, file, confirms, has_outbox):
    database = sqlite3.connect(file)
    # By default, aio-pika has no timeouts.  After one, the shop crashes, starts again, and reconnects.
    async with await aio_pika.connect(url, timeout=5) as connection:
        channel = await connection.channel(publisher_confirms=confirms)
        await channel.declare_queue("orders", durable=True)  # the queue survives a restart of the broker

        async def publish(number):
            message = aio_pika.Message(b"%d" % number, delivery_mode=aio_pika.DeliveryMode.PERSISTENT)  # so does this
            await channel.default_exchange.publish(message, "orders", timeout=5)

        while True:
            for (number,) in database.execute("SELECT number FROM outbox").fetchall():
                await publish(number)
                with database:
                    database.execute("DELETE FROM outbox WHERE number = ?", [number])
            await asyncio.sleep(0.5)  # two orders a second
            if (number := count_orders(database)) < 60:
                with database:
                    database.execute("INSERT INTO orders VALUES (?)", [number])
                    if has_outbox:
                        database.execute("INSERT INTO outbox VALUES (?)", [number])
                if not has_outbox:
                    await publish(number)


def count_orders(database):
    return database.execute("SELECT count(*) FROM orders").fetchone()[0]


@pytest.mark.parametrize(
    ("confirms", "has_outbox"),
    [
        pytest.param(False, True, marks=WRONG, id="no_confirms"),
        pytest.param(True, False, marks=WRONG, id="no_outbox"),
        pytest.param(True, True, id="confirms_and_outbox"),
    ],
)
@simulated(seeds=30)
async def test_each_order_is_announced(sim, tmp_path, confirms, has_outbox):
    url, database = await sim.rabbit(), sqlite3.connect(tmp_path / "shop.sqlite")
    database.executescript("CREATE TABLE orders (number); CREATE TABLE outbox (number)")
    sim.start("shop", shop, url, tmp_path / "shop.sqlite", confirms, has_outbox)
    async with sim.faults():
        await asyncio.sleep(30)
    await sim.eventually(lambda: count_orders(database) == 60)
    await asyncio.sleep(5)  # the last order may still be in the outbox
    announced = set()
    async with await aio_pika.connect(url) as connection:
        queue = await (await connection.channel()).get_queue("orders")
        while message := await queue.get(no_ack=True, fail=False):
            announced.add(int(message.body))
    assert announced == set(range(60))
