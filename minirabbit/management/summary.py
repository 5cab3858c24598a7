"""GET /api/summary?limit=50: the broker at a glance, for `mini rabbit status` and the page of the lab.

RabbitMQ has no such route.  Its lists describe every object in full, which costs too much to be asked every second.
"""

from heapq import nlargest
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

    # Choose the fullest queues, and show them by name.
    counts = {queue: call.counts_of(queue) for host in hosts for queue in host.queues.values()}
    fullest = nlargest(limit, counts, key=lambda queue: counts[queue].ready_count + counts[queue].unacked)
    fullest.sort(key=lambda queue: (queue.host.name, queue.name))

    exchanges = []
    for host in hosts:
        for exchange in host.routing.exchanges.values():
            if exchange.name:
                bindings = host.routing.bindings_from(exchange)
                if bindings or not exchange.name.startswith("amq."):
                    exchanges.append((host, exchange, bindings))
    binding_views = (binding_view(host, binding) for host, _, bindings in exchanges for binding in bindings)

    # Each node of a cluster counts only its own clients.
    connections = len(broker.sessions)
    published = broker.counts.received
    for other_node in call.reports["totals"].values():
        connections += sum(len(of_user) for of_user in other_node["clients"].values())
        published += other_node["counters"][0]  # "publish" is the first of TOTALS in node_views.py

    view: View = {
        "alarms": list(broker.alarms),
        "exchanges": [{"vhost": host.name, "name": one.name, "type": one.kind} for host, one, _ in exchanges[:limit]],
        "bindings": list(islice(binding_views, limit)),
        "queues": [_queue(call, queue, counts[queue]) for queue in fullest],
        "totals": {
            "exchanges": len(exchanges),
            "bindings": sum(len(bindings) for _, _, bindings in exchanges),
            "queues": len(counts),
            "ready": sum(each.ready_count for each in counts.values()),
            "unacked": sum(each.unacked for each in counts.values()),
            "connections": connections,
            "published": published,
            "dead_lettered": sum(each.dead_lettered for each in counts.values()),
        },
    }
    if broker.cluster is not None:
        view["cluster"] = cluster_view(broker.cluster)
    return view


def _queue(call: Call, queue: Queue, counts: Queue | Tally) -> View:
    return {
        "vhost": queue.host.name,
        "name": queue.name,
        "type": queue.kind,
        "node": node_of(call.broker, queue),
        "state": "down" if counts is DOWN else "running",
        "ready": counts.ready_count,
        "unacked": counts.unacked,
        "consumers": len(counts.consumers),
        "published": counts.published,
        "acked": counts.acked,
        "dead_lettered": counts.dead_lettered,
        "dead_letter_exchange": queue.dead_letter_exchange,
        "dead_letter_routing_key": queue.dead_letter_routing_key,
    }
