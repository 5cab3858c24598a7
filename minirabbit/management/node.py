"""API routes about the broker as a whole: overview, nodes, health, definitions."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from minirabbit import PRODUCT, RABBIT_VERSION
from minirabbit.definitions_file import BadDefinitions
from minirabbit.definitions_transfer import export_definitions, import_definitions
from minirabbit.management.call import Call, Refused, bad_request
from minirabbit.management.lists import View
from minirabbit.management.objects import DONE
from minirabbit.management.rates import Counters
from minirabbit.management.views import DEPTHS, message_stats, with_rates
from minirabbit.routing.routes import KINDS

if TYPE_CHECKING:
    from minirabbit.broker import Broker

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


def broker_counters(broker: Broker) -> Counters:
    """What `Rates` looks at for the broker: TOTALS, CHURN and DEPTHS, in this order."""
    queues = list(broker.all_queues())
    sums = broker.counts.totals(queues)
    ready, unacked = sum(queue.ready for queue in queues), sum(queue.unacked for queue in queues)
    return (*(sums[ours] for ours in (*TOTALS.values(), *CHURN.values())), ready + unacked, ready, unacked)


def overview(call: Call) -> View:
    """GET /api/overview: what the first page of every monitoring tool shows."""
    broker = call.broker
    counters = broker_counters(broker)
    grown = call.rates.of(broker, len(counters))
    messages, churn = len(TOTALS), len(TOTALS) + len(CHURN)
    sessions = list(broker.sessions)
    return {
        "management_version": RABBIT_VERSION,
        "rabbitmq_version": RABBIT_VERSION,
        "product_version": RABBIT_VERSION,
        "product_name": PRODUCT,
        "erlang_version": "none",
        "erlang_full_version": "none: this broker is written in Python",
        "cluster_name": broker.cluster_name,
        "node": broker.settings.node_name,
        "rates_mode": "basic",
        "exchange_types": exchange_types(),
        "message_stats": message_stats(tuple(TOTALS), counters[:messages], grown[:messages]),
        "churn_rates": with_rates(tuple(CHURN), counters[messages:churn], grown[messages:churn]),
        "queue_totals": with_rates(DEPTHS, counters[churn:], grown[churn:]),
        "object_totals": {
            "channels": sum(len(session.channels) for session in sessions),
            "connections": len(sessions),
            "consumers": sum(len(queue.consumers) for queue in broker.all_queues()),
            "exchanges": sum(len(host.routing.exchanges) for host in broker.virtual_hosts.values()),
            "queues": sum(len(host.queues) for host in broker.virtual_hosts.values()),
        },
        "listeners": listeners(call),
        "contexts": [],
    }


def exchange_types() -> list[View]:
    """The types that can be declared."""
    return [{"name": kind, "description": EXCHANGE_DESCRIPTIONS[kind], "enabled": True} for kind in KINDS]


def listeners(call: Call) -> list[View]:
    """The ports that are open, each with its protocol."""
    addresses = [("amqp", address) for address in call.server.addresses() if isinstance(address, tuple)]
    names = {"site": "http", "metrics": "http/prometheus"}
    addresses += [(names[site.place.module.rpartition(".")[2]], site.address) for site in call.server.sites]
    node = call.broker.settings.node_name
    return [{"node": node, "protocol": name, "ip_address": host, "port": port} for name, (host, port) in addresses]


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
    """Answer the checks that always pass here: virtual hosts, quorum, certificates, the old `healthchecks`."""
    return {"status": "ok"}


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
    """A health check that failed; the fields of `more` are added to the answer."""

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
    try:
        import_definitions(call.broker, call.body, call.host.name if "vhost" in call.request.match_info else None)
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
    return [{"name": name, "value": value} for name, value in call.broker.global_parameters.items()]


def vhost_limits(call: Call) -> Iterator[View]:
    """GET /api/vhost-limits."""
    for host in call.hosts():
        if host.limits:
            yield {"vhost": host.name, "value": dict(host.limits)}


def nothing(call: Call) -> list[View]:
    """GET what this broker has none of: operator policies, feature flags, extensions."""
    return []
