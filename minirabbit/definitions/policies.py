"""Policies: settings for all queues and exchanges whose names match a pattern.

    name    pattern    apply-to   priority   definition
    short   ^tmp\\.     queues     0          {"expires": 60000}
    safe    .*         all        -1         {"dead-letter-exchange": "dead"}

One policy at most applies to an object: of those that match, the one with the highest priority.  Definitions are not put
together, so `tmp.a` has no dead-letter exchange above.  If priorities are equal, the name that sorts first wins; in RabbitMQ
that is left to chance.

If a queue type does not support one of a policy's settings, the whole policy does not apply to queues of that type.

An operator policy sets limits that the users of a virtual host cannot raise.  One of them at most applies to a queue, beside
its ordinary policy, and `merged` puts the two together.  queues/rules.py combines the result with the queue's own
arguments.  An exchange takes only `alternate-exchange`.

Source: https://www.rabbitmq.com/docs/policies; the texts of refusals are RabbitMQ's.
"""

import logging
import re
from bisect import insort
from collections.abc import Callable, Collection, Mapping
from typing import Any

from minirabbit.queues.arguments import WITH_EFFECT
from minirabbit.versions import Version
from minirabbit.wire.erlang_terms import term
from serving.regex.patterns import compiled, finder

logger = logging.getLogger("minirabbit")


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
    "consumer-timeout": (at_least(0), "is not a valid consumer timeout"),
    "dead-letter-exchange": (text, "is not a valid dead letter exchange name"),
    "dead-letter-routing-key": (text, "is not a valid dead letter routing key"),
    "dead-letter-strategy": (one_of("at-most-once", "at-least-once"), "is not a valid dead letter strategy"),
    "delivery-limit": (at_least(-(2**63)), "is not a valid delivery limit"),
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
    "stream-filter-size-bytes": (one_of(*range(16, 256)), "is not a valid filter size. Valid range is 16-255"),
    "stream-max-segment-size-bytes": (at_least(0), "is not a valid segment size"),
    "target-group-size": (at_least(1), "is not a valid qq target count value"),
}
"""The settings of a definition, each with its check and the end of its error text."""

STREAMS = {"initial-cluster-size", "max-age", "stream-max-segment-size-bytes"}
MIRRORS = {name for name in SETTINGS if name.startswith("ha-")}

QUORUM_ONLY = {
    "dead-letter-strategy",
    "delivery-limit",
    "max-in-memory-bytes",
    "max-in-memory-length",
    "queue-leader-locator",
    "target-group-size",
}

NOT_FOR: dict[str, set[str]] = {
    "classic": STREAMS | QUORUM_ONLY,
    "quorum": STREAMS | MIRRORS | {"queue-master-locator", "queue-mode"},
}
"""By type of queue, the settings that keep a policy from applying."""

APPLY_TO = ("queues", "classic_queues", "quorum_queues", "streams", "exchanges", "all")

OPERATOR_POLICY = "operator_policy"
"""RabbitMQ keeps and exports operator policies as the runtime parameters of this component."""


def operator_wins(value: object, of_operator: object) -> object:
    """Return the operator's value of a setting that both policies have."""
    return of_operator


def stricter_limit(limit: int, of_operator: int) -> int:
    """Return the smaller of two delivery limits.  A negative one means no limit, so any other wins over it."""
    if limit < 0 or of_operator < 0:
        return max(limit, of_operator)
    return min(limit, of_operator)


OPERATOR_SETTINGS: dict[str, Callable[[Any, Any], object]] = {
    "delivery-limit": stricter_limit,
    "expires": min,
    "ha-mode": operator_wins,  # RabbitMQ chooses the mode with more mirrors; one node has none
    "ha-params": operator_wins,
    "ha-sync-mode": operator_wins,
    "max-in-memory-bytes": min,
    "max-in-memory-length": min,
    "max-length": min,
    "max-length-bytes": min,
    "message-ttl": min,
    "overflow": operator_wins,
    "queue-version": operator_wins,
    "target-group-size": max,
}
"""The settings that an operator policy may have.  The function chooses a value if the ordinary policy has one too."""


def settings_in(version: Version) -> Collection[str]:
    """Return the settings that a new policy may have in this version of RabbitMQ."""
    return SETTINGS if version.has_mirroring else SETTINGS.keys() - MIRRORS


def check_definition(definition: object, known: Collection[str] = SETTINGS) -> None:
    """Raise BadPolicy if a definition is empty, or holds a wrong value or a setting that is not in `known`."""
    if not isinstance(definition, Mapping):
        raise BadPolicy(f"definition must be a dictionary: {term(definition)}")
    if not definition:
        raise BadPolicy("no policy provided")

    unknown = [f"{{{term(name)},{term(value)}}}" for name, value in sorted(definition.items()) if name not in known]
    if unknown:
        is_retry = any(name.startswith("delayed-retry") for name in definition)
        hint = ": minirabbit has no delayed retry, which came with RabbitMQ 4.3" if is_retry else ""
        raise BadPolicy(f"[{','.join(unknown)}] are not recognised policy settings{hint}")

    for name, value in definition.items():
        allowed, refusal = SETTINGS[name]
        if not allowed(value):
            raise BadPolicy(f"{term(value)} {refusal}")
    if "ha-mode" not in definition and any(name.startswith("ha-") for name in definition):
        raise BadPolicy("ha-mode must be specified to specify ha-params, ha-sync-mode or ha-promote-on-shutdown")


# -- policies -------------------------------------------------------------------------------------------------------------


