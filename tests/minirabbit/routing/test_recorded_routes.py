"""Routes beside those of RabbitMQ 3.10.8, which were recorded."""

import pytest

from minirabbit.routing.exchanges import Exchange
from minirabbit.routing.routes import Routing, extra_keys
from tests.minirabbit.routing.messages import NamedQueue, RoutingProperties
from tests.minirabbit.routing.recorded_routes import FILE, QUEUES, SEEDS, Topology


@pytest.mark.parametrize(("seed", "recorded"), list(zip(SEEDS, FILE.read_text().splitlines(), strict=True)))
def test_messages_reach_the_queues_that_rabbitmq_chose(seed, recorded):
    topology = Topology(seed)
    routing: Routing[NamedQueue] = Routing()
    for name, kind in topology.kinds.items():
        routing.add_exchange(Exchange(name, kind, arguments=topology.arguments(name)))
    queues = {name: NamedQueue(name) for name in QUEUES}
    for queue in queues.values():
        routing.add_queue(queue)
    ends = routing.exchanges | queues
    for source, destination, key, arguments in topology.bindings:
        routing.bind(source, ends[destination], key, arguments)
    for source, destination, key, arguments in topology.unbound:
        routing.unbind(source, ends[destination], key, arguments)

    reached = []
    for exchange, key, headers in topology.messages:
        route = routing.route(routing.exchanges[exchange], key, RoutingProperties(headers), extra_keys(headers))
        reached.append("".join(sorted(queue.name for queue in route.queues)) or "-")
    assert reached == recorded.split()
