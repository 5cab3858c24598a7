"""The clients of the traces of chapters 5 and 6."""

import asyncio
from functools import partial

from chaos.rabbit import wire as amqp

from .traced_lab import HOST, Lab


async def _connect(lab: Lab, node: str, confirms: bool = True) -> amqp.Client:
    """Return a new connection, by default with publisher confirms."""
    client = await amqp.Client.connected(partial(asyncio.open_connection, HOST, lab.ports[node]))
    if confirms:
        await client.call("confirm.select", False)
    return client


async def _publish(client: amqp.Client) -> None:
    """Publish a persistent message, and wait for its confirm."""
    client.publish("", "jobs", b"resize photo 7", mandatory=False, properties={"delivery-mode": 2})
    await client.receive()


async def _consume(client: amqp.Client, queue: str = "jobs", tag: str = "worker", no_ack: bool = False) -> None:
    await client.call("basic.consume", 0, queue, tag, False, no_ack, False, False, {})


async def _acknowledge_delivery(client: amqp.Client) -> None:
    await client.receive()
    client.send("basic.ack", 1, False)


async def rabbit(lab: Lab) -> None:
    client = await _connect(lab, "rabbit")
    lab.begin()
    await _publish(client)
    await _consume(client)
    await _acknowledge_delivery(client)
    await client.close()


async def rabbit_routing(lab: Lab) -> None:
    client = await _connect(lab, "rabbit", confirms=False)
    for queue in ("pager", "archive"):
        await _consume(client, queue, tag=queue, no_ack=True)
    lab.begin()
    for exchange, copies in {"direct": 1, "fanout": 2, "topic": 1}.items():
        client.publish(exchange, "disk.error", b"disk full", mandatory=False, properties={})
        for _ in range(copies):
            await client.receive()
    await client.close()


async def rabbit_dead_letters(lab: Lab) -> None:
    client = await _connect(lab, "rabbit", confirms=False)
    await _consume(client, "failed", tag="failed", no_ack=True)
    lab.begin()
    client.publish("", "jobs", b"resize photo 7", mandatory=False, properties={})
    await client.call("basic.get", 0, "jobs", False)
    client.send("basic.reject", 1, False)
    await client.receive()
    client.publish("", "jobs", b"resize photo 8", mandatory=False, properties={"expiration": "1000"})
    await client.receive()
    await client.close()


async def rabbit_redelivery(lab: Lab) -> None:
    first = await _connect(lab, "rabbit")
    second = await _connect(lab, "rabbit")
    await _publish(first)
    lab.begin()
    await _consume(first, tag="first")
    await first.receive()
    await _consume(second, tag="second")
    await first.hang_up()
    await _acknowledge_delivery(second)
    await second.close()


async def raft(lab: Lab) -> None:
    elected = await lab.event("elected")
    client = await _connect(lab, elected.node)
    lab.begin()
    await _publish(client)
    await client.close()


async def raft_election(lab: Lab) -> None:
    client = await _connect(lab, "rabbit-1")
    await _publish(client)
    await client.close()
    lab.begin()
    elected = await lab.event("elected")
    lab.do("kill", elected.node)
    await lab.event("elected")
