"""API routes for what an operator sets: limits of virtual hosts and users, operator policies, and runtime parameters."""

from collections.abc import Iterator
from typing import Any

from minirabbit.definitions.access import check_limits
from minirabbit.definitions.parameters import COMPONENTS, LIMITS_NAME, BadParameter, check_vhost_limits
from minirabbit.definitions.policies import OPERATOR_POLICY, check_matchable
from minirabbit.definitions.transfer import DIGEST, global_parameter_entries
from minirabbit.management import node
from minirabbit.management.call import Call, bad_request, not_found
from minirabbit.management.objects import DONE, answer_created, find_named
from minirabbit.management.slow_patterns import check_policy
from minirabbit.management.users import user_of
from minirabbit.management.views import View, policy_view

# -- runtime parameters ---------------------------------------------------------------------------------------------------


def parameter(call: Call) -> View:
    """GET one runtime parameter."""
    return find_named(node.parameters(call), call["name"])


def put_parameter(call: Call) -> int:
    """Set a runtime parameter of a component that has an effect here."""
    call.host  # noqa: B018  a user without access is refused before its body is examined
    (value,) = call.need(("value",))
    return store(call, call["component"], call["name"], value)


def delete_parameter(call: Call) -> int:
    """Remove a runtime parameter."""
    return remove(call, call["component"], call["name"])


def store(call: Call, component: str, name: str, value: Any) -> int:
    """Check and set a parameter in the virtual host of the path.  Return 201 if it is new, or else 204."""
    vhost = call.host.name
    if component not in COMPONENTS:
        raise BadParameter(f"component {component} not found")
    call.check_may_change(component)
    if component == OPERATOR_POLICY:
        check_policy(call, vhost, value)
    check_value = COMPONENTS[component]
    check_value(vhost, name, value)
    if component == OPERATOR_POLICY:
        check_matchable(value["pattern"])
    was_there = (component, vhost, name) in call.broker.parameters
    call.change("put_parameter", component, vhost, name, value)
    return answer_created(was_there)


def remove(call: Call, component: str, name: str) -> int:
    """Remove a parameter from the virtual host of the path."""
    call.check_may_change(component)
    if (component, call.host.name, name) not in call.broker.parameters:
        raise not_found()
    call.change("delete_parameter", component, call.host.name, name)
    return DONE


def global_parameter(call: Call) -> View:
    """GET one global parameter."""
    return find_named(global_parameter_entries(call.broker), call["name"])


def put_global_parameter(call: Call) -> int:
    """Set a global parameter."""
    (value,) = call.need(("value",))
    if call["name"] == DIGEST:
        raise bad_request("only the server sets this parameter")
    was_there = call["name"] in call.broker.global_parameters
    call.change("put_global_parameter", call["name"], value)
    return answer_created(was_there)


def delete_global_parameter(call: Call) -> int:
    """Remove a global parameter."""
    call.change("delete_global_parameter", global_parameter(call)["name"])
    return DONE


# -- operator policies ----------------------------------------------------------------------------------------------------


def operator_policies(call: Call) -> Iterator[View]:
    """GET /api/operator-policies."""
    for host in call.hosts():
        yield from map(policy_view, call.broker.operator_policies.of(host.name))


def operator_policy(call: Call) -> View:
    """GET one operator policy."""
    return find_named(operator_policies(call), call["name"])


def put_operator_policy(call: Call) -> int:
    """Set an operator policy."""
    pattern, definition = call.need(("pattern", "definition"))
    priority = call.body.get("priority", 0)
    apply_to = call.body.get("apply-to", "all")
    value = {"pattern": pattern, "definition": definition, "priority": priority, "apply-to": apply_to}
    return store(call, OPERATOR_POLICY, call["name"], value)


def delete_operator_policy(call: Call) -> int:
    """Remove an operator policy."""
    return remove(call, OPERATOR_POLICY, call["name"])


# -- limits ---------------------------------------------------------------------------------------------------------------


def put_vhost_limit(call: Call) -> int:
    """Set `max-queues` or `max-connections` of a virtual host."""
    (value,) = call.need(("value",))
    check_vhost_limits(call.host.name, LIMITS_NAME, {call["name"]: value})
    call.change("set_vhost_limit", call.host.name, call["name"], value)
    return DONE


def delete_vhost_limit(call: Call) -> int:
    """Remove one limit of a virtual host."""
    call.change("set_vhost_limit", call.host.name, call["name"], None)
    return DONE


def user_limits(call: Call) -> list[View]:
    """GET /api/user-limits.  Without the tag monitoring, a user sees only its own."""
    users = [user_of(call)] if "user" in call.request.match_info else call.broker.users.by_name.values()
    return [
        {"user": user.name, "value": dict(user.limits)} for user in users if user.limits and call.may_watch(user.name)
    ]


def put_user_limit(call: Call) -> int:
    """Set `max-connections` or `max-channels` of a user."""
    (value,) = call.need(("value",))
    user = user_of(call)
    check_limits({call["name"]: value})
    call.change("set_user_limit", user.name, call["name"], value)
    return DONE


def delete_user_limit(call: Call) -> int:
    """Remove one limit of a user."""
    call.change("set_user_limit", user_of(call).name, call["name"], None)
    return DONE
