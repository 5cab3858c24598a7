"""Small clusters in the simulator.  The slots of some keys: bar 5061, b 3300, foo 12182."""

import asyncio

from chaos.redis.host import PORT
from chaos.redis.wire import ReplyError, as_bytes
from tests.waiting import eventually

NODE = ("cluster-enabled yes", "cluster-node-timeout 1000", "repl-ping-replica-period 1")
RANGES = {1: ["0 16383"], 2: ["0 8191", "8192 16383"], 3: ["0 5460", "5461 10922", "10923 16383"]}


async def node_in(hosts, name, *lines):
    hosts.network.move(name, f"10.0.0.{ord(name)}")
    node = await hosts.node(name, *NODE, *lines)
    node.id, node.ip = (await node("CLUSTER MYID")).decode(), hosts.network.resolve(name)
    return node


async def formed(hosts, masters=2, replicas=0, *lines):
    """Return the nodes a, b, ... of a cluster that is up.  The replicas come last, and follow a."""
    nodes = [await node_in(hosts, name, *lines) for name in "abcdef"[: masters + replicas]]
    for epoch, (node, slots) in enumerate(zip(nodes, RANGES[masters], strict=False), 1):
        await node(f"CLUSTER SET-CONFIG-EPOCH {epoch}", f"CLUSTER ADDSLOTSRANGE {slots}")
    for node in nodes[1:]:
        await node(f"CLUSTER MEET {nodes[0].ip} {PORT}")
    await soon(lambda: all(part(node).is_up and len(part(node).view.others) == len(nodes) - 1 for node in nodes))
    for node in nodes[masters:]:
        await node(f"CLUSTER REPLICATE {nodes[0].id}")
        await node.catches_up_with(nodes[0])
    await asyncio.sleep(2)
    return nodes


def part(node):
    return node.server.engine.cluster


async def soon(condition):
    await eventually(condition, poll_s=0.02)


async def open_slot(slot, source, target):
    assert await target(f"CLUSTER SETSLOT {slot} IMPORTING {source.id}") == b"OK"
    assert await source(f"CLUSTER SETSLOT {slot} MIGRATING {target.id}") == b"OK"


async def give_slot(slot, source, target):
    for node in (target, source):
        assert await node(f"CLUSTER SETSLOT {slot} NODE {target.id}") == b"OK"


async def begun(node, *lines):
    """Send commands on a new connection.  Return a task that ends with the last reply, and wait until they have arrived."""
    task = asyncio.ensure_future(node(*lines))
    await asyncio.sleep(0.1)
    return task


async def said(client, line):
    """Send a command on an open connection, and return its reply or the text of its error."""
    (reply,) = await client.pipeline([as_bytes(line.split())])
    return str(reply) if isinstance(reply, ReplyError) else reply
