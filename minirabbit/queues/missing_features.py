"""The features of RabbitMQ 4.3 and 4.4 that minirabbit lacks.  A client that asks for one is refused, with its name.

An unknown argument or header usually has no effect, as in RabbitMQ.  But a program for these versions relies on the effect:
without its delay, a job would use up all its retries at once.  Their policy keys are refused like all unknown ones.

`OF_A_QUEUE` is a rule of a cluster's replicated log.  Read `check_declaration` (arguments.py) before you add or remove a row.

Source: https://www.rabbitmq.com/docs/quorum-queues, and https://www.rabbitmq.com/docs/limits.
"""

from collections.abc import Mapping
from typing import Any

from minirabbit.errors import PreconditionFailed
from minirabbit.versions import Version

# For each name: the version that brought it, and its feature.
OF_A_QUEUE = {
    "x-delayed-retry-type": ("4.3", "delayed retry"),
    "x-delayed-retry-min": ("4.3", "delayed retry"),
    "x-delayed-retry-max": ("4.3", "delayed retry"),
    "x-consumer-disconnected-timeout": ("4.3", "timeout for disconnected consumers"),
    "x-member-placement-tag": ("4.4", "placement of members"),
    "x-name-prefix": ("4.4", "prefix for the names of queues"),
}
OF_A_CONSUMER = {"x-consumer-timeout": ("4.3", "timeout for a single consumer")}
OF_A_MESSAGE = {"x-opt-delivery-time": ("4.4", "delayed messages")}


def refuse_missing(
    features: Mapping[str, tuple[str, str]], given: Mapping[str, Any], queue: str, virtual_host: str, version: Version
) -> None:
    """Raise PreconditionFailed if the given arguments or headers ask for one of the features, and the version has it."""
    for name, (since, feature) in features.items():
        if name in given and version.is_at_least(since):
            reason = f"minirabbit has no {feature}, which came with RabbitMQ {since}"
            raise PreconditionFailed(f"unsupported '{name}' for queue '{queue}' in vhost '{virtual_host}': {reason}")
