"""GET /api/summary?limit=50: the broker at a glance, for `mini rabbit status` and the page of the lab.

RabbitMQ has no such route.  Its lists describe every object in full, which costs too much to be asked every second.
"""

from __future__ import annotations

from heapq import nsmallest
from itertools import islice
from typing import TYPE_CHECKING

from minirabbit.management.call import Call, bad_request
from minirabbit.management.lists import View
from minirabbit.management.views import binding_view

if TYPE_CHECKING:
    from minirabbit.queues.queue import Queue


def summary(call: Call) -> View:
    """Return the totals, and at most `limit` exchanges, bindings and queues.  The fullest queues are chosen.

    The default exchange's bindings are left out, and so are the `amq.` exchanges that have no binding.
    """
    text = call.query.get("limit", "50")
    if not text.isdecimal() or len(text) > 4:
        raise bad_request("limit must be a number below 10000")
    limit, broker, hosts = int(text), call.broker, call.watched_hosts()
    queues = [(host.name, queue) for host in hosts for queue in host.queues.values()]
    fullest = nsmallest(limit, queues, key=lambda each: -each[1].ready - each[1].unacked)
    exchanges = [
        (host, exchange, bindings)
        for host in hosts
        for exchange in host.routing.exchanges.values()
        if exchange.name and ((bindings := host.routing.bindings_from(exchange)) or exchange.name[:4] != "amq.")
    ]
    views = (binding_view(host, binding) for host, _, bindings in exchanges for binding in bindings)
    return {
        "alarms": list(broker.alarms),
        "exchanges": [{"vhost": host.name, "name": one.name, "type": one.kind} for host, one, _ in exchanges[:limit]],
        "bindings": list(islice(views, limit)),
        "queues": [_queue(*each) for each in sorted(fullest, key=lambda each: (each[0], each[1].name))],
        "totals": {
            "exchanges": len(exchanges),
            "bindings": sum(len(bindings) for _, _, bindings in exchanges),
            "queues": len(queues),
            "ready": sum(queue.ready for _, queue in queues),
            "unacked": sum(queue.unacked for _, queue in queues),
            "connections": len(broker.sessions),
            "published": broker.counts.received,
            "dead_lettered": sum(queue.dead_lettered for _, queue in queues),
        },
    }


def _queue(vhost: str, queue: Queue) -> View:
    return {
        "vhost": vhost,
        "name": queue.name,
        "type": queue.kind,
        "ready": queue.ready,
        "unacked": queue.unacked,
        "consumers": len(queue.consumers),
        "published": queue.published,
        "acked": queue.acked,
        "dead_lettered": queue.dead_lettered,
        "dead_letter_exchange": queue.dead_letter_exchange,
        "dead_letter_routing_key": queue.dead_letter_routing_key,
    }
