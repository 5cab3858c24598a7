"""What the API shows about one node: its counters, its ports, and its memory and disk."""

import os
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from minirabbit import PRODUCT
from minirabbit.management.rates import Counters
from minirabbit.management.views import View, client_counters, depth_of, queue_counters
from minirabbit.routing.routes import KINDS

if TYPE_CHECKING:
    from minirabbit.broker import Broker
    from minirabbit.server import Server

EXCHANGE_DESCRIPTIONS = {
    "direct": "a queue gets what has its binding's routing key",
    "fanout": "every bound queue gets everything",
    "headers": "a queue gets what has its binding's headers",
    "topic": "a queue gets what matches its binding's pattern",
    "x-consistent-hash": "each message goes to one of the bound queues, the same one for the same key",
}

TOTALS = {
    "publish": "received",
    "confirm": "confirmed",
    "drop_unroutable": "dropped",
    "return_unroutable": "returned",
    "deliver": "delivered",
    "deliver_no_ack": "delivered_no_ack",
    "redeliver": "redelivered",
    "ack": "acked",
    "get": "got",
    "get_no_ack": "got_no_ack",
    "get_empty": "get_empty",
}
"""The sums over the whole broker: RabbitMQ's name, and that of `Counts.totals`."""

CHURN = {
    "channel_closed": "channels_closed",
    "channel_created": "channels_opened",
    "connection_closed": "connections_closed",
    "connection_created": "connections_opened",
    "queue_created": "queues_created",
    "queue_declared": "queues_declared",
    "queue_deleted": "queues_deleted",
}
"""What has come and gone since the start, under the same two kinds of names."""


SITES = {"Management": ("RabbitMQ Management", ""), "Metrics": ("RabbitMQ Prometheus", "/prometheus")}
"""For each HTTP site: RabbitMQ's description of it, and what follows `http` or `https` in the name of its protocol."""


def broker_counters(broker: Broker) -> Counters:
    """What `Rates` samples for the broker: TOTALS, CHURN and `views.DEPTHS`, in this order."""
    queues = list(broker.all_queues())
    sums = broker.counts.totals(queues)
    ready = sum(queue.ready_count for queue in queues)
    unacked = sum(queue.unacked for queue in queues)
    totals = [sums[ours] for ours in TOTALS.values()]
    churn = [sums[ours] for ours in CHURN.values()]
    depth = sum(map(depth_of, queues))
    return (*totals, *churn, depth, ready, unacked)


def counted(server: Server) -> Iterator[tuple[object, Callable[[], Counters]]]:
    """Everything that has rates, each with a function that reads its counters."""
    yield server.broker, partial(broker_counters, server.broker)
    for queue in server.broker.real_queues():
        yield queue, partial(queue_counters, queue)
    for client in server.clients.values():
        yield client, partial(client_counters, client)


def exchange_types() -> list[View]:
    """The types that can be declared."""
    return [{"name": kind, "description": EXCHANGE_DESCRIPTIONS[kind], "enabled": True} for kind in KINDS]


def listener_views(server: Server) -> list[View]:
    """The ports that are open, each with its protocol."""
    tls_ports = {address.port for address in server.settings.listeners_ssl.values()}
    addresses = []
    for address in server.addresses():
        if isinstance(address, tuple):
            _, port = address
            addresses.append(("amqp/ssl" if port in tls_ports else "amqp", address))
    for site in server.sites:
        scheme = "https" if site.config.tls else "http"
        _, suffix = SITES[site.config.name]
        addresses.append((scheme + suffix, site.address))

    node = server.settings.node_name
    return [{"node": node, "protocol": name, "ip_address": host, "port": port} for name, (host, port) in addresses]


def contexts(server: Server) -> list[View]:
    """The HTTP sites.  Tools look here for the port of the management API."""
    node = server.settings.node_name
    views = []
    for site in server.sites:
        description, _ = SITES[site.config.name]
        _, port = site.address
        views.append({"node": node, "description": description, "path": "/", "port": str(port)})
    return views


def node_view(server: Server) -> View:
    """This node, as /api/nodes lists it."""
    broker = server.broker
    alarms = server.broker.alarms
    return {
        "name": broker.settings.node_name,
        "type": "disc",
        "running": True,
        "os_pid": str(os.getpid()),
        "uptime": broker.now_ms - broker.started_ms,
        "processors": os.cpu_count(),
        "mem_used": broker.memory_bytes(),
        "mem_limit": alarms.memory_limit,
        "mem_alarm": "memory" in alarms.local,
        "disk_free": server.disk_free(),
        "disk_free_limit": alarms.disk_limit,
        "disk_free_alarm": "disk" in alarms.local,
        "sockets_used": len(broker.sessions),
        "partitions": [],
        "contexts": contexts(server),
        "being_drained": False,
        "exchange_types": exchange_types(),
        "auth_mechanisms": [{"name": name, "description": "", "enabled": True} for name in ("PLAIN", "AMQPLAIN")],
        "applications": [{"name": "rabbit", "description": PRODUCT, "version": broker.version.reported}],
        "enabled_plugins": ["rabbitmq_management", "rabbitmq_prometheus", "rabbitmq_consistent_hash_exchange"],
    }
