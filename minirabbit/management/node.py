"""API routes about the broker as a whole: overview, nodes, health, definitions."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from minirabbit import PRODUCT, RABBIT_VERSION
from minirabbit.definitions.document import BadDefinitions, items_of
from minirabbit.definitions.transfer import export_definitions, global_parameter_entries, import_definitions
from minirabbit.management.call import Call, Needs, Refused, bad_request, has_access
from minirabbit.management.lists import View
from minirabbit.management.objects import DONE
from minirabbit.management.rates import Counters
from minirabbit.management.views import DEPTHS, QUEUE_STATS, depth_of, message_stats, queue_counters, with_rates
from minirabbit.routing.routes import KINDS

if TYPE_CHECKING:
    from minirabbit.broker import Broker
    from minirabbit.queues.queue import Queue

logger = logging.getLogger("minirabbit")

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


SITES = {"Management": ("RabbitMQ Management", ""), "Metrics": ("RabbitMQ Prometheus", "/prometheus")}
"""For each HTTP site: RabbitMQ's description of it, and what follows `http` or `https` in the name of its protocol."""


def broker_counters(broker: Broker) -> Counters:
    """What `Rates` samples for the broker: TOTALS, CHURN and DEPTHS, in this order."""
    queues = list(broker.all_queues())
    sums = broker.counts.totals(queues)
    ready, unacked = sum(queue.ready for queue in queues), sum(queue.unacked for queue in queues)
    return (*(sums[ours] for ours in (*TOTALS.values(), *CHURN.values())), sum(map(depth_of, queues)), ready, unacked)


def overview(call: Call) -> View:
    """GET /api/overview: what the first page of every monitoring tool shows."""
    broker = call.broker
    hosts = call.watched_hosts()
    queues = [queue for host in hosts for queue in host.queues.values()]
    sessions = [session for session in broker.sessions if call.may_watch(session.user)]
    view = {
        "management_version": RABBIT_VERSION,
        "rabbitmq_version": RABBIT_VERSION,
        "product_version": RABBIT_VERSION,
        "product_name": PRODUCT,
        "erlang_version": "none",
        "erlang_full_version": "none: this broker is written in Python",
        "cluster_name": broker.cluster_name,
        "rates_mode": "basic",
        "disable_stats": False,
        "enable_queue_totals": False,
        "is_op_policy_updating_enabled": not broker.settings.management_restrictions_operator_policy_changes_disabled,
        "exchange_types": exchange_types(),
        "object_totals": {
            "channels": sum(len(session.channels) for session in sessions),
            "connections": len(sessions),
            "consumers": sum(len(queue.consumers) for queue in queues),
            "exchanges": sum(len(host.routing.exchanges) for host in hosts),
            "queues": len(queues),
        },
    }
    return view | (figures_of_node(call) if has_access(call.user, Needs.MONITORING) else figures_of(call, queues))


def figures_of_node(call: Call) -> View:
    """Return the part of the overview that is about all virtual hosts and the node, for a monitoring user."""
    counters = broker_counters(call.broker)
    grown = call.rates.of(call.broker, len(counters))
    messages, churn = len(TOTALS), len(TOTALS) + len(CHURN)
    return {
        "node": call.broker.settings.node_name,
        "message_stats": message_stats(tuple(TOTALS), counters[:messages], grown[:messages]),
        "churn_rates": with_rates(tuple(CHURN), counters[messages:churn], grown[messages:churn]),
        "queue_totals": with_rates(DEPTHS, counters[churn:], grown[churn:]),
        "listeners": listeners(call),
        "contexts": contexts(call),
    }


def figures_of(call: Call, queues: list[Queue]) -> View:
    """Return the counters and rates of the overview as sums over some queues, for a user who may see only those."""
    messages, size = len(QUEUE_STATS), len(QUEUE_STATS) + len(DEPTHS)
    counters = tuple(map(sum, zip((0,) * size, *map(queue_counters, queues), strict=True)))
    grown = tuple(map(sum, zip((0.0,) * size, *(call.rates.of(queue, size) for queue in queues), strict=True)))
    return {
        "message_stats": message_stats(tuple(QUEUE_STATS), counters[:messages], grown[:messages]),
        "queue_totals": with_rates(DEPTHS, counters[messages:], grown[messages:]),
    }


def exchange_types() -> list[View]:
    """The types that can be declared."""
    return [{"name": kind, "description": EXCHANGE_DESCRIPTIONS[kind], "enabled": True} for kind in KINDS]


def listeners(call: Call) -> list[View]:
    """The ports that are open, each with its protocol."""
    secure = {address.port for address in call.broker.settings.listeners_ssl.values()}
    of_amqp = [address for address in call.server.addresses() if isinstance(address, tuple)]
    addresses = [("amqp/ssl" if address[1] in secure else "amqp", address) for address in of_amqp]
    for site in call.server.sites:
        addresses.append((("https" if site.place.tls else "http") + SITES[site.place.name][1], site.address))
    node = call.broker.settings.node_name
    return [{"node": node, "protocol": name, "ip_address": host, "port": port} for name, (host, port) in addresses]


def contexts(call: Call) -> list[View]:
    """The HTTP sites.  Tools look here for the port of the management API."""
    node = call.broker.settings.node_name
    return [
        {"node": node, "description": SITES[site.place.name][0], "path": "/", "port": str(site.address[1])}
        for site in call.server.sites
    ]


