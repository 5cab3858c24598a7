"""Import and export of a broker's definitions.  The document itself is described in document.py.

An import adds and changes, and deletes nothing.  Queues and exchanges that exist stay as they are, even if the document
declares them otherwise; users, permissions, policies and parameters are replaced.

Errors in the document itself (a missing field, an unknown virtual host, invalid queue arguments) are found before
anything changes.  If an entry fails because of the broker's state (a limit is reached), the entries before it stay
applied.
"""

from collections.abc import Callable, Iterator, Mapping
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from minirabbit.definitions.access import Permission, TopicPermission, check_hash, check_limits, check_patterns
from minirabbit.definitions.document import BadDefinitions, DefinitionFiles, Item, document_of, items_of, items_of_files
from minirabbit.definitions.parameters import COMPONENTS, VHOST_LIMITS
from minirabbit.definitions.policies import OPERATOR_POLICY, BadPolicy, Policy, check_matchable, settings_in
from minirabbit.errors import TEXT_MAX, AmqpError, PreconditionFailed
from minirabbit.queues.arguments import check_declaration, default_type_of
from minirabbit.routing.exchanges import PREDECLARED, Exchange
from minirabbit.routing.routes import KINDS
from minirabbit.versions import Version
from minirabbit.wire.types import Timestamp

if TYPE_CHECKING:
    from minirabbit.definitions.access import User
    from minirabbit.definitions.catalog import Catalog
    from minirabbit.virtual_host import VirtualHost

Value = dict[str, Any]

DIGEST = "imported_definition_hash_value"
"""The global parameter that remembers which files were loaded last.  It is never shown: the files may hold passwords."""
NO_PLUGINS = ".  There are no plugins here: remove the entry, or choose another type"
NO_DEFAULTS = ".  With load_definitions the default user and virtual host are not created: declare them in the file"


# -- into the broker ------------------------------------------------------------------------------------------------------


def import_definitions(broker: Catalog, document: Any, vhost: str | None = None) -> list[str]:
    """Apply a document, whole or into one virtual host.  Raises BadDefinitions.

    document   parsed JSON, or the `DefinitionFiles` of a start

    Returns one line for each entry that was left out or has no effect here, with the reason.
    """
    items = items_of_files(document) if isinstance(document, DefinitionFiles) else items_of(document, vhost)
    check_policy_patterns(items)
    with broker.batching_policies():
        if isinstance(document, DefinitionFiles):
            return import_files(broker, items, document.digest)
        return import_items(broker, items)


def import_files(broker: Catalog, items: list[Item], digest: str) -> list[str]:
    """Apply the entries of `load_definitions`, unless `digest` says that these files were the last ones loaded."""
    if digest and broker.global_parameters.get(DIGEST) == digest:
        return []
    left_out = import_items(broker, items, NO_DEFAULTS)
    if digest:
        broker.put_global_parameter(DIGEST, digest)
    elif DIGEST in broker.global_parameters:
        broker.delete_global_parameter(DIGEST)
    return left_out


def import_items(broker: Catalog, items: list[Item], hint: str = "") -> list[str]:
    """Check all entries, and then apply them.  `hint` ends the error about a missing user or virtual host."""
    left_out = []
    for item in checked(broker, items, hint):
        try:
            reason = APPLY[item.section](broker, item.value)
        except (AmqpError, ValueError) as error:
            raise BadDefinitions(f"{item.where}: {_explanation(error)}") from error
        if reason:
            left_out.append(f"{item.where}: {reason}")
    return left_out


def _is_first_limit(broker: Catalog, item: Item) -> bool:
    """Return whether an entry gives limits to a virtual host that has none.

    Such an entry is applied last.  An export may hold more queues than its own limit allows, if they are older than it.
    """
    value = item.value
    if value.get("component") != VHOST_LIMITS:
        return False
    return (VHOST_LIMITS, value["vhost"], value["name"]) not in broker.parameters


