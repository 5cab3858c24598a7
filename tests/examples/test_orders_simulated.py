"""The shop, unchanged, in the simulation: four services on uvicorn, three brokers, and faults of all of them."""

import asyncio
from collections import Counter
from contextlib import suppress

import httpx
import pytest
import uvicorn
from aiokafka import AIOKafkaConsumer
from aiokafka.consumer.fetcher import Fetcher

from examples.orders.orders import orders, payments, stock, view
from mini_infra.testing import simulated
from tests.effort import THOROUGH

pytestmark = pytest.mark.processes
SERVICES = {"orders": orders, "payments": payments, "stock": stock, "view": view}


async def serve(service, servers, folder):
    config = uvicorn.Config(service.create_app(servers, folder), host="0.0.0.0", port=80, log_config=None)
    await uvicorn.Server(config).serve()


async def open_shop(sim, folder):
    servers = await sim.kafka()
    for name, service in SERVICES.items():
        sim.start(name, serve, service, servers, folder)


async def ask(client, method, url, **options):
    """Send a request until it is answered, and return the answer's JSON."""
    while True:
        with suppress(httpx.TransportError):
            return (await client.request(method, url, timeout=2, **options)).raise_for_status().json()
        await asyncio.sleep(0.5)


async def buy(client, pause_s):
    """Order fifteen pens, and five pianos, which are out of stock."""
    for number in range(20):
        order = {"customer": "ada", "item": "pen" if number % 4 else "piano", "quantity": 1}
        order["saga"] = "orchestration" if number % 3 else "choreography"
        await ask(client, "POST", "http://orders/orders", json=order, headers={"Idempotency-Key": str(number)})
        await asyncio.sleep(pause_s)


async def check_the_books(sim, client):
    async def all_sagas_have_ended():
        states = Counter(order["state"] for order in await ask(client, "GET", "http://view/orders"))
        assert states == {"confirmed": 15, "cancelled": 5}
        return True

    await sim.eventually(all_sagas_have_ended, timeout_s=60)
    ada, *_ = await ask(client, "GET", "http://payments/accounts")
    pens, *_ = await ask(client, "GET", "http://stock/stock")
    assert (ada["paid_cents"], pens["reserved"]) == (15 * 150, 15)


@simulated(seeds=100 if THOROUGH else 2)
async def test_each_saga_ends_and_counts_once_under_faults(sim, tmp_path):
    await open_shop(sim, tmp_path)
    async with httpx.AsyncClient() as client:
        async with sim.faults():
            await buy(client, pause_s=1)
        await check_the_books(sim, client)


@simulated(seeds=2)
async def test_the_shop_goes_on_after_a_broker_has_frozen_while_the_topic_was_created(sim, tmp_path):
    """aiokafka keeps asking a former leader for a first offset, until its metadata expires: see topic.py."""
    await open_shop(sim, tmp_path)
    await asyncio.sleep(0.01)
    sim.pause("kafka-3")
    await asyncio.sleep(3)
    sim.resume("kafka-3")
    async with httpx.AsyncClient() as client:
        await buy(client, pause_s=0)
        await check_the_books(sim, client)


@simulated(seeds=1)
async def test_the_shop_goes_on_after_its_consumers_have_broken(sim, tmp_path, monkeypatch):
    """Under rare faults, aiokafka's task that fetches dies, and `stop` raises the CancelledError of an inner task.

    `next_batches` and `keep_running` must notice that.
    """
    real_stop = AIOKafkaConsumer.stop

    async def die(*_):
        raise KeyError

    async def stop(consumer):
        with suppress(Exception):
            await real_stop(consumer)
        raise asyncio.CancelledError

    await open_shop(sim, tmp_path)
    await asyncio.sleep(5)
    with monkeypatch.context() as broken:
        broken.setattr(Fetcher, "_proc_fetch_request", die)
        broken.setattr(AIOKafkaConsumer, "stop", stop)
        await asyncio.sleep(5)
    async with httpx.AsyncClient() as client:
        await buy(client, pause_s=0)
        await check_the_books(sim, client)