def nodes(call: Call) -> list[View]:
    """GET /api/nodes: this one."""
    broker = call.broker
    alarms, connections = broker.alarms, len(broker.sessions)
    return [
        {
            "name": broker.settings.node_name,
            "type": "disc",
            "running": True,
            "os_pid": str(os.getpid()),
            "uptime": broker.now_ms - broker.started_ms,
            "processors": os.cpu_count(),
            "mem_used": broker.memory_bytes(),
            "mem_limit": alarms.memory_limit,
            "mem_alarm": "memory" in alarms,
            "disk_free": call.server.disk_free(),
            "disk_free_limit": alarms.disk_limit,
            "disk_free_alarm": "disk" in alarms,
            "sockets_used": connections,
            "partitions": [],
            "contexts": contexts(call),
            "being_drained": False,
            "exchange_types": exchange_types(),
            "auth_mechanisms": [{"name": name, "description": "", "enabled": True} for name in ("PLAIN", "AMQPLAIN")],
            "applications": [{"name": "rabbit", "description": PRODUCT, "version": RABBIT_VERSION}],
            "enabled_plugins": ["rabbitmq_management", "rabbitmq_prometheus", "rabbitmq_consistent_hash_exchange"],
        }
    ]


def node(call: Call) -> View:
    """GET one node, by its name."""
    (this,) = nodes(call)
    if this["name"] != call["name"]:
        raise Refused(404, "Object Not Found", "Not Found")
    return this


def cluster_name(call: Call) -> View:
    """GET /api/cluster-name."""
    return {"name": call.broker.cluster_name}


def put_cluster_name(call: Call) -> int:
    """Give the cluster another name."""
    (name,) = call.need(("name",))
    call.broker.put_global_parameter("cluster_name", str(name))
    return DONE


# -- health ---------------------------------------------------------------------------------------------------------------


def health(call: Call) -> View:
    """Respond to the checks that always pass here: virtual hosts, quorum, certificates, the old `healthchecks`."""
    return {"status": "ok"}


def health_of_node(call: Call) -> View:
    """Respond to the old check of one node: 404 for every node but this one."""
    node(call)
    return health(call)


def health_of_alarms(call: Call) -> View:
    """503 while memory or disk is low."""
    if call.broker.alarms:
        raise Unhealthy("Resource alarm(s) in effect", alarms=list(call.broker.alarms))
    return {"status": "ok"}


def health_of_port(call: Call) -> View:
    """503 if nothing listens on a port."""
    ports = [listener["port"] for listener in listeners(call)]
    wanted = call["port"]
    if wanted not in map(str, ports):
        raise Unhealthy("No active listener", missing=int(wanted) if wanted.isdecimal() else wanted, ports=ports)
    return {"status": "ok", "port": int(wanted)}


def health_of_protocol(call: Call) -> View:
    """503 if nothing speaks a protocol."""
    protocols = [listener["protocol"] for listener in listeners(call)]
    if call["protocol"] not in protocols:
        raise Unhealthy("No active listener", missing=call["protocol"], protocols=protocols)
    return {"status": "ok", "protocol": call["protocol"]}


class Unhealthy(Refused):
    """A health check that failed; the fields of `more` are added to the response."""

    def __init__(self, reason: str, **more: Any) -> None:
        super().__init__(503, "", reason)
        self.more = more


def aliveness(call: Call) -> View:
    """The old aliveness test: the virtual host exists, so a message can pass through it."""
    call.host  # noqa: B018  raises if it does not
    return {"status": "ok"}


# -- definitions and parameters -------------------------------------------------------------------------------------------


def definitions(call: Call) -> View:
    """GET everything that is declared, for another broker."""
    return export_definitions(call.broker, call.host.name if "vhost" in call.request.match_info else None)


def put_definitions(call: Call) -> int:
    """POST definitions that another broker has exported.  Existing queues and exchanges stay as they are."""
    vhost = call.host.name if "vhost" in call.request.match_info else None
    try:
        for parameter in items_of({"parameters": call.body.get("parameters")}, vhost):
            call.check_may_change(parameter.value["component"])
        for line in import_definitions(call.broker, call.body, vhost):
            logger.warning("Definitions from user '%s': %s", call.user.name, line)
    except BadDefinitions as error:
        raise bad_request(str(error)) from None
    return DONE


def parameters(call: Call) -> Iterator[View]:
    """GET /api/parameters."""
    component = call.request.match_info.get("component")
    vhosts = {host.name for host in call.hosts()}
    for (kind, vhost, name), value in call.broker.parameters.items():
        if vhost in vhosts and component in (None, kind):
            yield {"component": kind, "vhost": vhost, "name": name, "value": value}


def global_parameters(call: Call) -> list[View]:
    """GET /api/global-parameters."""
    return global_parameter_entries(call.broker)


def vhost_limits(call: Call) -> Iterator[View]:
    """GET /api/vhost-limits."""
    for host in call.watched_hosts():
        if host.limits:
            yield {"vhost": host.name, "value": dict(host.limits)}


def nothing(call: Call) -> list[View]:
    """GET what this broker has none of: feature flags, deprecated features, extensions."""
    return []


def nothing_to_do(call: Call) -> int:
    """Respond to a request that is fulfilled on a single node already: to balance the queues, or to start a virtual host."""
    call.all_hosts()  # raises if the path names one that does not exist
    return DONE
