"""The whole management API as a table: each path, who may request it, and the function that responds.

`rabbitmqadmin`, Flower, kombu and monitoring programs call these paths and get RabbitMQ's responses, down to the texts of
refusals.  site.py does what all routes have in common.

Source: the HTTP API documentation of RabbitMQ's management plugin; a real one's responses (tests/minirabbit/management).
"""

from collections.abc import Callable
from typing import Any

from minirabbit.management import clients, limits, messages, node, objects, readiness, summary, users
from minirabbit.management.call import Call, Needs

Endpoint = Callable[[Call], Any]
"""The function of a route.  It returns what `answered` (site.py) turns into a response."""

ANY = Needs.MANAGEMENT
POLICY = Needs.POLICYMAKER
MONITOR = Needs.MONITORING
ADMIN = Needs.ADMINISTRATOR
LEADERLESS = "/health/checks/quorum-queues-without-elected-leaders"
BETWEEN = "/bindings/{vhost}/e/{source}/{kind:[eq]}/{destination}"

# Method, path after /api, required access level, and the function that responds.
ROUTES: tuple[tuple[str, str, Needs, Endpoint], ...] = (
    # The broker as a whole.
    ("GET", "/overview", ANY, node.overview),
    ("GET", "/summary", MONITOR, summary.summary),
    ("GET", "/cluster-name", ANY, node.cluster_name),
    ("PUT", "/cluster-name", ADMIN, node.put_cluster_name),
    ("GET", "/nodes", MONITOR, node.nodes),
    ("GET", "/nodes/{name}", MONITOR, node.node),
    ("GET", "/extensions", ANY, node.nothing),
    ("GET", "/feature-flags", ANY, node.nothing),
    ("GET", "/deprecated-features", ANY, node.nothing),
    ("GET", "/deprecated-features/used", ANY, node.nothing),
    ("POST", "/rebalance/queues", ADMIN, node.nothing_to_do),
    ("GET", "/all-configuration", ADMIN, node.definitions),
    ("POST", "/all-configuration", ADMIN, node.put_definitions),
    ("GET", "/definitions", ADMIN, node.definitions),
    ("POST", "/definitions", ADMIN, node.put_definitions),
    ("GET", "/definitions/{vhost}", ADMIN, node.definitions),
    ("POST", "/definitions/{vhost}", ADMIN, node.put_definitions),
    # Parameters and limits.
    ("GET", "/parameters", POLICY, node.parameters),
    ("GET", "/parameters/{component}", POLICY, node.parameters),
    ("GET", "/parameters/{component}/{vhost}", POLICY, node.parameters),
    ("GET", "/parameters/{component}/{vhost}/{name}", POLICY, limits.parameter),
    ("PUT", "/parameters/{component}/{vhost}/{name}", POLICY, limits.put_parameter),
    ("DELETE", "/parameters/{component}/{vhost}/{name}", POLICY, limits.delete_parameter),
    ("GET", "/global-parameters", POLICY, node.global_parameters),
    ("GET", "/global-parameters/{name}", POLICY, limits.global_parameter),
    ("PUT", "/global-parameters/{name}", POLICY, limits.put_global_parameter),
    ("DELETE", "/global-parameters/{name}", POLICY, limits.delete_global_parameter),
    ("GET", "/vhost-limits", ANY, node.vhost_limits),
    ("GET", "/vhost-limits/{vhost}", ANY, node.vhost_limits),
    ("PUT", "/vhost-limits/{vhost}/{name}", ADMIN, limits.put_vhost_limit),
    ("DELETE", "/vhost-limits/{vhost}/{name}", ADMIN, limits.delete_vhost_limit),
    ("GET", "/user-limits", ANY, limits.user_limits),
    ("GET", "/user-limits/{user}", ANY, limits.user_limits),
    ("PUT", "/user-limits/{user}/{name}", ADMIN, limits.put_user_limit),
    ("DELETE", "/user-limits/{user}/{name}", ADMIN, limits.delete_user_limit),
    # Connections.
    ("GET", "/connections", ANY, clients.connections),
    ("GET", "/connections/{name}", ANY, clients.connection),
    ("DELETE", "/connections/{name}", ANY, clients.close_connection),
    ("GET", "/connections/username/{user}", ANY, clients.connections_of_user),
    ("DELETE", "/connections/username/{user}", ANY, clients.close_connections_of_user),
    ("GET", "/connections/{name}/channels", ANY, clients.channels_of_connection),
    ("GET", "/vhosts/{vhost}/connections", ANY, clients.connections),
    ("GET", "/channels", ANY, clients.channels),
    ("GET", "/channels/{name}", ANY, clients.channel),
    ("GET", "/vhosts/{vhost}/channels", ANY, clients.channels),
    ("GET", "/consumers", ANY, objects.consumers),
    ("GET", "/consumers/{vhost}", ANY, objects.consumers),
    # Exchanges, queues, bindings.
    ("GET", "/exchanges", ANY, objects.exchanges),
    ("GET", "/exchanges/{vhost}", ANY, objects.exchanges),
    ("GET", "/exchanges/{vhost}/{name}", ANY, objects.exchange),
    ("PUT", "/exchanges/{vhost}/{name}", ANY, objects.put_exchange),
    ("DELETE", "/exchanges/{vhost}/{name}", ANY, objects.delete_exchange),
    ("GET", "/exchanges/{vhost}/{name}/bindings/source", ANY, objects.bindings_from),
    ("GET", "/exchanges/{vhost}/{name}/bindings/destination", ANY, objects.bindings_to),
    ("POST", "/exchanges/{vhost}/{name:[^/]*}/publish", ANY, messages.publish),  # the default exchange has no name
    ("GET", "/queues", ANY, objects.queues),
    ("GET", "/queues/detailed", ANY, objects.queues),
    ("GET", "/queues/{vhost}", ANY, objects.queues),
    ("GET", "/queues/", ANY, objects.queues_for_flower),
    ("GET", "/queues/{vhost}/{name}", ANY, objects.queue),
    ("PUT", "/queues/{vhost}/{name}", ANY, objects.put_queue),
    ("DELETE", "/queues/{vhost}/{name}", ANY, objects.delete_queue),
    ("GET", "/queues/{vhost}/{name}/bindings", ANY, objects.bindings_of_queue),
    ("DELETE", "/queues/{vhost}/{name}/contents", ANY, objects.purge),
    ("POST", "/queues/{vhost}/{name}/get", ANY, messages.get),
    ("GET", "/queues/{vhost}/{name}/peek", ANY, messages.peek),
    ("GET", "/bindings", ANY, objects.bindings),
    ("GET", "/bindings/{vhost}", ANY, objects.bindings),
    ("GET", BETWEEN, ANY, objects.bindings_between),
    ("POST", BETWEEN, ANY, objects.bind),
    ("GET", BETWEEN + "/{properties}", ANY, objects.binding),
    ("DELETE", BETWEEN + "/{properties}", ANY, objects.unbind),
    # Virtual hosts and policies.
    ("GET", "/vhosts", ANY, objects.vhosts),
    ("GET", "/vhosts/{vhost}", ADMIN, objects.vhost),
    ("PUT", "/vhosts/{vhost}", ADMIN, objects.put_vhost),
    ("DELETE", "/vhosts/{vhost}", ADMIN, objects.delete_vhost),
    ("POST", "/vhosts/{vhost}/start/{node}", ADMIN, node.nothing_to_do),
    ("GET", "/policies", ANY, objects.policies),
    ("GET", "/policies/{vhost}", ANY, objects.policies),
    ("GET", "/policies/{vhost}/{name}", POLICY, objects.policy),
    ("PUT", "/policies/{vhost}/{name}", POLICY, objects.put_policy),
    ("DELETE", "/policies/{vhost}/{name}", POLICY, objects.delete_policy),
    ("GET", "/operator-policies", ANY, limits.operator_policies),
    ("GET", "/operator-policies/{vhost}", ANY, limits.operator_policies),
    ("GET", "/operator-policies/{vhost}/{name}", ADMIN, limits.operator_policy),
    ("PUT", "/operator-policies/{vhost}/{name}", ADMIN, limits.put_operator_policy),
    ("DELETE", "/operator-policies/{vhost}/{name}", ADMIN, limits.delete_operator_policy),
    # Users.
    ("GET", "/whoami", ANY, users.whoami),
    ("GET", "/users", ADMIN, users.users),
    ("GET", "/users/without-permissions", ADMIN, users.users_without_permissions),
    ("POST", "/users/bulk-delete", ADMIN, users.delete_users),
    ("GET", "/auth/hash_password/{password}", ADMIN, users.hash_password),
    ("GET", "/users/{user}", ADMIN, users.user),
    ("PUT", "/users/{user}", ADMIN, users.put_user),
    ("DELETE", "/users/{user}", ADMIN, users.delete_user),
    ("GET", "/users/{user}/permissions", ADMIN, users.permissions),
    ("GET", "/vhosts/{vhost}/permissions", ADMIN, users.permissions),
    ("GET", "/permissions", ADMIN, users.permissions),
    ("GET", "/permissions/{vhost}/{user}", ADMIN, users.permission),
    ("PUT", "/permissions/{vhost}/{user}", ADMIN, users.put_permission),
    ("DELETE", "/permissions/{vhost}/{user}", ADMIN, users.delete_permission),
    ("GET", "/users/{user}/topic-permissions", ADMIN, users.topic_permissions),
    ("GET", "/vhosts/{vhost}/topic-permissions", ADMIN, users.topic_permissions),
    ("GET", "/topic-permissions", ADMIN, users.topic_permissions),
    ("GET", "/topic-permissions/{vhost}/{user}", ADMIN, users.topic_permissions_of_user),
    ("PUT", "/topic-permissions/{vhost}/{user}", ADMIN, users.put_topic_permission),
    ("DELETE", "/topic-permissions/{vhost}/{user}", ADMIN, users.delete_topic_permissions),
    ("DELETE", "/topic-permissions/{vhost}/{user}/{exchange}", ADMIN, users.delete_topic_permissions),
    # Health.
    ("GET", "/health/checks/alarms", ANY, node.health_of_alarms),
    ("GET", "/health/checks/local-alarms", ANY, node.health_of_local_alarms),
    ("GET", "/health/checks/port-listener/{port}", ANY, node.health_of_port),
    ("GET", "/health/checks/protocol-listener/{protocol}", ANY, node.health_of_protocol),
    ("GET", "/health/checks/certificate-expiration/{within}/{unit}", ANY, node.health),
    ("GET", "/health/checks/virtual-hosts", ANY, node.health),
    ("GET", "/health/checks/node-is-quorum-critical", ANY, node.health_of_quorum),
    ("GET", "/health/checks/node-is-mirror-sync-critical", ANY, node.health_of_mirrors),
    ("GET", "/healthchecks/node", ANY, node.health),
    ("GET", "/healthchecks/node/{name}", ANY, node.health_of_node),
    ("GET", "/aliveness-test/{vhost}", ANY, node.aliveness),
    # The checks of RabbitMQ 4.  Those that need no authentication are in readiness.py.
    ("GET", "/health/checks/metadata-store/initialized", ANY, node.health),
    ("GET", "/health/checks/metadata-store/initialized/with-data", ANY, readiness.has_data),
    ("GET", LEADERLESS + "/all-vhosts", ANY, readiness.has_leaders),
    ("GET", LEADERLESS + "/all-vhosts/pattern/{pattern}", ANY, readiness.has_leaders),
    ("GET", LEADERLESS + "/vhost/{vhost}", ANY, readiness.has_leaders),
    ("GET", LEADERLESS + "/vhost/{vhost}/pattern/{pattern}", ANY, readiness.has_leaders),
)

# What the nodes of a cluster are asked before these functions run.  Each subject is a method in reports.py.
REPORTS: dict[Endpoint, tuple[str, ...]] = {
    node.overview: ("totals", "tallies"),
    summary.summary: ("totals", "tallies"),
    node.nodes: ("node",),
    node.node: ("node",),
    node.health_of_node: ("node",),
    objects.vhosts: ("tallies",),
    objects.vhost: ("tallies",),
    objects.queues: ("queues",),
    objects.queues_for_flower: ("queues",),
    objects.queue: ("queues", "consumers", "waiting"),
    objects.consumers: ("consumers", "waiting"),
    clients.connections: ("connections",),
    clients.connection: ("connections",),
    clients.connections_of_user: ("connections",),
    clients.close_connection: ("connections",),
    clients.channels_of_connection: ("connections", "channels"),
    clients.channels: ("channels",),
    clients.channel: ("channels",),
}