def checked(broker: Catalog, items: list[Item], hint: str = "") -> list[Item]:
    """Return the entries in the order in which they are applied.  Raises BadDefinitions if one is invalid."""
    # An entry may refer to a virtual host or a user that exists, or that this document creates.
    vhosts = set(broker.virtual_hosts)
    users = set(broker.users.by_name)
    for item in items:
        if item.section == "vhosts":
            vhosts.add(item.value["name"])
        elif item.section == "users":
            users.add(item.value["name"])

    for item in items:
        _, where, value = item
        if "vhost" in value and value["vhost"] not in vhosts:
            raise BadDefinitions(f"{where}: there is no virtual host '{value['vhost']}'{hint}")
        if "user" in value and value["user"] not in users:
            raise BadDefinitions(f"{where}: there is no user '{value['user']}'{hint}")
        check_item(item, broker.version)

    first_limits = [item for item in items if _is_first_limit(broker, item)]
    others = [item for item in items if not _is_first_limit(broker, item)]
    return others + first_limits


def check_item(item: Item, version: Version) -> None:
    """Raise BadDefinitions if an entry is invalid in any broker of this version."""
    section, where, value = item
    try:
        if section == "users":
            check_hash(value["name"], value["password_hash"], value["hashing_algorithm"])
            check_limits(value["limits"] or {})
        elif section == "permissions":
            check_patterns(_permission(value))
        elif section == "topic_permissions":
            check_patterns(TopicPermission(value["write"], value["read"]))
        elif section == "policies":
            policy_of(value).check(settings_in(version))
        elif section == "parameters" and value["component"] in COMPONENTS:
            check_value = COMPONENTS[value["component"]]
            check_value(value["vhost"], value["name"], value["value"] or {})
        elif section == "exchanges" and value["type"] not in KINDS:
            raise BadDefinitions(f"unknown exchange type '{value['type']}'{NO_PLUGINS}")
        elif section == "queues":
            lasting = {"durable": value["durable"], "auto_delete": value["auto_delete"]}
            check_declaration(value["name"], value["vhost"], value["arguments"], **lasting, version=version)
    except (AmqpError, ValueError) as error:
        raise BadDefinitions(f"{where}: {_explanation(error)}") from error


def check_policy_patterns(items: list[Item]) -> None:
    """Raise BadDefinitions if `check_matchable` refuses a policy or an operator policy of a new import."""
    for section, where, value in items:
        is_operator_policy = section == "parameters" and value["component"] == OPERATOR_POLICY
        try:
            if section == "policies":
                check_matchable(value["pattern"])
            elif is_operator_policy and isinstance(value["value"], Mapping):
                check_matchable(value["value"].get("pattern"))
        except BadPolicy as error:
            raise BadDefinitions(f"{where}: {error}") from error


def _explanation(error: Exception) -> str:
    return error.explanation if isinstance(error, AmqpError) else str(error)


def _permission(value: Value) -> Permission:
    return Permission(value["configure"], value["write"], value["read"])


def policy_of(value: Value) -> Policy:
    """Return the policy that an entry of the section `policies` describes."""
    return Policy(
        value["vhost"], value["name"], value["pattern"], value["definition"], value["priority"], value["apply-to"]
    )


def _put_policy(broker: Catalog, value: Value) -> None:
    """Set a policy, if it is new: a change costs a pass over all queues and exchanges of the virtual host."""
    policy = policy_of(value)
    of_same_name = [each for each in broker.policies.of(policy.vhost) if each.name == policy.name]
    if policy not in of_same_name:
        broker.put_policy(policy)


def _put_user(broker: Catalog, value: Value) -> None:
    broker.put_user(
        value["name"],
        password=value["password"],
        tags=value["tags"],
        password_hash=value["password_hash"],
        hashing=value["hashing_algorithm"],
        limits=value["limits"],
    )


def _put_vhost(broker: Catalog, value: Value) -> str:
    given = {name: value[name] for name in ("description", "tags", "default_queue_type") if value[name]}
    metadata = {**value["metadata"], **given}
    reason = ""
    try:
        default_type_of(metadata)
    except PreconditionFailed:
        unknown_type = metadata.pop("default_queue_type")
        reason = f"default_queue_type '{unknown_type}' is left out: it must be classic or quorum"
    broker.add_virtual_host(value["name"], metadata)
    return reason


