"""Policies: settings for all queues and exchanges whose names match a pattern.

    name    pattern    apply-to   priority   definition
    short   ^tmp\\.     queues     0          {"expires": 60000}
    safe    .*         all        -1         {"dead-letter-exchange": "dead"}

One policy at most applies to an object: of those that match, the one with the highest priority.  Definitions are not put
together, so `tmp.a` has no dead-letter exchange above.  If priorities are equal, the name that sorts first wins; in RabbitMQ
that is left to chance.

If a queue type does not support one of a policy's settings, the whole policy does not apply to queues of that type.

queues/rules.py combines the definition with a queue's own arguments; an exchange takes only
`alternate-exchange`.

Source: https://www.rabbitmq.com/docs/policies; the texts of refusals are RabbitMQ's.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from minirabbit.erlang_terms import term
from minirabbit.patterns import compiled, is_found


class BadPolicy(ValueError):
    """A policy is invalid; the text says why."""


# -- what a definition may hold -------------------------------------------------------------------------------------------

Check = Callable[[object], bool]


def text(value: object) -> bool:
    """Whether this is a text."""
    return isinstance(value, str)


def at_least(least: int) -> Check:
    """A check for integers of at least that size."""
    return lambda value: isinstance(value, int) and not isinstance(value, bool) and value >= least


def one_of(*values: object) -> Check:
    """A check for one of these values."""
    return lambda value: value in values and not isinstance(value, bool)


def duration(value: object) -> bool:
    """Whether this is a duration of a stream, such as `7D`."""
    return isinstance(value, str) and re.fullmatch(r"[0-9]+[YMDhms]", value) is not None


SETTINGS: dict[str, tuple[Check, str]] = {
    "alternate-exchange": (text, "is not a valid alternate exchange name"),
    "dead-letter-exchange": (text, "is not a valid dead letter exchange name"),
    "dead-letter-routing-key": (text, "is not a valid dead letter routing key"),
    "dead-letter-strategy": (one_of("at-most-once", "at-least-once"), "is not a valid dead letter strategy"),
    "delivery-limit": (at_least(0), "is not a valid delivery limit"),
    "expires": (at_least(1), "is not a valid queue expiry"),
    "ha-mode": (one_of("all", "exactly", "nodes"), "is not a valid ha-mode value"),
    "ha-params": (lambda _: True, ""),
    "ha-promote-on-failure": (one_of("always", "when-synced"), "is not a valid ha-promote-on-failure value"),
    "ha-promote-on-shutdown": (one_of("always", "when-synced"), "is not a valid ha-promote-on-shutdown value"),
    "ha-sync-batch-size": (at_least(1), "is not a valid ha-sync-batch-size value"),
    "ha-sync-mode": (one_of("manual", "automatic"), "is not a valid ha-sync-mode value"),
    "initial-cluster-size": (at_least(0), "is not a valid cluster size"),
    "max-age": (duration, "is not a valid max age"),
    "max-in-memory-bytes": (at_least(0), "is not a valid maximum memory in bytes"),
    "max-in-memory-length": (at_least(0), "is not a valid maximum memory in bytes"),
    "max-length": (at_least(0), "is not a valid maximum length"),
    "max-length-bytes": (at_least(0), "is not a valid maximum length in bytes"),
    "message-ttl": (at_least(0), "is not a valid message TTL"),
    "overflow": (one_of("drop-head", "reject-publish", "reject-publish-dlx"), "is not a valid overflow value"),
    "queue-leader-locator": (
        one_of("client-local", "balanced", "random", "least-leaders"),
        "is not a valid queue leader locator value",
    ),
    "queue-master-locator": (one_of("client-local", "min-masters", "random"), "invalid queue-master-locator value"),
    "queue-mode": (one_of("default", "lazy"), "is not a valid queue-mode value"),
    "queue-version": (one_of(1, 2), "is not a valid queue-version value"),
    "stream-max-segment-size-bytes": (at_least(0), "is not a valid segment size"),
}
"""The settings of a definition, each with its check and the end of its error text."""

STREAMS = {"initial-cluster-size", "max-age", "stream-max-segment-size-bytes"}
MIRRORS = {name for name in SETTINGS if name.startswith("ha-")}

NOT_FOR: dict[str, set[str]] = {
    "classic": STREAMS | {"dead-letter-strategy", "delivery-limit", "max-in-memory-bytes", "max-in-memory-length"},
    "quorum": STREAMS | MIRRORS | {"queue-master-locator", "queue-mode"},
}
"""By type of queue, the settings that keep a policy from applying."""

APPLY_TO = ("queues", "classic_queues", "quorum_queues", "streams", "exchanges", "all")


def check_definition(definition: object) -> None:
    """Raise BadPolicy if a definition is empty, holds an unknown setting or a wrong value."""
    if not isinstance(definition, Mapping):
        raise BadPolicy(f"definition must be a dictionary: {term(definition)}")
    if not definition:
        raise BadPolicy("no policy provided")
    unknown = [f"{{{term(name)},{term(value)}}}" for name, value in sorted(definition.items()) if name not in SETTINGS]
    if unknown:
        raise BadPolicy(f"[{','.join(unknown)}] are not recognised policy settings")
    for name, value in definition.items():
        allowed, refusal = SETTINGS[name]
        if not allowed(value):
            raise BadPolicy(f"{term(value)} {refusal}")
    if "ha-mode" not in definition and any(name.startswith("ha-") for name in definition):
        raise BadPolicy("ha-mode must be specified to specify ha-params, ha-sync-mode or ha-promote-on-shutdown")


# -- policies -------------------------------------------------------------------------------------------------------------


class Policy:
    """One policy of a virtual host.  `apply_to` is one of `APPLY_TO`."""

    __slots__ = ("apply_to", "definition", "name", "pattern", "priority", "vhost")

    def __init__(
        self,
        vhost: str,
        name: str,
        pattern: str,
        definition: Mapping[str, object],
        priority: float = 0,
        apply_to: str = "all",
    ) -> None:
        self.vhost = vhost
        self.name = name
        self.pattern = pattern
        self.definition = definition
        self.priority = priority
        self.apply_to = apply_to

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Policy) and all(getattr(self, name) == getattr(other, name) for name in self.__slots__)

    __hash__ = None  # type: ignore[assignment]

    def check(self) -> None:
        """Raise BadPolicy if one of the values is wrong."""
        if not isinstance(self.priority, int | float) or isinstance(self.priority, bool):
            raise BadPolicy(f"priority should be a number, actually was {term(self.priority)}")
        if not isinstance(self.pattern, str):
            raise BadPolicy(f"pattern should be a binary but was {term(self.pattern)}")
        try:
            compiled(self.pattern)
        except re.error as error:
            reason = f'{{"{error.msg}",{error.pos or 0}}}'
            raise BadPolicy(f"pattern should be regular expression but is invalid: {reason}") from None
        if self.apply_to not in APPLY_TO:
            choices = ", ".join(f"'{choice}'" for choice in APPLY_TO[:-1])
            raise BadPolicy(f"apply-to '{self.apply_to}' unrecognised; should be one of: {choices}, or 'all'")
        check_definition(self.definition)

    def applies_to_queue(self, name: str, kind: str) -> bool:
        """Whether the policy matches a queue of this type, classic or quorum."""
        return (
            self.apply_to in ("all", "queues", f"{kind}_queues")
            and NOT_FOR[kind].isdisjoint(self.definition)
            and is_found(self.pattern, name)
        )

    def applies_to_exchange(self, name: str) -> bool:
        """Whether the policy matches an exchange."""
        return self.apply_to in ("all", "exchanges") and is_found(self.pattern, name)


class Policies:
    """The policies of all virtual hosts."""

    def __init__(self) -> None:
        self._by_vhost: dict[str, list[Policy]] = {}  # the strongest first

    def put(self, policy: Policy) -> None:
        """Add a policy, or replace the one of that name.  Raises BadPolicy."""
        policy.check()
        others = [other for other in self.of(policy.vhost) if other.name != policy.name]
        self._by_vhost[policy.vhost] = sorted([*others, policy], key=lambda each: (-each.priority, each.name))

    def remove(self, vhost: str, name: str) -> bool:
        """Remove a policy; False if there is none."""
        before = self.of(vhost)
        self._by_vhost[vhost] = [policy for policy in before if policy.name != name]
        return len(self._by_vhost[vhost]) < len(before)

    def of(self, vhost: str) -> list[Policy]:
        """The policies of a virtual host, the strongest first."""
        return list(self._by_vhost.get(vhost, ()))

    def for_queue(self, vhost: str, name: str, kind: str = "classic") -> Policy | None:
        """The one policy that applies to a queue."""
        return next((each for each in self._by_vhost.get(vhost, ()) if each.applies_to_queue(name, kind)), None)

    def for_exchange(self, vhost: str, name: str) -> Policy | None:
        """The one policy that applies to an exchange."""
        return next((each for each in self._by_vhost.get(vhost, ()) if each.applies_to_exchange(name)), None)
