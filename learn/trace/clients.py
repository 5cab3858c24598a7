"""The clients of the built-in traces:  python -m ...clients NAME

Each function has the name of its trace.  What it does before `lab.begin()` is not shown.
"""

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from random import Random

from lab.faults.frame import wait_until
from lab.faults.rabbit import wire as amqp
from lab.faults.redis import wire as resp
from lab.processes.kv import http
from lab.status.kv import locate
from lab.up import control
from lab.up.events import Event, Logs
from lab.up.run.folder import MARK
from minikafka.client import admin
from minikafka.client.cluster import Cluster, parse_bootstrap
from minikafka.client.producer import Producer
from serving.clock import SystemClock

from .record.folder import Folder

HOST = "127.0.0.1"
DEADLINE_S = 60.0
CART = "/buckets/carts/keys/alice"


class Lab:
    """The servers of the run.  It learns their state from their logs, because a request would appear in the trace."""

    def __init__(self) -> None:
        self._folder = Path(os.environ[MARK])
        self.ports = {row["name"]: row["port"] for row in control.ask(self._folder, "ps")["servers"]}
        self._logs = Logs(self._folder / "logs")
        self._events: list[Event] = []

    def begin(self) -> None:
        """Begin what the trace shows."""
        Folder(self._folder).begin()

    def do(self, action: str, node: str) -> None:
        """Do what a command such as `mini kill NODE` does, and forget the events so far."""
        self._logs.new_events()
        self._events.clear()
        answer = control.ask(self._folder, action, node)
        if not answer["ok"]:
            sys.exit(answer["text"])

    async def event(self, kind: str, node: str = "") -> Event:
        """Wait until an event of this kind has been logged, by `node` or by anyone, and return the latest."""

        def matching() -> list[Event]:
            self._events += self._logs.new_events()
            return [event for event in self._events if event.kind == kind and node in ("", event.node)]

        await wait_until(f"the event {kind!r}", lambda: bool(matching()), DEADLINE_S)
        return matching()[-1]

    def http(self, node: str, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> None:
        http((HOST, self.ports[node]), method, path, body, headers)

    async def redis(self, node: str, command: str) -> None:
        client = resp.Client(await asyncio.open_connection(HOST, self.ports[node]))
        await client.call(*command.split())
        await client.close()

    async def amqp(self, node: str) -> amqp.Client:
        """Return a new connection, with publisher confirms."""
        client = await amqp.Client.connected(partial(asyncio.open_connection, HOST, self.ports[node]))
        await client.call("confirm.select", False)
        return client


# 1. Redis


async def redis(lab: Lab) -> None:
    lab.begin()
    await lab.redis("redis", "SET greeting hello")


async def redis_failover(lab: Lab) -> None:
    await lab.redis("ha-1", "SET stock 7")
    await lab.redis("ha-1", "WAIT 2 0")
    await asyncio.sleep(2)  # the sentinels find each other through the master, with a hello every two seconds
    lab.begin()
    lab.do("cut", "ha-1")
    await lab.redis("ha-1", "SET stock 6")
    promoted = await lab.event("promoted")
    await lab.redis(promoted.node, "GET stock")


# 2. Rate limiters


async def ratelimit(lab: Lab) -> None:
    lab.http("ratelimit", "GET", "/auth")  # the first request also loads the script into Redis
    lab.begin()
    lab.http("ratelimit", "GET", "/auth")


async def ratelimit_outage(lab: Lab) -> None:
    lab.http("ratelimit", "GET", "/auth")
    lab.begin()
    lab.do("kill", "redis")
    lab.http("ratelimit", "GET", "/auth")
    lab.http("ratelimit", "GET", "/auth", headers={"X-Forwarded-Method": "POST", "X-Forwarded-Uri": "/login"})


# 3. The load balancer


async def lb(lab: Lab) -> None:
    lab.begin()
    lab.http("lb", "GET", "/hello")


async def lb_retry(lab: Lab) -> None:
    lab.begin()
    lab.do("kill", "demo-1")
    lab.http("lb", "GET", "/hello")
    await lab.event("unhealthy")


# 4. Dynamo


def _owners_of_cart(lab: Lab) -> list[str]:
    place = locate([f"{HOST}:{lab.ports['kv-1']}"], "carts", "alice", patience_s=DEADLINE_S)
    assert place is not None
    return sorted(place["owners"])


async def kv(lab: Lab) -> None:
    coordinator, *_ = _owners_of_cart(lab)
    lab.http(coordinator, "GET", CART)  # this opens the connections between the owners
    lab.begin()
    lab.http(coordinator, "PUT", CART, b"milk", {"Content-Type": "text/plain"})


async def kv_handoff(lab: Lab) -> None:
    coordinator, _, victim = _owners_of_cart(lab)
    lab.http(coordinator, "GET", CART)
    lab.begin()
    lab.do("kill", victim)
    await lab.event("down")
    lab.http(coordinator, "PUT", CART, b"milk", {"Content-Type": "text/plain"})
    lab.do("start", victim)
    await lab.event("hint delivered")


# 5. RabbitMQ


async def _publish(client: amqp.Client) -> None:
    """Publish a persistent message, and wait for its confirm."""
    client.publish("", "jobs", b"resize photo 7", mandatory=False, properties={"delivery-mode": 2})
    await client.receive()


async def _consume(client: amqp.Client) -> None:
    await client.call("basic.consume", 0, "jobs", "worker", False, False, False, False, {})


async def _acknowledge_delivery(client: amqp.Client) -> None:
    await client.receive()
    client.send("basic.ack", 1, False)


async def rabbit(lab: Lab) -> None:
    client = await lab.amqp("rabbit")
    lab.begin()
    await _publish(client)
    await _consume(client)
    await _acknowledge_delivery(client)
    await client.close()


async def rabbit_redelivery(lab: Lab) -> None:
    first = await lab.amqp("rabbit")
    second = await lab.amqp("rabbit")
    await _publish(first)
    lab.begin()
    await _consume(first)
    await first.receive()
    await _consume(second)
    await first.hang_up()
    await _acknowledge_delivery(second)
    await second.close()


# 6. Raft


async def raft(lab: Lab) -> None:
    elected = await lab.event("elected")
    client = await lab.amqp(elected.node)
    lab.begin()
    await _publish(client)
    await client.close()


async def raft_election(lab: Lab) -> None:
    client = await lab.amqp("rabbit-1")
    await _publish(client)
    await client.close()
    lab.begin()
    elected = await lab.event("elected")
    lab.do("kill", elected.node)
    await lab.event("elected")


# 7. Kafka


@asynccontextmanager
async def _producer(lab: Lab, leader: int) -> AsyncIterator[Producer]:
    """Yield a producer for a new topic with this leader.  A first record has set up all connections."""
    addresses = parse_bootstrap(",".join(f"{HOST}:{port}" for port in lab.ports.values()))
    followers = sorted({1, 2, 3} - {leader})
    async with Cluster(addresses, Random(), client_id="shop") as cluster:
        await admin.create_topic(cluster, "orders", assignments=[[leader, *followers]])
        async with Producer(cluster, SystemClock()) as producer:
            await _produce(producer, b"one coffee")
            yield producer


async def _produce(producer: Producer, value: bytes) -> None:
    acknowledged = await producer.send("orders", value=value, key=b"alice")
    await acknowledged


async def kafka(lab: Lab) -> None:
    async with _producer(lab, leader=1) as producer:
        lab.begin()
        await _produce(producer, b"two teas")


async def kafka_failover(lab: Lab) -> None:
    controller = await lab.event("controller elected")
    leader = 2 if controller.node == "kafka-1" else 1  # the controller stays alive; chapter 6 has its election
    async with _producer(lab, leader) as producer:
        lab.begin()
        lab.do("kill", f"kafka-{leader}")
        await _produce(producer, b"two teas")


if __name__ == "__main__":
    client_of_trace = globals()[sys.argv[1].replace("-", "_")]
    asyncio.run(client_of_trace(Lab()))