def _put_parameter(broker: Catalog, value: Value) -> str:
    component = value["component"]
    vhost = value["vhost"]
    name = value["name"]
    if component not in COMPONENTS:
        broker.put_parameter(component, vhost, name, value["value"])
        return f"kept without effect: there is no plugin for '{component}' here"
    broker.put_parameter(component, vhost, name, value["value"] or {})  # `rabbitmqctl` writes an empty table as []
    return ""


def _put_permission(broker: Catalog, value: Value) -> None:
    broker.put_permission(value["user"], value["vhost"], _permission(value))


def _put_topic_permission(broker: Catalog, value: Value) -> None:
    permission = TopicPermission(value["write"], value["read"])
    broker.put_topic_permission(value["user"], value["vhost"], value["exchange"], permission)


def _name_error(name: str) -> str:
    """Return why no client could declare a queue or exchange of this name, or "" if one could."""
    if not name or name.startswith("amq."):
        return "the name is reserved"
    return "" if fits_short_string(name) else f"AMQP allows no name of more than {TEXT_MAX} octets"


def fits_short_string(text: str) -> bool:
    """Return whether a method of AMQP can hold this name or routing key."""
    return len(text.encode("utf-8", "surrogateescape")) <= TEXT_MAX


def _declare_exchange(broker: Catalog, value: Value) -> str:
    host = broker.virtual_hosts[value["vhost"]]
    name = value["name"]
    if reason := _name_error(name):
        return reason
    if name not in host.routing.exchanges:
        settings = {field: value[field] for field in ("durable", "auto_delete", "internal", "arguments")}
        host.declare_exchange(name, value["type"], **settings)
    return ""


def _declare_queue(broker: Catalog, value: Value) -> str:
    host = broker.virtual_hosts[value["vhost"]]
    name = value["name"]
    if reason := _name_error(name):
        return reason
    if name not in host.queues:
        settings = {field: value[field] for field in ("durable", "auto_delete", "arguments")}
        host.declare_queue(None, name, **settings)
    return ""


def _bind(broker: Catalog, value: Value) -> str:
    host = broker.virtual_hosts[value["vhost"]]
    source = value["source"]
    destination = value["destination"]
    to_queue = value["destination_type"] == "queue"

    if not source:
        return "the default exchange reaches each queue without a binding"
    if not fits_short_string(value["routing_key"]):
        return f"AMQP allows no routing key of more than {TEXT_MAX} octets"
    if source not in host.routing.exchanges:
        return f"there is no exchange '{source}'"
    destinations = host.queues if to_queue else host.routing.exchanges
    if destination not in destinations:
        return f"there is no {value['destination_type']} '{destination}'"

    if to_queue:
        host.bind_queue(None, destination, source, value["routing_key"], value["arguments"])
    else:
        host.bind_exchange(source, destination, value["routing_key"], value["arguments"])
    return ""


APPLY: dict[str, Callable[[Catalog, Value], str | None]] = {
    "users": _put_user,
    "vhosts": _put_vhost,
    "permissions": _put_permission,
    "topic_permissions": _put_topic_permission,
    "exchanges": _declare_exchange,
    "global_parameters": lambda broker, value: broker.put_global_parameter(value["name"], value["value"]),
    "policies": _put_policy,
    "parameters": _put_parameter,
    "queues": _declare_queue,
    "bindings": _bind,
}
"""The function that applies an entry of each section.  If the entry has no full effect, it returns the reason."""


# -- out of the broker ----------------------------------------------------------------------------------------------------


