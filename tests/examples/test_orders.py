"""The shop on mini's fixtures.  Copy this for an application of your own."""

import asyncio
from contextlib import closing
from uuid import uuid4

import pytest
import uvicorn
from aiokafka.conn import create_conn
from aiokafka.errors import KafkaConnectionError
from aiokafka.protocol.metadata import MetadataRequest
from fastapi import FastAPI
from fastapi.testclient import TestClient
from kafka import KafkaConsumer, KafkaProducer

from examples.orders.orders import orders, payments, process, stock, view
from examples.orders.orders.messages import Message, Order
from tests.waiting import until

pytestmark = pytest.mark.processes


class Shop:
    """The four services in this process.  Each runs only between `start` and `stop`."""

    def __init__(self, kafka_servers, data):
        self.settings, self.running = (kafka_servers, data), {}

    def start(self, *services):
        for service in services:
            self.running[service] = TestClient(service.create_app(*self.settings)).__enter__()

    def stop(self, *services):
        for service in services:
            self.running.pop(service).__exit__(None, None, None)

    def post(self, key=None, **changes):
        body = {"customer": "ada", "item": "lamp", "quantity": 2} | changes
        return self.running[orders].post("/orders", json=body, headers={"Idempotency-Key": key or uuid4().hex})

    def story(self, response):
        """Wait for the end of an order's saga, and return the kinds of its messages."""
        return self.story_of(response.json()["id"])

    def story_of(self, order_id):
        path = f"/orders/{order_id}"
        until(lambda: self.running[view].get(path).json().get("state") in ("confirmed", "cancelled"))
        return " ".join(message["kind"] for message in self.running[view].get(path).json()["messages"])

    def books(self):
        """Return the cents that were paid, and the pieces that are reserved."""
        paid = sum(row["paid_cents"] for row in self.running[payments].get("/accounts").json())
        return paid, sum(row["reserved"] for row in self.running[stock].get("/stock").json())


@pytest.fixture
def shop(kafka_bootstrap, tmp_path):
    shop = Shop(kafka_bootstrap, tmp_path)
    shop.start(orders, payments, stock, view)
    yield shop
    shop.stop(*shop.running)


def test_by_choreography_the_services_follow_each_other(shop):
    assert shop.story(shop.post()) == "OrderPlaced PaymentTaken StockReserved OrderConfirmed"
    assert shop.story(shop.post(customer="cleo")) == "OrderPlaced PaymentDeclined OrderCancelled"
    assert shop.story(shop.post(item="piano")) == "OrderPlaced PaymentTaken OutOfStock PaymentRefunded OrderCancelled"
    assert shop.books() == (5000, 2)


def test_an_orchestrator_commands_each_step_and_the_compensation(shop):
    assert shop.story(shop.post(item="piano", saga="orchestration")) == (
        "OrderPlaced TakePayment PaymentTaken ReserveStock OutOfStock RefundPayment PaymentRefunded OrderCancelled"
    )
    assert shop.story(shop.post(customer="nobody", saga="orchestration")).endswith("PaymentDeclined OrderCancelled")
    assert shop.story(shop.post(saga="orchestration")).endswith("ReserveStock StockReserved OrderConfirmed")
    assert shop.books() == (5000, 2)


def test_an_order_sent_twice_is_paid_once_also_across_a_restart(shop):
    shop.story(first := shop.post("key"))
    shop.stop(orders)
    shop.start(orders)
    again = shop.post("key")
    assert (first.status_code, again.status_code) == (201, 200)
    assert again.json() == {"id": first.json()["id"], "state": "confirmed"}
    assert shop.post("key", quantity=3).status_code == 422
    assert shop.story(shop.post("key", customer="cleo")).endswith("OrderCancelled")  # each customer has own keys
    assert shop.books() == (5000, 2)


def test_repeated_and_unreadable_records_change_nothing(shop, kafka_bootstrap):
    story = shop.story(placed := shop.post())
    with closing(KafkaConsumer("orders", bootstrap_servers=kafka_bootstrap, auto_offset_reset="earliest")) as consumer:
        records = [next(consumer) for _ in story.split()]

    # One more order follows the copies in their partition.  When it has ended, every service has read them.
    last = Message(kind="OrderPlaced", sender="test", order=Order(customer="bob", item="pen", quantity=1, cents=1))
    with closing(KafkaProducer(bootstrap_servers=kafka_bootstrap)) as producer:
        for value in *(record.value for record in records), b"\xff", b"{}", None, last.model_dump_json().encode():
            producer.send("orders", value, records[0].key, partition=records[0].partition).get()
    assert shop.story_of(last.order.id).endswith("OrderConfirmed")
    assert (shop.story(placed), shop.books()) == (story, (5001, 3))


def test_the_view_is_rebuilt_by_replay(shop):
    for item in "pen", "lamp", "piano":
        shop.story(shop.post(item=item))
    before = shop.running[view].get("/orders").json()
    assert [order["item"] for order in before] == ["piano", "lamp", "pen"]

    assert shop.running[view].delete("/view").status_code == 204
    until(lambda: shop.running[view].get("/orders").json() == before)


def test_a_bad_order_is_refused(shop):
    for wrong in {"quantity": 0}, {"quantity": 10**30}, {"item": "moon"}, {"customer": "x" * 41}, {"saga": "none"}:
        response = shop.post(**wrong)
        assert (response.status_code, response.json()["detail"].split(":")[0]) == (400, "body." + next(iter(wrong)))
    keyless = shop.running[orders].post("/orders", json={"customer": "ada", "item": "pen", "quantity": 1})
    assert (keyless.status_code, keyless.json()) == (400, {"detail": "header.idempotency-key: Field required"})


def test_on_the_loop_of_a_service_aiokafka_recognises_a_lost_connection(kafka_bootstrap, tmp_path, monkeypatch):
    """On uvloop it gets a RuntimeError instead, which ends its task that refreshes the metadata."""
    errors = []

    async def send_after_the_loss():
        host, port = kafka_bootstrap.split(":")
        connection = await create_conn(host, int(port))
        connection._writer.transport.abort()
        await asyncio.sleep(0)  # now the loop has closed the transport, but aiokafka has not noticed that yet
        try:
            await connection.send(MetadataRequest([]))
        except Exception as error:
            errors.append(type(error))
        connection.close()

    def run(app, loop="auto", **_):
        new_loop = uvicorn.Config(app, log_config=None, loop=loop).get_loop_factory()
        with asyncio.Runner(loop_factory=new_loop) as runner:
            runner.run(send_after_the_loss())

    monkeypatch.setattr(uvicorn, "run", run)
    for name, value in {"KAFKA_BOOTSTRAP_SERVERS": kafka_bootstrap, "MINI_DATA": str(tmp_path), "PORT": "0"}.items():
        monkeypatch.setenv(name, value)
    process.serve(lambda *_: FastAPI())
    assert errors == [KafkaConnectionError]
