"""The health checks that came with RabbitMQ 4.  They say whether a node should get clients.

The first four need no authentication, as in RabbitMQ, so that the probe of a load balancer can ask them.  They reveal no
name.  For the others, site.py has answered with 503 already if this node is paused.

Source: the answers of RabbitMQ 4.2.5 (tests/golden/rabbit/four.py).
"""

import re
from collections.abc import Callable
from typing import TYPE_CHECKING

from minirabbit.management.call import Call, Refused
from minirabbit.management.node import Unhealthy, health, quorum_queues
from minirabbit.management.slow_patterns import check_compiling, check_matching
from minirabbit.management.views import View, online_of
from serving.regex.patterns import finder

if TYPE_CHECKING:
    from minirabbit.server import Server

AT_THE_LIMIT = "node connection limit is reached"


def in_service(server: Server) -> None:
    """Raise Unhealthy while the node stops, or lacks a majority."""
    member = server.broker.cluster
    is_paused = member is not None and not member.serving
    if server.over or is_paused:
        raise Unhealthy("this rabbit node is not currently available to serve")


def below_connection_limit(server: Server) -> None:
    """Raise Unhealthy if `connection_max` would refuse the next client."""
    connections = sum(1 for session in server.clients if session.vhost is not None)
    if connections >= server.settings.connection_max:
        raise Unhealthy(AT_THE_LIMIT, connections=connections)


def ready_for_clients(server: Server) -> None:
    """Raise Unhealthy unless a new client would be served."""
    in_service(server)
    if not server.addresses():
        raise Unhealthy("no active listeners for AMQP/AMQPS")
    below_connection_limit(server)


def whole_cluster(server: Server) -> None:
    """Raise Unhealthy unless all members are online."""
    members = online_of(server.broker)
    online = sum(1 for is_online in members.values() if is_online)
    if online < len(members):
        reason = f"target cluster size not reached: {online} of {len(members)} nodes are online"
        raise Unhealthy(reason, online=online, target=len(members))


WITHOUT_LOGIN: dict[str, Callable[[Server], None]] = {
    "is-in-service": in_service,
    "below-node-connection-limit": below_connection_limit,
    "ready-to-serve-clients": ready_for_clients,
    "reached-target-cluster-size": whole_cluster,
}
"""The checks by their paths below /api/health/checks."""


def has_data(call: Call) -> View:
    """503 if there is no virtual host."""
    if not call.broker.virtual_hosts:
        raise Unhealthy("Metadata store has not yet been initialized: it reports to have no virtual hosts")
    return health(call)


def has_leaders(call: Call) -> View:
    """503 during an election, if the path selects a quorum queue.  All quorum queues have the same leader."""
    path = call.request.match_info
    pattern = path.get("pattern", "")
    check_compiling(pattern)
    try:
        matches = finder(pattern)
    except re.error as error:
        raise Refused(400, "bad_request", f"the pattern is no regular expression: {error.msg}") from None
    member = call.broker.cluster
    is_electing = member is not None and member.leader is None
    has_host = path.get("vhost") in (None, *call.broker.virtual_hosts)
    if is_electing and has_host:
        check_matching(call, pattern, (queue["name"] for queue in quorum_queues(call)))
        queues = [queue for queue in quorum_queues(call) if matches(queue["name"])]
        if queues:
            raise Unhealthy("Detected quorum queues without an elected leader", queues=queues)
    return health(call)
