"""Runtime parameters: named values in a virtual host, each of which belongs to a component of RabbitMQ.

    component         name      value
    vhost-limits      limits    {"max-queues": 100, "max-connections": 10}
    operator_policy   any       {"pattern": ".", "definition": {"max-length": 1000}}
    shovel, ...       any       kept and exported, but these plugins do not exist here

The management API and the files of definitions both check a parameter here, so a limit that is accepted is enforced.

Source: https://www.rabbitmq.com/docs/parameters.
"""

from collections.abc import Callable
from typing import Any

from minirabbit.definitions.access import check_limits
from minirabbit.definitions.policies import OPERATOR_POLICY, operator_policy_of
from minirabbit.wire.erlang_terms import term

VHOST_LIMITS = "vhost-limits"
LIMITS_NAME = "limits"
"""The component and the name of the parameter that holds the limits of a virtual host."""
LIMITS = ("max-connections", "max-queues")


class BadParameter(ValueError):
    """A runtime parameter is invalid; the text says why."""


def check_vhost_limits(vhost: str, name: str, value: Any) -> None:
    """Raise BadParameter if this cannot be the parameter with the limits of a virtual host."""
    if name != LIMITS_NAME:
        raise BadParameter(f"the parameter of {VHOST_LIMITS} must have the name '{LIMITS_NAME}'")
    if not isinstance(value, dict):
        raise BadParameter(f"{name} should be a dictionary, actually was {term(value)}")
    try:
        check_limits(value, LIMITS, name)
    except ValueError as error:
        raise BadParameter(str(error)) from None


COMPONENTS: dict[str, Callable[[str, str, Any], object]] = {
    VHOST_LIMITS: check_vhost_limits,
    OPERATOR_POLICY: operator_policy_of,
}
"""The components that have an effect here, each with its check: (virtual host, name, value).  It raises ValueError."""
