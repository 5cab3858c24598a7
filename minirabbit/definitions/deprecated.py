"""RabbitMQ's deprecated features.  `deprecated_features.permit.NAME = false` denies one, so that a test finds its users.

Only new declarations are refused.  A queue or a policy of an earlier run stays.

Source: the answers of RabbitMQ 4.2.5 with these settings (tests/golden/rabbit/four.py).
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from minirabbit.definitions.policies import BadPolicy
from minirabbit.errors import InternalError

if TYPE_CHECKING:
    from minirabbit.settings.typed_settings import RabbitSettings

TRANSIENT_QUEUES = "transient_nonexcl_queues"
GLOBAL_QOS = "global_qos"
MASTER_LOCATOR = "queue_master_locator"
MIRRORING = "classic_queue_mirroring"

INSTEAD = {
    TRANSIENT_QUEUES: "Declare the queue as durable or as exclusive",
    GLOBAL_QOS: "The prefetch counts for each later consumer, and not for the channel",
    MASTER_LOCATOR: "Leave out x-queue-master-locator",
    MIRRORING: "Use quorum queues",
}
"""The features that can be denied, each with what its user is told."""
DENIED_SINCE_4_3 = (TRANSIENT_QUEUES, GLOBAL_QOS, MASTER_LOCATOR)
"""The features that RabbitMQ 4.3 and later deny unless the settings permit them."""
ABSENT = ("amqp_address_v1", "amqp_filter_set_bug", "ram_node_type")
"""Deprecated features that minirabbit never had, so nothing needs to be refused."""


class Deprecated(InternalError):
    """A client has used a feature that the settings deny.  As in RabbitMQ, its whole connection ends."""


def is_denied(settings: RabbitSettings, feature: str) -> bool:
    """Return whether the settings deny a deprecated feature."""
    return not settings.deprecated_features_permit.get(feature, True)


def refusal_of(feature: str) -> str:
    """Return why a feature is refused.  The first line is RabbitMQ's, because programs look for it."""
    advice = f"The setting deprecated_features.permit.{feature} denies it.  {INSTEAD[feature]}."
    return f"Feature `{feature}` is deprecated.\n{advice}"


def refuse_if_denied(settings: RabbitSettings, feature: str) -> None:
    """Raise Deprecated if the settings deny a feature."""
    if is_denied(settings, feature):
        raise Deprecated(refusal_of(feature))


def check_policy(settings: RabbitSettings, definition: Mapping[str, object]) -> None:
    """Raise BadPolicy if the definition of a new policy uses a feature that the settings deny."""
    if "queue-master-locator" in definition and is_denied(settings, MASTER_LOCATOR):
        raise BadPolicy("use of deprecated queue-master-locator argument is not permitted")
    if "ha-mode" in definition and is_denied(settings, MIRRORING):
        raise BadPolicy(refusal_of(MIRRORING))


def not_enforced(settings: RabbitSettings) -> list[str]:
    """Return the names that the settings deny without effect.  One of them may be misspelled."""
    denied = (name for name in settings.deprecated_features_permit if is_denied(settings, name))
    return [name for name in denied if name not in (*INSTEAD, *ABSENT)]
