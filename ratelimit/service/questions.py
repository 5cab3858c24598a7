"""The checks that clients send to the service.  Their JSON is read strictly, and a refusal gives the reason.

    {"method": "POST", "path": "/login", "ip": "203.0.113.9", "headers": {"x-api-key": "..."}, "user": "ann"}
    {"rule": "per-address", "key": "203.0.113.9", "cost": 2}

The first describes a request, which is matched against the rules.  The second names one rule and the key to count.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ..config.toml_reading import meant
from ..decision import Ask
from ..matching.callers import Request, hashed, short
from ..matching.client_address import pack
from ..matching.paths import if_ambiguous, path_of
from ..matching.policies import Rule
from ..matching.rules import Query, RuleSet, key_of, within_capacity

COST_MAX = 1_000_000
KEY_MAX = 1000
"""The most characters of a key in a check.  No rule builds a longer key."""
BATCH_MAX = 1000
"""Checks in one batch: more would keep the others waiting."""


class BadQuestion(ValueError):
    """An invalid check.  `str()` is the detail, and `status` is 400, or 404 for a rule that does not exist."""

    def __init__(self, reason: str, status: int = 400) -> None:
        super().__init__(reason)
        self.status = status


def _text(name: str, value: Any) -> str:
    """Return `value` if it is valid text.  Raises BadQuestion."""
    if not isinstance(value, str):
        raise BadQuestion(f"{name}: expected text")
    if not value.isascii() and any("\ud800" <= letter <= "\udfff" for letter in value):
        raise BadQuestion(f"{name}: half a surrogate pair is not valid text")
    return value


def _address(name: str, value: Any) -> str:
    """Return `value` if it is an IP address or empty.  Addresses are stored in keys, so other text is refused."""
    if _text(name, value) and pack(value) is None:
        raise BadQuestion(f"{name}: {value[:40]!r} is not an address")
    return str(value)


def named_key(name: str, value: Any) -> str:
    if len(_text(name, value)) > KEY_MAX:
        raise BadQuestion(f"{name}: more than {KEY_MAX} characters")
    return str(value)


def _cost(name: str, value: Any) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or not 1 <= value <= COST_MAX:
        raise BadQuestion(f"{name}: expected a whole number from 1 to {COST_MAX}")
    return value


def _headers(name: str, value: Any) -> dict[str, str]:
    if not isinstance(value, dict):
        raise BadQuestion(f"{name}: expected an object of texts")
    return {header.lower(): _text(f"{name}.{header}", one) for header, one in value.items()}


REQUEST: dict[str, Callable[[str, Any], Any]] = {
    "method": _text, "path": _text, "ip": _address, "headers": _headers, "user": _text, "cost": _cost,
}  # fmt: skip
BY_RULE: dict[str, Callable[[str, Any], Any]] = {"rule": _text, "key": named_key, "cost": _cost}


def json_of(body: bytes) -> Any:
    """Parse `body` as JSON.  Raises BadQuestion."""
    try:
        return json.loads(body)
    except (ValueError, RecursionError) as error:
        raise BadQuestion(f"the body is not JSON: {error}") from None


def batch_of(value: Any) -> list[Any]:
    """Return the checks of a batch: an array, or an object that has one under `checks`.  Raises BadQuestion."""
    if isinstance(value, dict) and set(value) == {"checks"}:
        value = value["checks"]
    if not isinstance(value, list):
        raise BadQuestion('expected an array of questions, or {"checks": [...]}')
    if len(value) > BATCH_MAX:
        raise BadQuestion(f"{len(value)} questions are too many: {BATCH_MAX} at most")
    return value


def query_of(rules: RuleSet, value: Any) -> Query:
    """Return what to ask the store for one check.  Raises BadQuestion."""
    if not isinstance(value, dict):
        raise BadQuestion("expected an object that describes a request, or names a rule and a key")
    if "rule" in value or "key" in value:
        values = _read(value, BY_RULE)
        for needed in ("rule", "key"):
            if needed not in values:
                raise BadQuestion(f"{needed}: is missing")
        return query_of_rule(rules, values["rule"], values["key"], values.get("cost", 1))
    values = _read(value, REQUEST)
    request = request_of(
        rules,
        values.get("method", "GET"),
        path_of(values.get("path", "/")),
        values.get("ip", ""),
        values.get("headers", {}),
        values.get("user"),
        if_ambiguous(values.get("path", "/")),
    )
    return rules.asks(request, values.get("cost", 1))


def _read(value: Mapping[str, Any], known: Mapping[str, Callable[[str, Any], Any]]) -> dict[str, Any]:
    """Return the members of a JSON object, each checked by its function in `known`.  Raises BadQuestion."""
    for name in value:
        if name not in known:
            raise BadQuestion(f"{name}: unknown{meant(name, known)}")
    return {name: known[name](name, one) for name, one in value.items()}


def query_of_rule(rules: RuleSet, name: str, key: str, cost: int = 1) -> Query:
    """Return the asks that count `key` under the rule or route called `name`.  Raises BadQuestion."""
    for rule in rules.rules:
        candidates = [(rule.name, rule.policies, rule.cost)]
        for route in rule.routes:
            route_cost = rule.cost if route.cost is None else route.cost
            candidates.append((route.name, route.policies, route_cost))

        for candidate, policies, own_cost in candidates:
            if candidate == name and policies:
                stored = key_of(who_of(rule, key), name)
                asks = [Ask(policy.limit, stored, own_cost * cost) for policy in policies]
                if rule.shadow:
                    return Query([], [], [(policies, within_capacity(asks))])
                return Query(list(policies), asks, [])

    names = [rule.name for rule in rules.rules]
    names += [route.name for rule in rules.rules for route in rule.routes]
    raise BadQuestion(f"there is no rule {name!r}{meant(name, names)}", 404)


def query_of_request(rules: RuleSet, request: Request, rule: str = "", cost: int = 1) -> Query:
    """Return the asks of all rules that match `request`, or only of `rule`.  Raises BadQuestion for an unknown rule."""
    _address("address", request.client)
    query = rules.asks(request, cost)
    if not rule:
        return query
    if all(rule != one.name for one in rules.rules):
        raise BadQuestion(f"there is no rule {rule!r}", 404)
    pairs = zip(query.policies, query.asks, strict=True)
    kept = [(policy, ask) for policy, ask in pairs if policy.rule.name == rule]
    shadows = [(policies, asks) for policies, asks in query.shadows if policies[0].rule.name == rule]
    return Query([policy for policy, _ in kept], [ask for _, ask in kept], shadows)


def who_of(rule: Rule, key: str) -> str:
    """Return the caller that `key` names for `rule`.  `key` may be complete (`user=ann`) or only the value (`ann`)."""
    if rule.who.could_be(key):
        return rule.who.as_stored(named_key("key", key))
    names = rule.who.names
    if len(names) != 1:
        expected = "&".join(f"{name}=..." for name in names) or "everyone"
        raise BadQuestion(f"rule {rule.name!r} counts {expected}, and {key!r} does not have that form")
    [name] = names
    if name == "ip":
        return f"ip={rule.who.prefixes.of(_address('key', key))}"
    if name == "api_key":
        return f"api_key={hashed(key)}"
    return rule.who.as_stored(f"{name}={short(key)}")


def request_of(
    rules: RuleSet, method: str, path: str, peer: str, headers: Mapping[str, str], user: str | None, target: str = ""
) -> Request:
    """Return the Request that a check describes.  `peer` is the address from which the checking server received it."""
    client = rules.proxies.client(peer, headers.get(rules.proxies.field, ""))
    return Request(method.upper(), path, client, headers, user, target=target)


METHOD_FIELDS = ("x-original-method", "x-forwarded-method")
TARGET_FIELDS = ("x-original-uri", "x-original-url", "x-forwarded-uri")


def forwarded_request(rules: RuleSet, peer: str, headers: Mapping[str, str]) -> Request:
    """Return the request that a proxy asks about, from nginx's X-Original-* or Traefik's and Caddy's X-Forwarded-*.

    The check comes from a proxy (nginx's auth_request), so its own entry in X-Forwarded-For is trusted.  Earlier entries are
    checked as usual.  Raises BadQuestion if the fields contradict each other.
    """
    method = _consistent_header(headers, METHOD_FIELDS, str.upper) or "GET"
    target = _consistent_header(headers, TARGET_FIELDS, _sent_path) or "/"
    field = rules.proxies.field if rules.proxies.field != "none" else "x-forwarded-for"
    client = rules.proxies.client(peer, headers.get(field, ""), believe_peer=True)
    return Request(method, path_of(target), client, headers, target=if_ambiguous(target))


def _consistent_header(headers: Mapping[str, str], names: Sequence[str], read: Callable[[str], str]) -> str:
    """Return what the fields `names` say, or "" if there is none of them.  Raises BadQuestion if they disagree.

    A proxy writes one of these fields, and passes the others on from its client.  Nothing shows which one is the proxy's.
    """
    agreed = None
    for name in names:
        if name in headers:
            value = read(headers[name])
            if agreed is not None and value != agreed:
                present = " and ".join(each for each in names if each in headers)
                raise BadQuestion(f"{present} disagree: let the proxy remove the fields that it does not write")
            agreed = value
    return agreed or ""


def _sent_path(target: str) -> str:
    """Return the path of a target or of a whole URL, with its escapes."""
    path = target.partition("?")[0]
    if not path.startswith("/") and "://" in path:
        _, _, host_and_path = path.partition("://")
        _, _, path = host_and_path.partition("/")
        return "/" + path
    return path
