"""Queues and properties for the tests of routing."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class NamedQueue:
    name: str


@dataclass
class RoutingProperties:
    """What routing looks at in the properties of a message."""

    headers: dict[str, object] = field(default_factory=dict)
    message_id: str | None = None
    correlation_id: str | None = None
    timestamp: int | None = None


PLAIN = RoutingProperties()