class Policy:
    """One policy of a virtual host.  `apply_to` is one of `APPLY_TO`."""

    __slots__ = ("_finder", "apply_to", "definition", "name", "pattern", "priority", "vhost")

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
        self._finder: Callable[[str], object] | None = None

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Policy):
            return False
        fields = [name for name in self.__slots__ if name != "_finder"]
        return all(getattr(self, name) == getattr(other, name) for name in fields)

    __hash__ = None  # type: ignore[assignment]

    def check(self, known: Collection[str] = SETTINGS) -> None:
        """Raise BadPolicy if one of the values is wrong, or if the definition has a setting that is not in `known`."""
        if not isinstance(self.priority, int | float) or isinstance(self.priority, bool):
            raise BadPolicy(f"priority should be a number, actually was {term(self.priority)}")
        if not isinstance(self.pattern, str):
            raise BadPolicy(f"pattern should be a binary but was {term(self.pattern)}")
        try:
            compiled(self.pattern)
        except re.error as error:
            raise _bad_pattern(error) from None
        if self.apply_to not in APPLY_TO:
            choices = ", ".join(f"'{choice}'" for choice in APPLY_TO[:-1])
            raise BadPolicy(f"apply-to '{self.apply_to}' unrecognised; should be one of: {choices}, or 'all'")
        check_definition(self.definition, known)

    def applies_to_queue(self, name: str, kind: str) -> bool:
        """Whether the policy matches a queue of this type, classic or quorum."""
        return (
            self.apply_to in ("all", "queues", f"{kind}_queues")
            and NOT_FOR[kind].isdisjoint(self.definition)
            and self._matches(name)
        )

    def applies_to_exchange(self, name: str) -> bool:
        """Whether the policy matches an exchange."""
        return self.apply_to in ("all", "exchanges") and self._matches(name)

    def _matches(self, name: str) -> bool:
        """Whether the pattern is found in a name.  Each policy keeps its finder, since a cache may be too small for all."""
        if self._finder is None:
            self._finder = finder(self.pattern)
        return bool(self._finder(name))


def check_matchable(pattern: object) -> None:
    """Raise BadPolicy if a pattern is a text that `finder` cannot read, even if it compiles.

    Call this before a policy is stored or proposed.  It is no part of `Policy.check`, which also runs for the entries in
    a cluster's log: an old import must have the same effect each time that it is applied.
    """
    if not isinstance(pattern, str):
        return  # `Policy.check` refuses it
    try:
        finder(pattern)
    except re.error as error:
        raise _bad_pattern(error) from None


def _bad_pattern(error: re.error) -> BadPolicy:
    reason = f'{{"{error.msg}",{error.pos or 0}}}'
    return BadPolicy(f"pattern should be regular expression but is invalid: {reason}")


def operator_policy_of(vhost: str, name: str, value: object) -> Policy:
    """Return the operator policy that the value of a runtime parameter describes.  Raises BadPolicy."""
    if not isinstance(value, Mapping) or "pattern" not in value:
        raise BadPolicy(f"an operator policy must be a dictionary with a pattern and a definition: {term(value)}")
    policy = Policy(
        vhost,
        name,
        value["pattern"],
        value.get("definition", {}),
        value.get("priority", 0),
        value.get("apply-to", "all"),
    )
    policy.check(OPERATOR_SETTINGS)
    return policy


def merged(policy: Policy | None, operator_policy: Policy | None) -> dict[str, object]:
    """Return the definition that results from a queue's policy and its operator policy.  Either may be missing."""
    definition = dict(policy.definition) if policy else {}
    if operator_policy is not None:
        for name, value in operator_policy.definition.items():
            choose = OPERATOR_SETTINGS[name]
            definition[name] = choose(definition.get(name, value), value)
    return definition


class Policies:
    """The policies of all virtual hosts."""

    def __init__(self) -> None:
        self._by_vhost: dict[str, list[Policy]] = {}  # the strongest first

    def put(self, policy: Policy) -> None:
        """Add a policy, or replace the one of that name.  The log names its settings without effect.  Raises BadPolicy."""
        policy.check()
        names = [name for name in policy.definition if f"x-{name}" not in WITH_EFFECT and name != "alternate-exchange"]
        if names:
            logger.info(
                "Without effect here, for the policy %r in vhost %r: %s", policy.name, policy.vhost, ", ".join(names)
            )
        if "ha-mode" in policy.definition:
            logger.info(
                "Classic queues have no mirrors.  For copies on other nodes, declare a quorum queue in a cluster"
            )

        policies = [other for other in self.of(policy.vhost) if other.name != policy.name]
        insort(policies, policy, key=lambda each: (-each.priority, each.name))
        self._by_vhost[policy.vhost] = policies

    def remove(self, vhost: str, name: str) -> bool:
        """Remove a policy; False if there is none."""
        before = self.of(vhost)
        remaining = [policy for policy in before if policy.name != name]
        if remaining:
            self._by_vhost[vhost] = remaining
        else:
            self._by_vhost.pop(vhost, None)
        return len(remaining) < len(before)

    def of(self, vhost: str) -> list[Policy]:
        """The policies of a virtual host, the strongest first."""
        return list(self._by_vhost.get(vhost, ()))

    def for_queue(self, vhost: str, name: str, kind: str = "classic") -> Policy | None:
        """The one policy that applies to a queue."""
        return next((each for each in self._by_vhost.get(vhost, ()) if each.applies_to_queue(name, kind)), None)

    def for_exchange(self, vhost: str, name: str) -> Policy | None:
        """The one policy that applies to an exchange."""
        return next((each for each in self._by_vhost.get(vhost, ()) if each.applies_to_exchange(name)), None)
