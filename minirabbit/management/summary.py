"""GET /api/summary?limit=50: the broker at a glance, for `mini rabbit status` and the page of the lab.

RabbitMQ has no such route.  Its lists describe every object in full, which costs too much to be asked every second.
"""

from __future__ import annotations

from heapq import nsmallest
from itertools import islice
from typing import TYPE_CHECKING

from minirabbit.management.call import Call, bad_request
from minirabbit.management.views import DOWN, Tally, View, binding_view, cluster_view, node_of

if TYPE_CHECKING:
    from minirabbit.queues.queue import Queue


def summary(call: Call) -> View:
    """Return the totals, and at most `limit` exchanges, bindings and queues.  The fullest queues are chosen.

    The default exchange's bindings are left out, and so are the `amq.` exchanges that have no binding.  A node of a
    cluster adds `cluster` (`cluster_view` in views.py).
    """
    text = call.query.get("limit", "50")
    if not text.isdecimal() or len(text) > 4:
        raise bad_request("limit must be a number below 10000")
    limit = int(text)
    broker = call.broker
    hosts = call.watched_hosts()
    queues = [(queue, call.counts_of(queue)) for host in hosts for queue in host.queues.values()]
    fullest = nsmallest(limit, queues, key=lambda each: -each[1].ready - each[1].unacked)
    exchanges = [
        (host, exchange, bindings)
        for host in hosts
        for exchange in host.routing.exchanges.values()
        if exchange.name and ((bindings := host.routing.bindings_from(exchange)) or exchange.name[:4] != "amq.")
    ]
    views = (binding_view(host, binding) for host, _, bindings in exchanges for binding in bindings)
    others = call.reports["totals"].values()
    view = {
        "alarms": list(broker.alarms),
        "exchanges": [{"vhost": host.name, "name": one.name, "type": one.kind} for host, one, _ in exchanges[:limit]],
        "bindings": list(islice(views, limit)),
        "queues": [_queue(call, *each) for each in sorted(fullest, key=lambda each: (each[0].host.name, each[0].name))],
        "totals": {
            "exchanges": len(exchanges),
            "bindings": sum(len(bindings) for _, _, bindings in exchanges),
            "queues": len(queues),
            "ready": sum(counts.ready for _, counts in queues),
            "unacked": sum(counts.unacked for _, counts in queues),
            "connections": len(broker.sessions)
            + sum(len(each) for other in others for each in other["clients"].values()),
            "published": broker.counts.received + sum(other["counters"][0] for other in others),
            "dead_lettered": sum(counts.dead_lettered for _, counts in queues),
        },
    }
    return view if broker.cluster is None else view | {"cluster": cluster_view(broker.cluster)}


def _queue(call: Call, queue: Queue, counts: Queue | Tally) -> View:
    return {
        "vhost": queue.host.name,
        "name": queue.name,
        "type": queue.kind,
        "node": node_of(call.broker, queue),
        "state": "down" if counts is DOWN else "running",
        "ready": counts.ready,
        "unacked": counts.unacked,
        "consumers": len(counts.consumers),
        "published": counts.published,
        "acked": counts.acked,
        "dead_lettered": counts.dead_lettered,
        "dead_letter_exchange": queue.dead_letter_exchange,
        "dead_letter_routing_key": queue.dead_letter_routing_key,
    }
