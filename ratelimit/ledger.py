"""The ledger of one request: what each of its limiters has already decided.

A request may pass several limiters: a middleware, that of a mounted application, and each RouteLimit.  Each leaves an
entry in the request's ASGI scope or WSGI environment.  So the request pays only once for one store, limit and key, and
its RateLimit header fields list the policies of all limiters.

A limiter never reads its own entry.  So one that is asked again, as for each message of a WebSocket, counts again.
"""

from collections.abc import MutableMapping, Sequence
from typing import Any

from .decision import Ask, Decision
from .matching.rules import Query
from .responses.headers import Field
from .stores.failing import Blind, Guard

LEDGER_KEY = "mini.ratelimit.ledger"
LISTS = (b"ratelimit-policy", b"ratelimit")
"""The header fields that have a member for each policy."""

Scope = MutableMapping[str, Any]
Ledger = dict[object, tuple[object, Sequence[Ask], Decision | None, list[Field], list[Field]]]
"""The entry of each limiter, in the order of their decisions.  It is a plain tuple, because every request makes one.

    store        where the limiter counts
    asks         what it has asked that store
    strictest    the strictest of the store's decisions
    own_fields   the header fields with only its own policies
    sent_fields  the list of fields that it will send; later limiters change this list in place
"""


def record(
    scope: Scope, limiter: object, store: object, asks: Sequence[Ask], strictest: Decision | None, fields: list[Field]
) -> None:
    """Add a limiter's entry.  The list `fields` gets the policies of all other limiters, also of later ones."""
    ledger: Ledger = scope.setdefault(LEDGER_KEY, {})
    own_fields = fields[:]
    ledger[limiter] = (store, asks, strictest, own_fields, fields)
    if len(ledger) == 1:
        return

    joined = dict(all_policies(scope))
    for *_, own_fields, sent_fields in ledger.values():
        sent_fields[:] = [(name, joined.get(name, value)) for name, value in own_fields]


def all_policies(scope: Scope) -> list[Field]:
    """Return the fields of LISTS with the policies of all limiters."""
    joined: dict[bytes, bytes] = {}
    for *_, own_fields, _sent_fields in scope[LEDGER_KEY].values():
        for name, value in own_fields:
            if name in joined:
                joined[name] += b", " + value
            elif name in LISTS:
                joined[name] = value
    return list(joined.items())


def unpaid(scope: Scope, limiter: object, store: object, ask: Ask) -> Ask | None:
    """Return the part of `ask` that no other limiter has paid for, or None if all is paid."""
    paid = 0
    for other_limiter, entry in scope.get(LEDGER_KEY, {}).items():
        other_store, other_asks, strictest, _own_fields, _sent_fields = entry
        if other_limiter is limiter or not other_asks:
            continue
        if not strictest.allowed or isinstance(strictest, Blind):
            continue  # a store counts nothing if it denies, or if it is down
        if location_of(other_store) == location_of(store):
            paid += sum(cost for limit, key, cost in other_asks if key == ask.key and limit == ask.limit)

    if not paid:
        return ask
    if ask.cost > ask.limit.capacity:
        return ask  # unchanged, so that the store refuses it
    if paid >= ask.cost:
        return None
    return ask._replace(cost=ask.cost - paid)


def unpaid_rules(scope: Scope, limiter: object, store: object, query: Query) -> Query:
    """Return the unpaid part of each of a middleware's asks, with its policy."""
    policies = []
    asks = []
    for policy, ask in zip(query.policies, query.asks, strict=True):
        rest = unpaid(scope, limiter, store, ask)
        if rest is not None:
            policies.append(policy)
            asks.append(rest)
    return query._replace(policies=policies, asks=asks)


def location_of(store: object) -> object:
    """Return a value that is equal for stores with the same keys, such as two clients of one Redis."""
    if isinstance(store, Guard):
        store = getattr(store, "store", store)
    return getattr(store, "location", None) or id(store)
