"""The service's JSON for verdicts and rules."""

from collections.abc import Sequence
from typing import Any

from ..decision import Decision
from ..matching.policies import Policy, Rule
from ..matching.verdicts import Verdict
from ..stores.failing import ON_FAILURE, Blind, Local


def described(verdict: Verdict, silent: Sequence[str] = ()) -> dict[str, Any]:
    """Return a verdict for JSON: the strictest policy's numbers at the top level, and each policy's under "limits".

    silent    rules that could not count the request, because it lacks what they count by (`Query.silent`)
    """
    values: dict[str, Any] = {"allowed": verdict.allowed}
    if verdict.policy is not None and verdict.decision is not None:
        values |= {"rule": verdict.policy.name, **_numbers(verdict.decision)}
        values["delay_ms"] = verdict.delay_ms
    values["limits"] = [
        {"rule": policy.name, "allowed": decision.allowed, **_numbers(decision)} for policy, decision in verdict.parts
    ]
    if verdict.shadows:
        values["shadow"] = [
            {"rule": policy.name, "allowed": decision.allowed, **_numbers(decision)}
            for policy, decision in verdict.shadows
        ]
    if silent:
        values["not_counted"] = list(silent)
    return values


def _numbers(decision: Decision) -> dict[str, int]:
    """Return the numbers of a decision under their names in JSON.

    "without_store" marks numbers that are not the store's.  They are no count at all, unless "counted_locally" is set too.
    """
    numbers = {
        "remaining": decision.remaining,
        "retry_after_ms": decision.retry_after_ms,
        "reset_ms": decision.reset_ms,
    }
    if isinstance(decision, Blind | Local):
        numbers["without_store"] = True
    if isinstance(decision, Local):
        numbers["counted_locally"] = True
    return numbers


def described_rule(rule: Rule) -> dict[str, Any]:
    """Return a description of `rule` for JSON."""

    def limits(policies: tuple[Policy, ...]) -> list[dict[str, str]]:
        return [
            {"name": policy.name, "limit": str(policy.limit), "algorithm": policy.limit.algorithm}
            for policy in policies
        ]

    return {
        "name": rule.name,
        "who": list(rule.who.names),
        "paths": list(rule.where.paths),
        "methods": sorted(rule.where.methods),
        "limits": limits(rule.policies),
        "cost": rule.cost,
        "shadow": rule.shadow,
        "on_failure": rule.on_failure or ON_FAILURE,
        "routes": [
            {
                "name": route.name,
                "paths": list(route.where.paths),
                "methods": sorted(route.where.methods),
                "limits": limits(route.policies),
                "cost": route.cost,
                "exempt": route.exempt,
            }
            for route in rule.routes
        ],
    }
