"""Queues with dead letters or limits, and the faults that tests of a cluster share."""

import errno
from random import Random
from unittest.mock import patch

from minirabbit.cluster.links import Links
from minirabbit.wire import methods as m
from tests.minirabbit.settings.rig import load

TO_TARGET = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target"}
FULL_AT_ONE = {"x-max-length": 1, "x-overflow": "reject-publish"}
TO_ALL = {"x-dead-letter-exchange": "amq.fanout"}
SIMULATED = "cluster = a=a:1,b=b:1,c=c:1\ncluster_secret = s\n"


async def confirm(nodes, body, **address):
    await (await nodes.channel()).publish(body, delivery_mode=2, **(address or {"routing_key": "q"}))


def fill_up(disk, folder):
    """Let every write to this folder fail until `del disk.fail`, while the rest of the disk works."""

    def fail(operation, path):
        if operation == "append" and path.startswith(folder):
            raise disk.error(errno.ENOSPC, path)

    disk.fail = fail


def hold_up(cluster, is_held=True):
    """Stop or resume both ways from b to the queue q."""
    cluster.b.lags = cluster.c.is_frozen = is_held
    cluster.settle()


def refusal(replies):
    (close,) = replies
    return close.reply_text


def bound(node, name, arguments=None):
    client = node.client()
    client.declare(name, arguments)
    client.call(m.QueueBind(queue=name, exchange="amq.fanout"))


def reject(client, *bodies):
    """Publish these bodies to the queue `source`, and reject them there."""
    client.fill("source", *bodies)
    client.call(*[m.BasicGet(queue="source")] * len(bodies), m.BasicNack(0, True, False))


class Member:
    """Links that note their events."""

    def __init__(self, name, text=SIMULATED, cluster_id="", random=None):
        self.events = []
        self.links = Links(load(f"node-name = {name}\n{text}"), random or Random(), self, lambda: cluster_id)

    def heard(self, member):
        pass

    def linked(self, member):
        self.events.append(("linked", member))

    def unlinked(self, member):
        self.events.append(("unlinked", member))

    def received(self, member, payload):
        self.events.append((member, payload))


def knowing(log_format):
    """Let the nodes that join in this block name this format as their latest."""
    return patch("minirabbit.cluster.replica.LOG_FORMAT", log_format)


def restart(cluster, names):
    for name in names:
        cluster.start(name)
        cluster.settle()