def export_definitions(broker: Catalog, vhost: str | None = None) -> dict[str, Any]:
    """The document of the whole broker, or of one virtual host.

    Predeclared exchanges are left out, because every broker has them.  Exclusive queues and their bindings are left
    out, because they belong to one connection.
    """
    hosts = list(broker.virtual_hosts.values()) if vhost is None else [broker.virtual_hosts[vhost]]
    users = broker.users.by_name.values()
    return document_of(
        {
            "users": map(user_entry, users),
            "vhosts": map(_vhost, hosts),
            "permissions": (
                {"user": user.name, "vhost": name, **permission._asdict()}
                for user in users
                for name, permission in user.permissions.items()
            ),
            "topic_permissions": (
                {"user": user.name, "vhost": name, "exchange": exchange, **permission._asdict()}
                for user in users
                for (name, exchange), permission in user.topic_permissions.items()
            ),
            "parameters": (
                {"value": value, "vhost": name, "component": component, "name": parameter}
                for (component, name, parameter), value in broker.parameters.items()
            ),
            "global_parameters": global_parameter_entries(broker),
            "policies": (policy_entry(policy) for host in hosts for policy in broker.policies.of(host.name)),
            "queues": (entry for host in hosts for entry in _queues(host)),
            "exchanges": (entry for host in hosts for entry in _exchanges(host)),
            "bindings": (entry for host in hosts for entry in _bindings(host)),
        },
        vhost,
        broker.version.reported,
    )


def global_parameter_entries(broker: Catalog) -> list[Value]:
    """Return the global parameters as documents and the API show them."""
    return [{"name": name, "value": value} for name, value in broker.global_parameters.items() if name != DIGEST]


def user_entry(user: User) -> Value:
    """Return a user as documents and the API show it."""
    return {
        "name": user.name,
        "password_hash": user.password_hash,
        "hashing_algorithm": user.hashing,
        "tags": list(user.tags),
        "limits": dict(user.limits),
    }


def _vhost(host: VirtualHost) -> Value:
    """Return the entry of a virtual host.  Its metadata are in it twice: as fields, and as one table."""
    fields = {key: value for key, value in host.metadata.items() if key != "name"}
    return {"name": host.name, **fields, "metadata": dict(host.metadata)}


def policy_entry(policy: Policy) -> Value:
    """Return a policy as documents and the API show it."""
    return {
        "vhost": policy.vhost,
        "name": policy.name,
        "pattern": policy.pattern,
        "apply-to": policy.apply_to,
        "definition": dict(policy.definition),
        "priority": policy.priority,
    }


def _queues(host: VirtualHost) -> Iterator[Value]:
    for queue in host.queues.values():
        if queue.owner is None:
            # Without its type, a classic queue would get the default type that holds at the time of the import.
            arguments = {**queue.arguments, "x-queue-type": queue.kind}
            yield {
                "name": queue.name,
                "vhost": host.name,
                "durable": queue.durable,
                "auto_delete": queue.auto_delete,
                "arguments": as_json(arguments),
            }


def _exchanges(host: VirtualHost) -> Iterator[Value]:
    for exchange in host.routing.exchanges.values():
        if exchange.name not in PREDECLARED:
            yield {
                "name": exchange.name,
                "vhost": host.name,
                "type": exchange.kind,
                "durable": exchange.durable,
                "auto_delete": exchange.auto_delete,
                "internal": exchange.internal,
                "arguments": as_json(exchange.arguments),
            }


def _bindings(host: VirtualHost) -> Iterator[Value]:
    for binding in host.routing.bindings():
        destination = binding.destination
        is_exclusive = not isinstance(destination, Exchange) and destination.owner is not None
        if binding.source.name and not is_exclusive:
            yield {
                "source": binding.source.name,
                "vhost": host.name,
                "destination": destination.name,
                "destination_type": "queue" if binding.to_queue else "exchange",
                "routing_key": binding.key,
                "arguments": as_json(binding.arguments),
            }


def as_json(value: Any) -> Any:
    """A value of a field table as JSON can hold it: bytes become text, and a decimal a number."""
    if isinstance(value, Mapping):
        return {name: as_json(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return [as_json(inner) for inner in value]
    if isinstance(value, bytes):
        return value.decode("utf-8", "replace")
    if isinstance(value, Timestamp) and value >= 2**63:  # an import would read an integer, which cannot be so large
        return str(value)
    return float(value) if isinstance(value, Decimal) else value
